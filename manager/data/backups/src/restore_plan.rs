//! Turns a request to restore into runs.
//!
//! 1. `restore_groups` chooses the backups, and groups the volumes that must be on one node.
//! 2. Give each group the first node that passes the checks, and name the `doubts`.
//! 3. Store the runs. That transaction checks the rights and the other runs again.

use std::collections::BTreeSet;

use skep_objects::{
    backups::data_names, names, node::is_down_or_removed, quote::bare, volumes::binds,
};
use skep_placement::{paths::saved::is_bound_volume, pins};
use skep_proto::{
    skep::{
        BackupRun, BackupRuns, MoveVolumesRequest, RestoreBackupsRequest, RunVolume,
        VolumeOperation, backup_run::Kind, found_paths::State,
    },
    swarmkit::Node,
};
use skep_records::{backups::open_runs, save, volumes::hostname};
use skep_store::{Tables, Tx};
use skep_volumes::{Result, Rights, fit, pins::check_operations, refuse, users, with_companions};

use crate::{
    Backups,
    choice::Choice,
    doubts,
    restore::{check_stop, former_node, import_of, is_from_lost_node},
    restore_groups::{Group, named, requested_node, skip},
    rights::check_run,
    runs, sources, unclaimed,
};

const MIB: u64 = 1 << 20;

/// A run that has passed the checks.
struct Placed {
    run: BackupRun,
    /// A warning if the node seems too small. Sparse files take less than their size.
    lack_of_room: Option<String>,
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
        if volumes.len() != 1 && (*slot > 0 || !new_name.is_empty()) {
            return refuse("--slot and --as need a single volume");
        }
        if volumes.is_empty() && !backup_id.is_empty() {
            return refuse("--id needs the names of the volumes");
        }
        let store = &self.volumes.store;
        let mut plan = BackupRuns::default();
        let catalog = self.catalog_for(rights).await?;
        let choice = Choice::new(&store.view(), catalog)?;
        let groups = if volumes.is_empty() {
            self.lacking(&choice, request, &mut plan).await
        } else {
            named(&store.view(), &choice, request, &mut plan)?
        };
        for group in groups {
            match self.place(&group, request, &plan.runs, rights).await {
                Ok(Placed { run, lack_of_room }) => {
                    let samples = self.volumes.reports.samples();
                    let doubts = doubts::of_run(&store.view(), &samples, &choice, &run);
                    plan.has_doubt |= !doubts.is_empty();
                    plan.warnings.extend(doubts);
                    plan.warnings.extend(warnings(&store.view(), &run));
                    plan.warnings.extend(lack_of_room);
                    self.check_present_files(&run, request, &mut plan).await?;
                    plan.runs.push(run);
                }
                Err(error) if volumes.is_empty() => {
                    let names = group.volumes.into_iter().map(|volume| volume.name);
                    skip(&mut plan, names.collect(), &error);
                }
                Err(error) => return Err(error),
            }
        }
        if volumes.is_empty() {
            unclaimed::report(&store.view(), &choice, &mut plan)?;
        }
        if !request.dry_run {
            let create = |tx: &mut Tx, mut run: BackupRun| -> Result<BackupRun> {
                check_run(tx, rights, &run)?;
                check_free(tx, &run)?;
                // They would save the data that is to be replaced, and may take hours. The restore
                // waits for one that its user may not cancel.
                for backup in runs::backups_in_the_way(tx, &run) {
                    if check_run(tx, rights, &backup).is_ok() {
                        save(tx, &BackupRun { is_cancelled: true, ..backup })?;
                    }
                }
                runs::create(tx, &mut run).map(|()| run)
            };
            let created = store.batch(std::mem::take(&mut plan.runs), create).await;
            plan.runs = created.into_iter().map(|run| Ok(run?)).collect::<Result<_>>()?;
        }
        Ok(plan)
    }

    /// Plans the restore on the first candidate node that passes the checks, preferring one with
    /// enough free space.
    async fn place(
        &self,
        group: &Group,
        request: &RestoreBackupsRequest,
        planned: &[BackupRun],
        rights: Option<&dyn Rights>,
    ) -> Result<Placed> {
        let mut reasons = BTreeSet::new();
        let mut too_small = None;
        let saved = group.volumes.iter().find_map(|volume| volume.backup.as_ref());
        let service_name = saved.map_or("", |backup| &backup.service_name);
        for node_id in self.candidates(group, request, planned) {
            let moves_from = group.host.as_ref().filter(|host| host.id != node_id);
            let mut run = BackupRun {
                volumes: group.volumes.clone(),
                hostname: hostname(&self.volumes.store.view(), &node_id).to_owned(),
                node_id,
                from_node_id: moves_from.map(|host| host.id.clone()).unwrap_or_default(),
                from_hostname: moves_from.map(|host| host.hostname.clone()).unwrap_or_default(),
                may_stop: request.stop,
                command: request.load.clone(),
                may_be_incomplete: request.may_be_incomplete,
                stack: sources::stack(&self.volumes.store.view(), service_name).to_owned(),
                ..runs::of_kind(Kind::Restore)
            };
            check_run(&self.volumes.store.view(), rights, &run)?;
            match self.check_restore(&mut run).await {
                Ok(lack_of_room) => {
                    // Tasks that start later have found their data again.
                    run.may_stop &=
                        !request.volumes.is_empty() || !run.stopped_service_names.is_empty();
                    if lack_of_room.is_none() {
                        return Ok(Placed { run, lack_of_room });
                    }
                    too_small.get_or_insert(Placed { run, lack_of_room });
                }
                Err(error) => drop(reasons.insert(error.to_string())),
            }
        }
        if let Some(placed) = too_small {
            return Ok(placed);
        }
        if reasons.is_empty() {
            return refuse("no node is ready and active; join one");
        }
        refuse(Vec::from_iter(reasons).join(". Also: "))
    }

    /// Returns the nodes to try for a restore: the requested node or the pinned node, if there is
    /// one. Otherwise nodes are ordered by free space, but a node comes first if it has the host
    /// name of the lost node or of the node that made the backup.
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

        // Choose targets as for a move, counting the restores that are already planned.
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

        // A node with the former host name is probably the replacement of that node.
        let saved = group.volumes.iter().flat_map(|volume| &volume.backup);
        let mut former =
            host.iter().map(|host| &host.hostname).chain(saved.map(|backup| &backup.hostname));
        if let Some(former) = former.find(|name| !name.is_empty()) {
            nodes.sort_by_key(|node_id| hostname(&view, node_id) != former);
        }
        nodes
    }

    /// Returns a warning if the node seems too small.
    async fn check_restore(&self, run: &mut BackupRun) -> Result<Option<String>> {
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
        // The snapshot of a backup holds the volumes until it is cancelled. The run checks its
        // import again when it has the data.
        let backups = runs::backups_in_the_way(&view, run);
        drop(view);
        if backups.iter().all(|backup| backup.operation_number == 0) {
            self.check_import(&mut import, is_from_lost_node).await?;
        }
        run.stopped_service_names = import.service_names;
        run.total_bytes = total_bytes(&run.volumes);
        // A host path may be on another disk.
        let mut volumes = run.volumes.clone();
        volumes.retain(|volume| data_names::is_volume(&volume.name));
        let Some(first) = volumes.first() else { return Ok(None) };
        let free = self.volumes.inspect(&run.node_id, &first.name).await?.free_bytes;
        Ok((total_bytes(&volumes) > free).then(|| {
            format!(
                "{} has room for {} MiB, and the backup has {}; unless its files are sparse, the \
                 download will fail",
                run.hostname,
                free / MIB,
                total_bytes(&volumes).div_ceil(MIB)
            )
        }))
    }

    /// Warns of each host path that has files on the run's node. A mount below one keeps data of
    /// another time, so the operator must accept that.
    async fn check_present_files(
        &self,
        run: &BackupRun,
        request: &RestoreBackupsRequest,
        plan: &mut BackupRuns,
    ) -> Result<()> {
        for RunVolume { name, .. } in &run.volumes {
            let Some(path) = data_names::path(name) else { continue };
            let (state, mounts) = self.find_path(name, &run.node_id).await?;
            let (path, hostname) = (path.display(), &run.hostname);
            if state == State::Filled {
                plan.warnings.push(format!(
                    "the current data of {path} on {hostname} is renamed to {path}.replaced-…; \
                     delete that when you no longer need it"
                ));
                // Another path may have files that have nothing to do with the backup.
                plan.has_doubt |= !request.new_name.is_empty();
            }
            for mount in mounts {
                let effect = format!(
                    "{} on {hostname} is a mount point, and keeps its present files; those of the \
                     backup go to {path}.unrestored-…",
                    bare(&mount)
                );
                if !request.may_mix {
                    return refuse(format!("{effect}; add --mix to accept that"));
                }
                plan.warnings.push(effect);
            }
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

/// Refuses a second restore of the same data, and one of data that an operation may move.
fn check_free(tables: &Tables, run: &BackupRun) -> Result<()> {
    run.names()
        .iter()
        .try_for_each(|name| check_operations(tables, name, |it| !it.is_for_backup))?;
    let mut restores = open_runs(tables).into_iter().filter(|other| other.kind() == Kind::Restore);
    let other = restores.find(|other| runs::overlap(run, other));
    other.map_or(Ok(()), |other| runs::busy_with(run, &other))
}

/// Returns the warnings to show to the operator before a restore.
fn warnings(tables: &Tables, run: &BackupRun) -> Vec<String> {
    let mut warnings = BTreeSet::new();
    let BackupRun { from_hostname, hostname, .. } = run;
    let Some(from_node_id) = former_node(run) else { return Vec::new() };
    for name in with_companions(tables, &run.names(), from_node_id) {
        if !run.concerns(&name) && !is_bound_volume(tables, &name, from_node_id) {
            warnings
                .insert(format!("volume {name} is pinned on {hostname} too, and awaits its data"));
        }
    }
    for user in users::of_volumes(tables, &run.names(), from_node_id) {
        let is_restored =
            |path: &str| run.names().iter().any(|name| data_names::contains(name, path));
        for bind in binds(&user.task).filter(|bind| bind.is_written && !is_restored(bind.path)) {
            let service = user.name();
            let path = bare(bind.path);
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
