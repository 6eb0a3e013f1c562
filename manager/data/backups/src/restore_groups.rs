//! Resolves a restore request to one backup for each volume or host path, in groups that must be on
//! the same node.

use std::collections::BTreeMap;

use prost::Message as _;
use skep_objects::{
    backups::data_names, node::is_down_or_removed, quote::bare, volumes::mounts_path,
};
use skep_placement::{
    existing::{self, Host},
    paths::saved::is_bound_volume,
    pinned_data::is_wrong,
    pins,
};
use skep_proto::{
    skep::{
        Backup, BackupRuns, FoundPaths, RestoreBackupsRequest, RunVolume, VolumeCommand, backup,
        found_paths::State, volume_command::Action,
    },
    swarmkit::Node,
};
use skep_records::backups::slot_of;
use skep_store::Tables;
use skep_volumes::{Result, VolumeError, refuse, users, with_companions};

use crate::{Backups, choice::Choice, load, sources::Source};

/// Volumes that are restored together.
pub struct Group {
    /// `None` if no node has them.
    pub host: Option<Host>,
    pub volumes: Vec<RunVolume>,
}

/// A volume or a host path that lacks its data or its node.
struct Lacking {
    name: String,
    slot: u64,
    host: Host,
}

/// Selects a backup for each volume that the request names, and groups the volumes by node.
pub fn named(
    tables: &Tables,
    choice: &Choice,
    request: &RestoreBackupsRequest,
    plan: &mut BackupRuns,
) -> Result<Vec<Group>> {
    let mut groups: BTreeMap<Option<String>, Group> = BTreeMap::new();
    for (saved_name, backup) in requested_backups(tables, choice, request)? {
        let name = restored_name(&saved_name, &request.new_name)?;
        if backup.kind() != backup::Kind::Files {
            load::command(tables, &backup, &request.load)?;
        }
        let host = if data_names::is_volume(&name) {
            replaced_copy(tables, &name, backup.slot, requested_node(request))?
        } else {
            host_of_path(tables, choice, &backup, request)
        };
        let node_id = host.as_ref().map(|host| host.id.clone());
        let volume = RunVolume { name, slot: backup.slot, backup: Some(backup) };
        groups.entry(node_id).or_insert(Group { host, volumes: Vec::new() }).volumes.push(volume);
    }

    if request.new_name.is_empty() {
        groups.values_mut().for_each(|group| add_paths(tables, choice, group, request));
    }

    // Unless the request allows it, a restore in place must not mix data of different runs.
    let chosen = Vec::from_iter(groups.values().flat_map(|group| &group.volumes));
    if request.new_name.is_empty() && !request.may_mix {
        plan.warnings.extend(check_mix(tables, choice, &chosen)?);
    }
    Ok(groups.into_values().collect())
}

/// Tasks that leave their node need their saved host paths on the new one. That may have empty
/// folders there, on which they would start.
fn add_paths(tables: &Tables, choice: &Choice, group: &mut Group, request: &RestoreBackupsRequest) {
    let moves = |host: &&Host| {
        is_down_or_removed(tables, &host.id)
            || requested_node(request).is_some_and(|id| id != host.id)
    };
    let Some(host) = group.host.as_ref().filter(moves) else { return };
    let names = Vec::from_iter(group.volumes.iter().map(|volume| volume.name.clone()));
    let users = users::with_groups(tables, &with_companions(tables, &names, &host.id), &host.id);
    let on_host = choice.sources.iter().filter(|source| source.run.node_id == host.id);
    for RunVolume { name, slot, .. } in on_host.flat_map(Source::files) {
        if names.contains(name) || !users.iter().any(|user| mounts_path(&user.task, name)) {
            continue;
        }
        let chosen = group.volumes.iter().filter_map(|volume| volume.backup.as_ref());
        let of_same_run = chosen
            .flat_map(|backup| choice.catalog.of_run(backup))
            .find(|part| part.volume == *name);
        if let Some(backup) = of_same_run.or_else(|| choice.newest(name, *slot)).cloned() {
            group.volumes.push(RunVolume { name: name.clone(), slot: *slot, backup: Some(backup) });
        }
    }
}

fn requested_backups(
    tables: &Tables,
    choice: &Choice,
    request: &RestoreBackupsRequest,
) -> Result<BTreeMap<String, Backup>> {
    let mut backups = BTreeMap::new();
    for name in &request.volumes {
        restored_name(name, &request.new_name)?;
        let name = data_names::normalized(name);
        backups.insert(name.clone(), choice.requested(&name, request)?);
    }
    if request.together && request.new_name.is_empty() {
        for backup in Vec::from_iter(backups.values().cloned()) {
            let mix = choice.mix(tables, &backup, &[]).filter(|mix| mix.is_harmful);
            let others = mix.map(|mix| mix.left_out).unwrap_or_default();
            for part in choice.catalog.of_run(&backup).filter(|part| others.contains(&part.volume))
            {
                backups.entry(part.volume.clone()).or_insert_with(|| part.clone());
            }
        }
    }
    Ok(backups)
}

/// Refuses to give volumes that were saved at one moment data of different times. Returns a warning
/// if they were only saved in the same run.
fn check_mix(tables: &Tables, choice: &Choice, chosen: &[&RunVolume]) -> Result<Option<String>> {
    let mut warning = None;
    for backup in chosen.iter().filter_map(|volume| volume.backup.as_ref()) {
        let Some(mix) = choice.mix(tables, backup, chosen) else { continue };
        let (name, others) = (&backup.volume, mix.left_out.join(", "));
        if mix.is_harmful {
            return refuse(mix.refusal(name));
        }
        warning = Some(format!("{name} was saved together with {others}, which keep their data"));
    }
    Ok(warning)
}

/// Returns the name of the volume or host path to restore into. A host path can only be restored to
/// a path, not to a volume.
fn restored_name(saved: &str, new: &str) -> Result<String> {
    if !data_names::is_valid(saved) {
        return refuse(format!(
            "{} is not a valid name of a volume; write a host path as SERVICE:/PATH",
            bare(saved)
        ));
    }
    match data_names::service(saved) {
        _ if new.is_empty() => Ok(saved.to_owned()),
        Some(service) => {
            let name = data_names::of_path(service, new);
            match data_names::path(&name)
                .filter(|_| !skep_objects::volumes::host_paths::is_of_system(new))
            {
                Some(_) => Ok(name),
                None => {
                    refuse("for a host path, --as needs the absolute path of a folder for data")
                }
            }
        }
        None if skep_objects::volumes::is_valid_name(new) => Ok(new.to_owned()),
        None => refuse(format!("{} is not a valid name of a volume", bare(new))),
    }
}

pub fn requested_node(request: &RestoreBackupsRequest) -> Option<&str> {
    (!request.node_id.is_empty()).then_some(&request.node_id)
}

/// Returns the node whose copy of the volume is replaced by the backup of this slot.
fn replaced_copy(
    tables: &Tables,
    name: &str,
    slot: u64,
    requested: Option<&str>,
) -> Result<Option<Host>> {
    let hosts = match requested {
        Some(id) if !pins::is_pinned(tables, name) => vec![Host::of_node(tables, id)],
        Some(id) if pins::is_pinned_on(tables, name, id) => {
            existing::hosts(tables, name, |pin| pin.node_id == id)?
        }
        _ => existing::hosts(tables, name, |pin| slot_of(pin) == slot)?,
    };
    users::only_host(name, hosts)
}

/// Returns the node on which to restore a host path: normally that of the task that uses the path.
/// A restore to a new path moves no task, so it uses the task's node only if no node was requested
/// and that node is available.
fn host_of_path(
    tables: &Tables,
    choice: &Choice,
    backup: &Backup,
    request: &RestoreBackupsRequest,
) -> Option<Host> {
    let of_task = choice.source(&backup.volume, backup.slot).map(|source| &*source.run.node_id);
    let node_id = if request.new_name.is_empty() {
        of_task.or(requested_node(request))
    } else {
        requested_node(request).or(of_task.filter(|id| !is_down_or_removed(tables, id)))
    };
    Some(Host::of_node(tables, node_id?))
}

/// Reports volumes that are left out.
pub fn skip(plan: &mut BackupRuns, names: Vec<String>, error: &VolumeError) {
    plan.warnings.push(format!("{} cannot be restored: {error}", names.join(", ")));
    plan.skipped_volumes.extend(names);
}

impl Backups {
    /// Returns restore groups for the pinned volumes and backed-up host paths whose data or node is
    /// missing.
    pub(crate) async fn lacking(
        &self,
        choice: &Choice,
        request: &RestoreBackupsRequest,
        plan: &mut BackupRuns,
    ) -> Vec<Group> {
        let mut lacking = lacking_volumes(&self.volumes.store.view(), plan);
        lacking.extend(self.lacking_paths(choice, plan).await);

        let view = self.volumes.store.view();
        let mut groups: BTreeMap<(String, Vec<String>), Group> = BTreeMap::new();
        for Lacking { name, slot, host } in lacking {
            match choice.newest(&name, slot) {
                Some(backup) if backup.size_bytes == 0 && backup.shrunk_from_bytes > 0 => {
                    let why = format!(
                        "its newest backup is empty; choose one from 'skep backup ls {name}' with --id"
                    );
                    skip(plan, vec![name], &VolumeError::Refused(why));
                }
                Some(backup) => {
                    if backup.kind() == backup::Kind::Dump
                        && let Err(error) = load::command(&view, backup, "")
                    {
                        skip(plan, vec![name], &error);
                        continue;
                    }
                    let key = (host.id.clone(), companions(&view, &name, &host.id));
                    let empty = Group { host: Some(host), volumes: Vec::new() };
                    let volume = RunVolume { name, slot, backup: Some(backup.clone()) };
                    groups.entry(key).or_insert(empty).volumes.push(volume);
                }
                // Its data is a host path, which has backups under its own name.
                None if is_bound_volume(&view, &name, &host.id) => {}
                None => {
                    let dump = choice.dump_of(&name);
                    if let Some(warning) = without_files(&view, &name, &host, dump) {
                        plan.warnings.push(warning);
                        plan.skipped_volumes.push(name);
                    }
                }
            }
        }

        let mut groups = Vec::from_iter(groups.into_values());
        if !request.may_mix {
            groups.retain_mut(|group| drop_mixed(&view, choice, group, plan));
        }
        groups
    }

    async fn lacking_paths(&self, choice: &Choice, plan: &mut BackupRuns) -> Vec<Lacking> {
        let mut lacking = Vec::new();
        for source in &choice.sources {
            let node_id = &source.run.node_id;
            for RunVolume { name, slot, .. } in &source.run.volumes {
                let has_files = choice
                    .newest(name, *slot)
                    .is_some_and(|newest| newest.files > 0 || newest.shrunk_from_bytes > 0);
                match self.find_path(name, node_id).await {
                    Ok((State::Filled, _)) => {}
                    Ok((State::Empty, _)) if !has_files => {}
                    Ok(_) => {
                        let host = Host::of_node(&self.volumes.store.view(), node_id);
                        lacking.push(Lacking { name: name.clone(), slot: *slot, host });
                    }
                    Err(error) => skip(plan, vec![name.clone()], &error),
                }
            }
        }
        lacking
    }

    /// Returns the state of a host path and the mount points below it. A name that is not a host
    /// path counts as filled, and a path on a node that is not ready counts as missing.
    pub(crate) async fn find_path(
        &self,
        name: &str,
        node_id: &str,
    ) -> Result<(State, Vec<String>)> {
        let Some(path) = data_names::path(name) else { return Ok((State::Filled, Vec::new())) };
        if !is_ready(&self.volumes.store.view(), node_id) {
            return Ok((State::Missing, Vec::new()));
        }
        let paths = vec![path.display().to_string()];
        let command = VolumeCommand { paths, ..VolumeCommand::new(Action::FindPaths, "", 0) };
        let answer = self.volumes.ask(node_id, command).await?;
        let found = FoundPaths::decode(&*answer).unwrap_or_default();
        let Some(state) = found.states().next() else {
            return refuse("the answer of its node is invalid");
        };
        Ok((state, found.mounts))
    }
}

fn is_ready(tables: &Tables, node_id: &str) -> bool {
    tables.get_text::<Node>(node_id).is_some_and(|node| node.is_ready())
}

fn lacking_volumes(tables: &Tables, plan: &mut BackupRuns) -> Vec<Lacking> {
    let mut lacking = Vec::new();
    for [name, node_id] in existing::keys(tables) {
        match pins::get(tables, &name, &node_id) {
            Ok(Some(pin)) if is_wrong(&pin) || !is_ready(tables, &node_id) => {
                lacking.push(Lacking { name, slot: slot_of(&pin), host: Host::of_pin(&pin) });
            }
            Ok(_) => {}
            Err(error) => skip(plan, vec![name], &error.into()),
        }
    }
    lacking
}

/// Returns a key shared by all data that must be on one node: the names of its volumes, or else
/// those of its services.
fn companions(tables: &Tables, name: &str, node_id: &str) -> Vec<String> {
    let names = [name.to_owned()];
    let mut volumes = with_companions(tables, &names, node_id);
    volumes.retain(|name| data_names::is_volume(name));
    if volumes.is_empty() {
        return users::service_names(&users::with_groups(tables, &names, node_id));
    }
    volumes
}

/// Returns advice for missing data that has no file backup, or `None` if no task needs the data.
fn without_files(tables: &Tables, name: &str, host: &Host, dump: Option<&str>) -> Option<String> {
    let start_empty = match (data_names::is_volume(name), is_down_or_removed(tables, &host.id)) {
        (true, true) => format!(
            "'skep volume pin --force --node NODE {name}' and 'skep volume accept --empty {name}'"
        ),
        (true, false) => format!("'skep volume accept --empty {name}'"),
        (false, true) => format!("'skep service release {}'", data_names::service(name)?),
        (false, false) => format!("'mkdir' on {}", host.hostname),
    };
    if let Some(dump) = dump {
        return Some(format!(
            "the backup of volume {name} is a dump; start it empty with {start_empty}, and load the output of 'skep volume restore {dump}'"
        ));
    }
    let is_used = !users::of_volumes(tables, &[name.to_owned()], &host.id).is_empty();
    is_used.then(|| {
        format!(
            "volume {name} of {} has no backup, so its tasks wait; to start it empty, run {start_empty}",
            host.hostname
        )
    })
}

/// Leaves out the volumes that would not fit the others of their run. Returns whether any is left.
fn drop_mixed(tables: &Tables, choice: &Choice, group: &mut Group, plan: &mut BackupRuns) -> bool {
    let all = group.volumes.clone();
    let chosen = Vec::from_iter(&all);
    group.volumes.retain(|volume| {
        let mix = volume.backup.as_ref().and_then(|backup| choice.mix(tables, backup, &chosen));
        let Some(mix) = mix.filter(|mix| mix.is_harmful) else { return true };
        let name = &volume.name;
        let refusal = mix.refusal(name);
        plan.warnings.push(format!("{refusal}, in 'skep volume restore --stop {name}'"));
        plan.skipped_volumes.push(name.clone());
        false
    });
    !group.volumes.is_empty()
}
