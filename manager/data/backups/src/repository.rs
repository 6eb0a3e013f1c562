//! The operator's calls about the repository and its content.

use std::{collections::BTreeSet, time::Duration};

use futures::{
    StreamExt as _, TryStreamExt as _,
    future::join_all,
    stream::{self, BoxStream},
};
use prost::Message as _;
use skep_cron::Schedule;
use skep_objects::{
    backups::{Retention, backup_verdict::judge},
    node::is_down_or_removed,
    quote::bare,
};
use skep_proto::{
    backups::SHORT_ID_DIGITS,
    skep::{
        AddRepositoryRequest, Backup, BackupRepository, BackupStatus, ListBackupsRequest,
        ReadBackupResponse, RepositorySettings, RepositorySummary, ResticAccess, ResticCommand,
        ResticProgress, VolumeCommand, backup, backup_run::Kind, volume_command::Action,
    },
};
use skep_records::{
    Typed as _,
    backups::{lineage, open_runs, repository, statuses},
    delete, delete_damaged, save,
};
use skep_restic::{
    ResticError, Snapshot,
    catalog::{self, Catalog, DUMP_FILE, SWARM_FILE},
    shown_url, validate,
};
use skep_store::{Tables, Tx};
use skep_volumes::{Result, Rights, VolumeError, listing, refuse, why_silent};
use tokio::time::{Instant, sleep};

use crate::{
    Backups, keys, local_data, maintenance::record_damage, runs, sources, stored_repository,
    swarm_name, writers,
};

const SCHEDULE_DEFAULT: &str = "@hourly";
const KEEP_DEFAULT: &str = "last=6,hourly=24,daily=7,weekly=4,monthly=6";
const CHECK_SCHEDULE_DEFAULT: &str = "0 6 * * 0";
/// The default schedule of cleanups: after the default time of backups, and before that of the
/// check.
pub const CLEANUP_SCHEDULE_DEFAULT: &str = "30 5 * * *";
/// The schedule value that turns cleanups off.
pub const OFF: &str = "off";
/// The nodes that try a new repository.
const PROBED_MAX: usize = 20;
/// The maximum number of listed backups, which keeps a reply below the message size limit.
const LISTED_MAX: usize = 10_000;
const PART_BYTES: usize = 256 << 10;
/// How long a change of the repository waits for a backup of the state, and how often it looks.
const STATE_TIMEOUT: Duration = Duration::from_secs(25);
const STATE_INTERVAL: Duration = Duration::from_millis(100);

impl Backups {
    /// Opens or initializes a repository, and stores it. A replacement without an access keeps the
    /// stored one, and changes only the settings.
    pub async fn add(&self, request: AddRepositoryRequest) -> Result<RepositorySummary> {
        let store = &self.volumes.store;
        let lock_owner = swarm_name(&store.view())?;
        let before = replaced(&store.view(), request.replace)?;
        let keeps_access = request.access.is_none();
        let access = match request.access {
            None if request.replace => ResticAccess { key_id: String::new(), ..self.access()? },
            given => given.unwrap_or_default(),
        };
        let access = ResticAccess { lock_owner, ..access };
        validate(&access).or_else(|error| refuse(error.to_string()))?;
        let old = before.as_ref().and_then(|before| before.settings.clone());
        let settings = merged(request.settings.unwrap_or_default(), old.unwrap_or_default())?;
        let mut prepared = self.repositories.prepare(access).await?;

        // A rebuild stores the URL and the password again. It may be a test beside the original
        // swarm, which may still need the shared key.
        let old_access = before.as_ref().and_then(|before| before.access.as_ref());
        let has_new_password =
            old_access.is_some_and(|old| old.password != prepared.access.password);
        let mut warnings = Vec::new();
        if prepared.has_shared_key && (keeps_access || has_new_password) {
            match self.repositories.remove_shared_keys(prepared.access.clone()).await {
                Ok(()) => prepared.has_shared_key = false,
                Err(error) => warnings.push(shared_key_warning(Some(&error))),
            }
        } else if prepared.has_shared_key {
            warnings.push(shared_key_warning(None));
        }

        prepared.access.lock_owner.clear();
        let is_another = before.as_ref().is_some_and(|before| before.id != prepared.id);
        let add = |tx: &mut Tx| -> Result<()> {
            let old = replaced(tx, request.replace)?;
            // The new record has parts of the one that was read before the storage was opened.
            if old.as_ref().map(chosen_by_operator) != before.as_ref().map(chosen_by_operator) {
                return refuse("the repository was changed meanwhile; repeat the command");
            }
            let key_recipients = keys::recipients_after(old.as_ref(), &prepared.access);
            if old.as_ref().is_some_and(|old| old.id != prepared.id) {
                forget_results(tx)?;
            }
            let same = old.filter(|old| old.id == prepared.id).unwrap_or_default();
            let new = BackupRepository {
                id: prepared.id,
                key_recipients,
                access: Some(prepared.access),
                node_access: same.node_access.filter(|_| prepared.has_shared_key),
                settings: Some(settings),
                worker_ids: same.worker_ids,
            };
            Ok(save(tx, &new)?)
        };
        if is_another {
            self.wait_for_saved_state().await;
        }
        store.update(add).await?;
        warnings.extend(self.probe_nodes().await);
        Ok(RepositorySummary { is_new: prepared.is_new, warnings, ..summary(&store.view())? })
    }

    /// Returns the repository's settings without secrets, and the results of its runs.
    pub fn summary(&self) -> Result<RepositorySummary> {
        let mut summary = summary(&self.volumes.store.view())?;
        judge(&mut summary.statuses, self.now());
        Ok(summary)
    }

    /// Lists all data that tasks keep on nodes.
    pub async fn local_data(&self) -> Result<Vec<skep_proto::skep::LocalData>> {
        let view = self.volumes.store.view();
        let samples = self.volumes.reports.samples();
        let list = move || local_data::all(&view, &samples, &listing::all(&view, &samples));
        skep_host::spawn_blocking(list).await.or_else(|error| refuse(error.to_string()))
    }

    /// Removes the record of the repository, also a damaged one.
    pub async fn remove(&self) -> Result<RepositorySummary> {
        let remove = |tx: &mut Tx| -> Result<RepositorySummary> {
            let key = BackupRepository::default().key();
            let mut removed = RepositorySummary::default();
            if !delete_damaged::<BackupRepository>(tx, &key)? {
                removed = summary(tx)?;
                delete::<BackupRepository>(tx, &key)?;
            }
            forget_results(tx).map(|()| removed)
        };
        self.wait_for_saved_state().await;
        Ok(self.volumes.store.update(remove).await?)
    }

    /// Waits a while if only the state is being saved. That starts by itself after many commands,
    /// and must not make the next one fail.
    async fn wait_for_saved_state(&self) {
        let is_saving = || {
            let open = open_runs(&self.volumes.store.view());
            !open.is_empty() && open.iter().all(|run| run.kind() == Kind::Swarm)
        };
        let began = Instant::now();
        while is_saving() && began.elapsed() < STATE_TIMEOUT {
            sleep(STATE_INTERVAL).await;
        }
    }

    /// Lists the backups in the repository, in the order in which a restore prefers them.
    pub async fn list(
        &self,
        request: &ListBackupsRequest,
        rights: Option<&dyn Rights>,
    ) -> Result<Vec<Backup>> {
        let catalog = self.catalog_for(rights).await?;
        let swarms = lineage(&self.volumes.store.view())?;
        let is_other = |backup: &&Backup| {
            backup.is_foreign || request.all_swarms && !swarms.contains(&backup.swarm)
        };
        let all = catalog.of_lineage(&swarms).chain(catalog.backups.iter().filter(is_other));
        let name = skep_objects::backups::data_names::normalized(&request.volume);
        let listed = all.filter(|backup| name.is_empty() || backup.volume == name);
        let short = |backup: &Backup| Backup { history: Vec::new(), ..backup.clone() };
        Ok(listed.take(LISTED_MAX).map(short).collect())
    }

    /// Streams the content of a dump, or of a backup of the swarm's state.
    pub async fn read(&self, id: &str) -> Result<BoxStream<'static, Result<ReadBackupResponse>>> {
        let catalog = self.catalog().await?;
        let backup = find(&catalog, id)?;
        let file = match backup.kind() {
            backup::Kind::Dump => DUMP_FILE,
            backup::Kind::Swarm => SWARM_FILE,
            backup::Kind::Files => return refuse("that backup has files, and is no dump"),
        };
        let access = self.access_to(&backup.worker_id).await?;
        let parts = self.repositories.read(access, &backup.id, file).map_ok(|data| {
            let parts = data.chunks(PART_BYTES).map(|part| data.slice_ref(part));
            let part = |data| Ok(ReadBackupResponse { data, is_end: false });
            stream::iter(Vec::from_iter(parts.map(part)))
        });
        let end = Ok(ReadBackupResponse { is_end: true, ..Default::default() });
        let store = self.volumes.store.clone();
        let id = backup.short_id().to_owned();
        let parts = parts.err_into::<VolumeError>().or_else(move |error| {
            let store = store.clone();
            let cause = format!("backup {id} cannot be read: {error}");
            async move {
                if let VolumeError::Backup(skep_proto::skep::BackupFailure::Damage, _) = error {
                    store.update(|tx| record_damage(tx, &cause)).await?;
                }
                Err(error)
            }
        });
        Ok(parts.try_flatten().chain(stream::iter([end])).boxed())
    }

    pub(crate) fn access(&self) -> Result<ResticAccess> {
        let lock_owner = swarm_name(&self.volumes.store.view())?;
        Ok(ResticAccess { lock_owner, ..self.repository()?.access.unwrap_or_default() })
    }

    pub(crate) async fn catalog(&self) -> Result<Catalog> {
        self.catalog_of(&self.repositories.snapshots(self.access()?, &[]).await?)
    }

    /// Builds the catalog from snapshots. Marks foreign backups and those that a drill has proven,
    /// and clears the shrink warning where the operator has accepted the size.
    pub(crate) fn catalog_of(&self, snapshots: &[Snapshot]) -> Result<Catalog> {
        let view = self.volumes.store.view();
        let mut catalog = Catalog::new(snapshots);
        writers::mark_foreign(&view, &mut catalog)?;
        let (drills, others): (Vec<_>, Vec<_>) =
            statuses(&view).into_iter().partition(|status| status.kind() == Kind::Drill);
        let last = others.iter().flat_map(|status| &status.last);
        let accepted = BTreeSet::from_iter(
            last.filter(|last| last.shrunk_from_bytes == 0).map(|last| &last.id),
        );
        for backup in &mut catalog.backups {
            backup.is_proven = drills.iter().any(|drill| has_proven(drill, backup));
            if accepted.contains(&backup.id) {
                backup.shrunk_from_bytes = 0;
            }
        }
        Ok(catalog)
    }

    /// Checks that restic on a node can write to its repository, which is initialized if necessary.
    /// Returns whether that is on the same disk as this data, or else as the node's volumes.
    pub(crate) async fn probe(&self, node_id: &str, volume_names: Vec<String>) -> Result<bool> {
        let own = self.own_repository(node_id)?;
        let is_known = own.is_empty() || self.repository()?.worker_ids.contains(&own);
        if !is_known {
            self.prepare_repository(&own).await?;
        }
        match self.probe_once(node_id, &own, volume_names.clone()).await {
            // Somebody has deleted the worker's repository.
            Err(VolumeError::Refused(_))
                if is_known && !own.is_empty() && self.prepare_repository(&own).await? =>
            {
                self.probe_once(node_id, &own, volume_names).await
            }
            probed => probed,
        }
    }

    async fn probe_once(
        &self,
        node_id: &str,
        worker_id: &str,
        volume_names: Vec<String>,
    ) -> Result<bool> {
        let access = Some(self.access_for_node(node_id, worker_id).await?);
        let restic = Some(ResticCommand { access, ..Default::default() });
        let command =
            VolumeCommand { restic, volume_names, ..VolumeCommand::new(Action::Probe, "probe", 0) };
        let answer = self.volumes.ask(node_id, command).await?;
        Ok(ResticProgress::decode_length_delimited(&*answer).is_ok_and(|all| all.is_on_same_disk))
    }

    /// Probes the repository from nodes, and returns a message for each node that cannot use it. A
    /// probe gives the node the storage's keys, so only nodes with labelled volumes and the
    /// managers' machines are probed.
    async fn probe_nodes(&self) -> Vec<String> {
        let node_ids: Vec<String> = {
            let view = self.volumes.store.view();
            let samples = self.volumes.reports.samples();
            let labelled = sources::all(&view).into_iter().map(|source| source.run.node_id);
            let reporting = keys::machines_of_managers(&view)
                .filter(|node| why_silent(&samples, node).is_none());
            let mut seen = BTreeSet::new();
            let all = labelled.chain(reporting.map(|node| node.id.clone()));
            let present = all.filter(|id| !is_down_or_removed(&view, id));
            present.filter(|id| seen.insert(id.clone())).take(PROBED_MAX).collect()
        };
        let results = join_all(node_ids.iter().map(|id| self.probe(id, Vec::new()))).await;
        let view = self.volumes.store.view();
        let warning = |(node_id, result): (&String, Result<bool>)| {
            match result {
            Ok(is_on_same_disk) => is_on_same_disk.then(|| {
                format!(
                    "the repository is on the disk that has the volumes of {}, so both would be lost together",
                    skep_records::volumes::hostname(&view, node_id)
                )
            }),
            Err(error) => Some(error.to_string()),
        }
        };
        node_ids.iter().zip(results).filter_map(warning).collect()
    }
}

/// Says that the key which all nodes got up to 0.8.0 still opens the repository, and what to do.
fn shared_key_warning(removal_error: Option<&ResticError>) -> String {
    let cure = match removal_error {
        None => "when no manager of 0.8.0 uses the repository, remove that key with 'skep backup \
                 repository add --replace'"
            .to_owned(),
        Some(ResticError::AppendOnly(_)) => {
            "the storage refuses to delete it, so delete its file in the folder keys on the \
             server, and repeat this command; 'restic key list' shows it with the host nodes"
                .to_owned()
        }
        Some(error) => format!("it could not be removed: {error}; then repeat this command"),
    };
    format!(
        "workers may have a key from 0.8.0 or earlier that opens the backups of all machines; {cure}"
    )
}

/// Looks up a backup by its ID, regardless of which swarm made it.
pub fn find<'c>(catalog: &'c Catalog, id: &str) -> Result<&'c Backup> {
    match catalog.find(id).filter(|_| id.len() >= SHORT_ID_DIGITS) {
        Some(backup) => Ok(backup),
        None => refuse(format!("no backup has the ID {}; see 'skep backup ls'", bare(id))),
    }
}

/// Returns whether the drill has proven the backup. A drill proves only the backups that it
/// restored, and may have left out others of their run.
fn has_proven(drill: &BackupStatus, backup: &Backup) -> bool {
    let is_of_proven_run = drill.last.as_ref().is_some_and(|last| last.run() == backup.run());
    is_of_proven_run && drill.drilled_volumes.contains(&backup.volume)
}

fn chosen_by_operator(
    repository: &BackupRepository,
) -> (&Option<ResticAccess>, &Option<RepositorySettings>) {
    (&repository.access, &repository.settings)
}

fn replaced(tables: &Tables, may_replace: bool) -> Result<Option<BackupRepository>> {
    let old = repository(tables)?;
    if old.is_some() && !may_replace {
        return refuse("the swarm has a repository; --replace changes it, or its keys or settings");
    }
    Ok(old)
}

/// Deletes the statuses, which say nothing about another repository. Fails while a run is open.
fn forget_results(tx: &mut Tx) -> Result<()> {
    if let Some(run) = open_runs(tx).first() {
        return runs::busy(run);
    }
    statuses(tx).iter().try_for_each(|status| Ok(delete::<BackupStatus>(tx, &status.key())?))
}

fn merged(given: RepositorySettings, old: RepositorySettings) -> Result<RepositorySettings> {
    let choose = |given: String, old: String, default: &str| {
        [given, old].into_iter().find(|text| !text.is_empty()).unwrap_or_else(|| default.to_owned())
    };
    let new = RepositorySettings {
        schedule: choose(given.schedule, old.schedule, SCHEDULE_DEFAULT),
        keep: choose(given.keep, old.keep, KEEP_DEFAULT),
        check_schedule: choose(given.check_schedule, old.check_schedule, CHECK_SCHEDULE_DEFAULT),
        cleanup_schedule: match given.cleanup_schedule {
            text if text.trim().eq_ignore_ascii_case(OFF) => OFF.to_owned(),
            text => choose(text, old.cleanup_schedule, CLEANUP_SCHEDULE_DEFAULT),
        },
    };
    let cleanup = Some(&new.cleanup_schedule).filter(|text| *text != OFF);
    let errors = [
        ("--schedule", Schedule::from_text(&new.schedule).err()),
        ("--keep", Retention::parse(&new.keep).err()),
        ("--check-schedule", Schedule::from_text(&new.check_schedule).err()),
        ("--cleanup-schedule", cleanup.and_then(|text| Schedule::from_text(text).err())),
    ];
    match errors.into_iter().find_map(|(option, error)| Some((option, error?))) {
        Some((option, error)) => refuse(format!("invalid {option}: {error}")),
        None => Ok(new),
    }
}

fn summary(tables: &Tables) -> Result<RepositorySummary> {
    let BackupRepository { id, access, settings, key_recipients, .. } = stored_repository(tables)?;
    Ok(RepositorySummary {
        url: shown_url(&access.unwrap_or_default().url),
        id,
        host: catalog::host(&swarm_name(tables)?),
        settings,
        key_recipients,
        statuses: statuses(tables),
        ..Default::default()
    })
}
