//! Turns a request to restore into runs.
//!
//! 1. Choose a backup for each volume: the named ones, or all that lack their data or their node.
//! 2. Group the volumes that must be on one node.
//! 3. Give each group the first node that passes the checks.
//! 4. Store the runs. That transaction checks the rights and the other runs again.

use std::collections::{BTreeMap, BTreeSet};

use skep_objects::{
    names,
    node::is_down_or_removed,
    quote::bare,
    update_phase::UpdatePhase,
    volumes::{is_valid_name, other_data},
};
use skep_placement::{
    existing::{self, Host},
    pinned_data::is_wrong,
    pins,
};
use skep_proto::{
    skep::{
        Backup, BackupRun, BackupRuns, KeptData, MoveVolumesRequest, RestoreBackupsRequest,
        RunVolume, VolumeOperation, VolumePin, backup, backup_run::Kind,
    },
    swarmkit::Node,
};
use skep_resources::{
    backups::{lineage, open_runs, slot_of},
    volumes::hostname,
};
use skep_restic::catalog::Catalog;
use skep_store::{Tables, Tx};
use skep_volumes::{Result, Rights, VolumeError, fit, kept, refuse, users, with_companions};

use crate::{
    Backups,
    repository::find,
    restore::{check_stop, former_node, import_of, is_from_lost_node},
    rights::check_run,
    runs,
};

const MIB: u64 = 1 << 20;

/// Volumes that are restored together.
struct Group {
    /// `None` if no node has them.
    host: Option<Host>,
    volumes: Vec<RunVolume>,
}

/// The backups that a swarm may choose from.
struct Choice {
    catalog: Catalog,
    swarms: Vec<String>,
}

impl Backups {
    /// Starts restores. Those of named volumes must all pass their checks. Without names, a volume
    /// that cannot be restored gets a warning.
    pub async fn restore(
        &self,
        request: &RestoreBackupsRequest,
        rights: Option<&dyn Rights>,
    ) -> Result<BackupRuns> {
        let RestoreBackupsRequest { volumes, backup_id, slot, new_name, .. } = request;
        if volumes.len() != 1 && (!backup_id.is_empty() || *slot > 0 || !new_name.is_empty()) {
            return refuse("--id, --slot and --as need a single volume");
        }
        let store = &self.volumes.store;
        let mut plan = BackupRuns::default();
        let catalog = self.catalog_for(rights).await?;
        let choice = Choice { catalog, swarms: lineage(&store.view())? };
        let groups = if volumes.is_empty() {
            lacking(&store.view(), &choice, &mut plan)
        } else {
            named(&store.view(), &choice, request)?
        };
        for group in groups {
            match self.place(&group, request, &plan.runs, rights).await {
                Ok(run) => {
                    plan.warnings.extend(warnings(&store.view(), &run));
                    plan.warnings.extend(self.newer_kept_data(&run));
                    plan.runs.push(run);
                }
                Err(error) if volumes.is_empty() => {
                    let names = group.volumes.into_iter().map(|volume| volume.name);
                    skip(&mut plan, names.collect(), &error);
                }
                Err(error) => return Err(error),
            }
        }
        if !request.dry_run {
            let create = |tx: &mut Tx, mut run: BackupRun| -> Result<BackupRun> {
                check_run(tx, rights, &run)?;
                check_free(tx, &run)?;
                runs::create(tx, &mut run).map(|()| run)
            };
            let created = store.batch(std::mem::take(&mut plan.runs), create).await;
            plan.runs = created.into_iter().map(|run| Ok(run?)).collect::<Result<_>>()?;
        }
        Ok(plan)
    }

    /// A warning for each volume that was removed after its backup, and whose data is still kept.
    pub(crate) fn newer_kept_data(&self, run: &BackupRun) -> Vec<String> {
        let view = self.volumes.store.view();
        let samples = self.volumes.reports.samples();
        let is_newer = |kept: &KeptData| {
            let mut backups = run.volumes.iter().flat_map(|volume| &volume.backup);
            let kept_at = kept.kept_at.unwrap_or_default().seconds;
            kept.is_removed
                && backups.any(|backup| backup.volume == kept.name && backup.created_at <= kept_at)
        };
        let newer = kept::list(&view, &samples, &run.names()).into_iter().filter(is_newer);
        let warning = |name| {
            format!(
                "volume {name} was removed after this backup, and its data is still kept; \
                 'skep volume restore --kept {name}' brings that back"
            )
        };
        BTreeSet::from_iter(newer.map(|kept| kept.name)).into_iter().map(warning).collect()
    }

    /// The run for the first node that passes the checks.
    async fn place(
        &self,
        group: &Group,
        request: &RestoreBackupsRequest,
        planned: &[BackupRun],
        rights: Option<&dyn Rights>,
    ) -> Result<BackupRun> {
        let mut reasons = BTreeSet::new();
        for node_id in self.candidates(group, request, planned) {
            let moves_from = group.host.as_ref().filter(|host| host.id != node_id);
            let mut run = BackupRun {
                volumes: group.volumes.clone(),
                hostname: hostname(&self.volumes.store.view(), &node_id).to_owned(),
                node_id,
                from_node_id: moves_from.map(|host| host.id.clone()).unwrap_or_default(),
                from_hostname: moves_from.map(|host| host.hostname.clone()).unwrap_or_default(),
                may_stop: request.stop,
                ..runs::of_kind(Kind::Restore)
            };
            check_run(&self.volumes.store.view(), rights, &run)?;
            match self.check_restore(&mut run).await {
                Ok(()) => {
                    // Tasks that start later have found their data again.
                    run.may_stop &=
                        !request.volumes.is_empty() || !run.stopped_service_names.is_empty();
                    return Ok(run);
                }
                Err(error) => reasons.insert(error.to_string()),
            };
        }
        if reasons.is_empty() {
            return refuse("no node is ready and active; join one");
        }
        refuse(Vec::from_iter(reasons).join(". Also: "))
    }

    /// The requested node or that of the pins. Otherwise the nodes by their free space, after one
    /// that has the host name of the lost node, or of the one that made the backup.
    fn candidates(
        &self,
        group: &Group,
        request: &RestoreBackupsRequest,
        planned: &[BackupRun],
    ) -> Vec<String> {
        let view = self.volumes.store.view();
        let host = group.host.as_ref();
        let may_move = requested_node(request).is_some() && !request.volumes.is_empty();
        if let Some(host) = host.filter(|host| !may_move && !is_down_or_removed(&view, &host.id)) {
            return vec![host.id.clone()];
        }
        let as_move = |node_id: &str, volumes: &[RunVolume]| VolumeOperation {
            volumes: volumes.iter().map(|volume| volume.name.clone()).collect(),
            node_id: host.map(|host| host.id.clone()).unwrap_or_default(),
            to_node_id: node_id.to_owned(),
            size_bytes: total_bytes(volumes),
            ..Default::default()
        };
        let planned = Vec::from_iter(planned.iter().map(|run| as_move(&run.node_id, &run.volumes)));
        let to = MoveVolumesRequest { to_node_id: request.node_id.clone(), ..Default::default() };
        let mut nodes = self.volumes.targets(&to, &as_move("", &group.volumes), &planned);
        let saved = group.volumes.iter().flat_map(|volume| &volume.backup);
        let mut former =
            host.iter().map(|host| &host.hostname).chain(saved.map(|backup| &backup.hostname));
        if let Some(former) = former.find(|name| !name.is_empty()) {
            nodes.sort_by_key(|node_id| hostname(&view, node_id) != former);
        }
        nodes
    }

    async fn check_restore(&self, run: &mut BackupRun) -> Result<()> {
        let view = self.volumes.store.view();
        check_free(&view, run)?;
        let source = former_node(run).filter(|node_id| !is_down_or_removed(&view, node_id));
        for node_id in [run.node_id.as_str()].into_iter().chain(source) {
            if let Some(node) = view.get_text::<Node>(node_id).filter(|node| !node.is_ready()) {
                return refuse(format!(
                    "node {} is not ready; wait for it, or remove it with 'skep node rm --force' if it is gone",
                    names::hostname(node)
                ));
            }
        }
        let mut import = import_of(&view, run);
        let is_from_lost_node = is_from_lost_node(&view, run);
        check_stop(&import, run)?;
        if is_from_lost_node {
            let names = with_companions(&view, &run.names(), &run.from_node_id);
            if let Some(name) =
                names.iter().find(|name| pins::is_pinned_on(&view, name, &run.node_id))
            {
                return refuse(format!("volume {name} is already pinned on {}", run.hostname));
            }
            fit(&view, &import, &users::of_volumes(&view, &names, &run.from_node_id))?;
        }
        drop(view);
        self.check_import(&mut import, is_from_lost_node).await?;
        run.stopped_service_names = import.service_names;
        run.total_bytes = total_bytes(&run.volumes);
        let free = self.volumes.inspect(&run.node_id, &run.volumes[0].name).await?.free_bytes;
        if run.total_bytes > free {
            return refuse(format!(
                "{} has room for {} MiB, and the backup has {}; free some space there",
                run.hostname,
                free / MIB,
                run.total_bytes.div_ceil(MIB)
            ));
        }
        Ok(())
    }

    /// Checks an import. The pins of a lost node have not moved yet, so then only nodes are asked.
    pub(crate) async fn check_import(
        &self,
        import: &mut VolumeOperation,
        is_from_lost_node: bool,
    ) -> Result<()> {
        if is_from_lost_node {
            self.volumes.check_nodes(import).await.map(drop)
        } else {
            self.volumes.check(import).await
        }
    }
}

impl Choice {
    fn of_volume<'c>(&'c self, name: &'c str) -> impl Iterator<Item = &'c Backup> {
        self.catalog.of_lineage(&self.swarms).filter(move |backup| backup.volume == name)
    }

    /// The backup of a named volume that a request means.
    fn backup(&self, name: &str, request: &RestoreBackupsRequest) -> Result<Backup> {
        if !request.backup_id.is_empty() {
            let backup = find(&self.catalog, &request.backup_id)?;
            if backup.volume != name {
                let id = backup.short_id();
                return refuse(format!(
                    "backup {id} is not one of volume {name}; see 'skep backup ls'"
                ));
            }
            return Ok(backup.clone());
        }
        let is_meant = |backup: &&Backup| request.slot == 0 || backup.slot == request.slot;
        let mut backups = self.of_volume(name).filter(is_meant);
        let Some(newest) = backups.next() else {
            return refuse(format!(
                "volume {name} has no backup; see 'skep backup ls --all-swarms'"
            ));
        };
        if backups.any(|other| other.slot != newest.slot) {
            return refuse(format!(
                "several replicas have a volume {name}; choose one with --slot"
            ));
        }
        Ok(newest.clone())
    }
}

/// The groups of the volumes that the request names, by their nodes.
fn named(tables: &Tables, choice: &Choice, request: &RestoreBackupsRequest) -> Result<Vec<Group>> {
    let mut groups: BTreeMap<Option<String>, Group> = BTreeMap::new();
    for saved_name in BTreeSet::from_iter(&request.volumes) {
        let name = if request.new_name.is_empty() { saved_name } else { &request.new_name };
        if let Some(invalid) = [saved_name, name].into_iter().find(|name| !is_valid_name(name)) {
            return refuse(format!("{} is not a valid name of a volume", bare(invalid)));
        }
        let backup = choice.backup(saved_name, request)?;
        if backup.kind() != backup::Kind::Files {
            return refuse(format!(
                "backup {0} of {saved_name} is a dump; 'skep volume restore --id {0} {saved_name}' prints it",
                backup.short_id()
            ));
        }
        let host = replaced_copy(tables, name, backup.slot, requested_node(request))?;
        let node_id = host.as_ref().map(|host| host.id.clone());
        let volume = RunVolume { name: name.clone(), slot: backup.slot, backup: Some(backup) };
        groups.entry(node_id).or_insert(Group { host, volumes: Vec::new() }).volumes.push(volume);
    }
    Ok(groups.into_values().collect())
}

fn requested_node(request: &RestoreBackupsRequest) -> Option<&str> {
    (!request.node_id.is_empty()).then_some(&request.node_id)
}

/// The node whose copy of a volume the backup of a slot replaces.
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

/// Reports volumes that are left out.
fn skip(plan: &mut BackupRuns, names: Vec<String>, error: &VolumeError) {
    plan.warnings.push(format!("{} cannot be restored: {error}", names.join(", ")));
    plan.skipped_volumes.extend(names);
}

/// The groups of the pinned volumes that lack their data or their node.
fn lacking(tables: &Tables, choice: &Choice, plan: &mut BackupRuns) -> Vec<Group> {
    let mut pins = Vec::new();
    for [name, node_id] in existing::keys(tables) {
        match pins::get(tables, &name, &node_id) {
            Ok(pin) => pins.extend(pin),
            Err(error) => skip(plan, vec![name], &error.into()),
        }
    }
    pins.retain(|pin| {
        let node = tables.get_text::<Node>(&pin.node_id);
        is_wrong(pin) || node.is_none_or(|node| !node.is_ready())
    });
    let mut groups: BTreeMap<(String, Vec<String>), Group> = BTreeMap::new();
    for pin in pins {
        let VolumePin { name, node_id, hostname, .. } = &pin;
        let newest = choice.of_volume(name).find(|backup| backup.slot == slot_of(&pin));
        let start_empty = if is_down_or_removed(tables, node_id) {
            format!(
                "'skep volume pin --force --node NODE {name}' and 'skep volume accept --empty {name}'"
            )
        } else {
            format!("'skep volume accept --empty {name}'")
        };
        let warning = match newest {
            Some(backup) if backup.kind() == backup::Kind::Files => {
                let key =
                    (node_id.clone(), with_companions(tables, std::slice::from_ref(name), node_id));
                let host = Some(Host::of_pin(&pin));
                let group = groups.entry(key).or_insert(Group { host, volumes: Vec::new() });
                let backup = Some(backup.clone());
                group.volumes.push(RunVolume { name: name.clone(), slot: slot_of(&pin), backup });
                continue;
            }
            Some(_) => format!(
                "the backup of volume {name} is a dump; start it empty with {start_empty}, and load the output of 'skep volume restore {name}'"
            ),
            None if users::of_volumes(tables, std::slice::from_ref(name), node_id).is_empty() => {
                continue;
            }
            None => format!(
                "volume {name} of {hostname} has no backup, so its tasks wait; to start it empty, run {start_empty}"
            ),
        };
        plan.warnings.push(warning);
        plan.skipped_volumes.push(name.clone());
    }
    groups.into_values().collect()
}

fn check_free(tables: &Tables, run: &BackupRun) -> Result<()> {
    let other = open_runs(tables).into_iter().find(|other| runs::overlap(run, other));
    other.map_or(Ok(()), |other| runs::busy_with(run, &other))
}

/// What the operator should know before a restore.
fn warnings(tables: &Tables, run: &BackupRun) -> Vec<String> {
    let mut warnings = BTreeSet::new();
    for backup in run.volumes.iter().filter_map(|volume| volume.backup.as_ref()) {
        if backup.shrunk_from_bytes > 0 {
            warnings.insert(format!(
                "backup {} is much smaller than the one before it; see 'skep backup ls {}'",
                backup.short_id(),
                backup.volume
            ));
        }
    }
    let BackupRun { from_hostname, hostname, .. } = run;
    let node_id = former_node(run).unwrap_or(&run.node_id);
    for user in users::of_volumes(tables, &run.names(), node_id) {
        if UpdatePhase::of(&user.service).has_failed() {
            warnings.insert(format!(
                "the update of {} stays paused; afterwards, deploy it again or roll it back",
                user.name()
            ));
        }
    }
    let Some(from_node_id) = former_node(run) else { return warnings.into_iter().collect() };
    if is_down_or_removed(tables, from_node_id) && tables.get_text::<Node>(from_node_id).is_some() {
        warnings.insert(format!(
            "{from_hostname} is down, and may have newer data of {}; if it returns, that is an old copy",
            run.names().join(", ")
        ));
    }
    for name in with_companions(tables, &run.names(), from_node_id) {
        if !run.concerns(&name) {
            warnings
                .insert(format!("volume {name} is pinned on {hostname} too, and awaits its data"));
        }
    }
    for user in users::of_volumes(tables, &run.names(), from_node_id) {
        if let Some(mount) = other_data(user.task.spec.as_deref()) {
            let service = user.name();
            let path = bare(&mount.source);
            warnings
                .insert(format!("{service} also writes to {path}, which stays on {from_hostname}"));
        }
    }
    warnings.into_iter().collect()
}

fn total_bytes(volumes: &[RunVolume]) -> u64 {
    let sizes = volumes.iter().filter_map(|volume| Some(volume.backup.as_ref()?.size_bytes));
    sizes.fold(0, u64::saturating_add)
}
