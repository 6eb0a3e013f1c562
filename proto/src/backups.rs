//! Short forms for the messages about backups.

use crate::skep::{
    Backup, BackupRun, BackupStatus, backup,
    backup_run::{Kind, Phase},
    backup_status::Verdict,
};

/// The length of a short ID, as restic shows it.
pub const SHORT_ID_DIGITS: usize = 8;

impl Backup {
    /// Returns the short form of the ID, which is shown to users.
    pub fn short_id(&self) -> &str {
        self.id.get(..SHORT_ID_DIGITS).unwrap_or(&self.id)
    }

    /// Returns whether the same backup run made this backup and `other`.
    pub fn is_of_same_run(&self, other: &Backup) -> bool {
        self.run() == other.run()
    }

    /// Identifies its run. A copy of the swarm can use the same number, but not the same stamp.
    pub fn run(&self) -> (&str, u64, Option<(u32, u64)>) {
        (&self.swarm, self.number, self.history.last().map(|stamp| (stamp.writer, stamp.count)))
    }
}

impl backup::Kind {
    /// Returns the name of this kind in lists and in the tags of snapshots.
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

    /// Returns the names of the run's volumes.
    pub fn names(&self) -> Vec<String> {
        self.volumes.iter().map(|volume| volume.name.clone()).collect()
    }

    /// Returns whether the run includes the volume with this name.
    pub fn concerns(&self, name: &str) -> bool {
        self.volumes.iter().any(|volume| volume.name == name)
    }

    /// Returns whether the run's result is recorded in `status`. Their kinds must match, and also
    /// the volume and slot for a volume backup, or the service and slot for a drill.
    pub fn is_for(&self, status: &BackupStatus) -> bool {
        let mut keys = self.volumes.iter().map(|volume| (&volume.name, volume.slot));
        self.kind == status.kind
            && match self.kind() {
                Kind::Volumes => keys.any(|key| key == (&status.volume, status.slot)),
                Kind::Drill => {
                    self.service_name == status.service_name && self.drill_slot() == status.slot
                }
                _ => true,
            }
    }

    /// Returns the slot of the task that a drill stands for, or 0 for other runs.
    pub fn drill_slot(&self) -> u64 {
        self.drill.as_ref().map_or(0, |drill| drill.slot)
    }

    /// Returns a title for the run, such as `the backup of shop_data`.
    pub fn title(&self) -> String {
        match self.kind() {
            Kind::Volumes => format!("the backup of {}", self.names().join(", ")),
            Kind::Restore => format!("the restore of {}", self.names().join(", ")),
            Kind::Swarm => "the backup of the swarm's state".to_owned(),
            Kind::Check => "the check of the repository".to_owned(),
            Kind::Cleanup => "the cleanup of the repository".to_owned(),
            Kind::Drill => format!("the drill of {}", self.service_name),
        }
    }
}

impl Kind {
    /// Returns the name of this kind in lists, metrics and keys.
    pub fn word(self) -> &'static str {
        match self {
            Kind::Volumes => "volume",
            Kind::Swarm => "swarm",
            Kind::Restore => "restore",
            Kind::Check => "check",
            Kind::Cleanup => "cleanup",
            Kind::Drill => "drill",
        }
    }
}

impl Phase {
    /// Returns the name of this phase in lists.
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

impl Verdict {
    /// Returns the name of this verdict in lists and metrics.
    pub fn word(self) -> &'static str {
        match self {
            Verdict::Unspecified => "unknown",
            Verdict::Ok => "ok",
            Verdict::Scheduled => "scheduled",
            Verdict::NoLabel => "no label",
            Verdict::Failed => "failed",
            Verdict::Overdue => "overdue",
            Verdict::Shrunk => "much smaller",
            Verdict::DrillFailed => "drill failed",
            Verdict::Damaged => "damaged",
            Verdict::MayBeDamaged => "may be damaged",
            Verdict::Foreign => "foreign backups",
        }
    }
}
