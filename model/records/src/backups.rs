//! The swarm's repository, the runs that use it, and their results.

use skep_objects::{backups::BackupPolicy, cluster};
use skep_proto::{
    skep::{
        BackupFailure, BackupLineage, BackupRepository, BackupRun, BackupStatus, BackupWriters,
        VolumePin, backup_run::Kind,
    },
    swarmkit::Service,
};
use skep_store::Tables;

use crate::{ReadError, Typed, get, get_readable, list, list_readable};

/// The key of the kinds that have one object.
const SINGLE: &str = "swarm";

impl Typed for BackupRepository {
    const KIND: &'static str = "skep.backup-repository";
    const MESSAGE: &'static str = "skep.v1.BackupRepository";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![SINGLE.to_owned()]
    }
}

impl Typed for BackupLineage {
    const KIND: &'static str = "skep.backup-lineage";
    const MESSAGE: &'static str = "skep.v1.BackupLineage";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![SINGLE.to_owned()]
    }
}

impl Typed for BackupWriters {
    const KIND: &'static str = "skep.backup-writers";
    const MESSAGE: &'static str = "skep.v1.BackupWriters";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.swarm.clone()]
    }
}

impl Typed for BackupRun {
    const KIND: &'static str = "skep.backup-run";
    const MESSAGE: &'static str = "skep.v1.BackupRun";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.number.to_string()]
    }
}

impl Typed for BackupStatus {
    const KIND: &'static str = "skep.backup-status";
    const MESSAGE: &'static str = "skep.v1.BackupStatus";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        let name = if self.kind() == Kind::Drill { &self.service_name } else { &self.volume };
        status_key(self.kind(), name, self.slot)
    }
}

/// Reads the backup repository, if one was added.
pub fn repository(tables: &Tables) -> Result<Option<BackupRepository>, ReadError> {
    get(tables, &[SINGLE])
}

/// Returns how the data of a service is saved: by its labels, or by default.
pub fn policy(tables: &Tables, service: &Service) -> Option<BackupPolicy> {
    let policy = BackupPolicy::with_repository(service.spec.as_ref()?)?;
    let has_repository = || crate::keys::<BackupRepository>(tables, &[]).count() > 0;
    (!policy.is_default || has_repository()).then_some(policy)
}

/// Returns this swarm's current name in backup repositories, followed by its names before each
/// restore.
pub fn lineage(tables: &Tables) -> Result<Vec<String>, ReadError> {
    let stored = get::<BackupLineage>(tables, &[SINGLE])?.filter(|found| !found.swarms.is_empty());
    let first = || vec![cluster::get(tables).map(|found| found.id.clone()).unwrap_or_default()];
    Ok(stored.map_or_else(first, |lineage| lineage.swarms))
}

/// Reads the record of which backups this swarm has made under the name `swarm`.
pub fn writers(tables: &Tables, swarm: &str) -> Result<BackupWriters, ReadError> {
    let none = || BackupWriters { swarm: swarm.to_owned(), ..Default::default() };
    Ok(get(tables, &[swarm])?.unwrap_or_else(none))
}

/// Returns the readable backup runs, the oldest first.
pub fn runs(tables: &Tables) -> Vec<BackupRun> {
    crate::runs::all(tables)
}

/// Returns the readable backup runs that have not ended, the oldest first.
pub fn open_runs(tables: &Tables) -> Vec<BackupRun> {
    crate::runs::open(tables)
}

/// Returns the readable backup statuses.
pub fn statuses(tables: &Tables) -> Vec<BackupStatus> {
    list_readable(tables, &[]).collect()
}

/// Builds the key of a backup status. Only volumes and drills have a name and a slot. A drill has
/// the name of its service.
pub fn status_key(kind: Kind, name: &str, slot: u64) -> Vec<String> {
    match kind {
        Kind::Volumes | Kind::Drill => {
            vec![kind.word().to_owned(), name.to_owned(), slot.to_string()]
        }
        _ => vec![kind.word().to_owned()],
    }
}

/// Returns the slot under which a pinned volume is backed up.
pub fn slot_of(pin: &VolumePin) -> u64 {
    pin.slot.max(1)
}

/// Returns the backup status of a pinned volume, if it has or had the backup label and the record
/// is readable. Meant for hints.
pub fn status_of(tables: &Tables, pin: &VolumePin) -> Option<BackupStatus> {
    get_readable(tables, &status_key(Kind::Volumes, &pin.name, slot_of(pin)))
}

/// Whether a status of the volume names a backup, or cannot be read.
pub fn may_have_backup(tables: &Tables, volume: &str) -> bool {
    list(tables, &[Kind::Volumes.word(), volume])
        .any(|status| !matches!(status, Ok(BackupStatus { last: None, .. })))
}

/// Clears the schedule and the failures of a status. Damage stays until a check has passed, a
/// failed drill until another drill has passed, and a failed backup until the data has a new one.
pub fn unscheduled(status: BackupStatus) -> BackupStatus {
    let status = BackupStatus { schedule: String::new(), next_at: 0, overdue_at: 0, ..status };
    let is_of_data = status.kind() == Kind::Volumes;
    if is_of_data || status.is_damaged || status.failure() == BackupFailure::Unusable {
        return status;
    }
    BackupStatus { error: String::new(), failures: 0, failure: 0, ..status }
}
