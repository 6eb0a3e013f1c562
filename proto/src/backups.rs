//! Short forms for the messages about backups.

use crate::skep::{
    Backup, BackupRun, BackupStatus, backup,
    backup_run::{Kind, Phase},
};

/// As restic shows IDs.
pub const SHORT_ID_DIGITS: usize = 8;

impl Backup {
    /// The ID that people see.
    pub fn short_id(&self) -> &str {
        self.id.get(..SHORT_ID_DIGITS).unwrap_or(&self.id)
    }
}

impl backup::Kind {
    /// The word in lists, and in the tags of snapshots.
    pub fn word(self) -> &'static str {
        match self {
            backup::Kind::Files => "files",
            backup::Kind::Dump => "dump",
            backup::Kind::Swarm => "swarm",
        }
    }
}

impl BackupRun {
    /// Whether it is done, has failed or was cancelled.
    pub fn has_ended(&self) -> bool {
        self.phase() >= Phase::Done
    }

    /// The names of its volumes.
    pub fn names(&self) -> Vec<String> {
        self.volumes.iter().map(|volume| volume.name.clone()).collect()
    }

    /// Whether this volume is one of its volumes.
    pub fn concerns(&self, name: &str) -> bool {
        self.volumes.iter().any(|volume| volume.name == name)
    }

    /// Whether its result goes into this status.
    pub fn is_for(&self, status: &BackupStatus) -> bool {
        let mut keys = self.volumes.iter().map(|volume| (&volume.name, volume.slot));
        self.kind == status.kind
            && (self.kind() != Kind::Volumes
                || keys.any(|key| key == (&status.volume, status.slot)))
    }

    /// What it does, such as `the backup of shop_data`.
    pub fn title(&self) -> String {
        match self.kind() {
            Kind::Volumes => format!("the backup of {}", self.names().join(", ")),
            Kind::Restore => format!("the restore of {}", self.names().join(", ")),
            Kind::Swarm => "the backup of the swarm's state".to_owned(),
            Kind::Check => "the check of the repository".to_owned(),
            Kind::Cleanup => "the cleanup of the repository".to_owned(),
        }
    }
}

impl Kind {
    /// The word in lists, metrics and keys.
    pub fn word(self) -> &'static str {
        match self {
            Kind::Volumes => "volume",
            Kind::Swarm => "swarm",
            Kind::Restore => "restore",
            Kind::Check => "check",
            Kind::Cleanup => "cleanup",
        }
    }
}

impl Phase {
    /// The word in lists.
    pub fn word(self) -> &'static str {
        match self {
            Phase::Waiting => "waiting",
            Phase::Copying => "copying",
            Phase::Uploading => "uploading",
            Phase::Downloading => "downloading",
            Phase::Replacing => "replacing",
            Phase::Running => "running",
            Phase::Done => "done",
            Phase::Failed => "failed",
            Phase::Cancelled => "cancelled",
        }
    }
}
