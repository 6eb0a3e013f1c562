//! Whether backups can be relied on. Pure. Commands, `skep doctor`, the dashboard, metrics and
//! notifications all show this verdict.
//!
//! It rests on the newest complete backup, which the leader looks for in the repository with each
//! backup of the state. Runs that wait or have not ended do not count.

use std::collections::BTreeSet;

use skep_proto::skep::{BackupFailure, BackupStatus, backup_run::Kind, backup_status::Verdict};

/// The leader has this long to start a run at its due time, for example after an election.
const OVERDUE_DELAY_SECONDS: i64 = 5 * 60;

/// Sets the verdict of each status. The list must have all statuses of the swarm.
pub fn judge(statuses: &mut [BackupStatus], now: i64) {
    let has_damage = statuses.iter().any(|status| status.is_damaged);
    let failed_drills = failed_drills(statuses);
    for status in statuses {
        let has_failed_drill = failed_drills.contains(&(status.volume.clone(), status.slot));
        status.set_verdict(verdict(status, has_damage, has_failed_drill, now));
    }
}

/// Returns the volumes and slots whose backups failed the last drill.
pub fn failed_drills(statuses: &[BackupStatus]) -> BTreeSet<(String, u64)> {
    let failed = statuses.iter().filter(|status| status.failure() == BackupFailure::Unusable);
    let volumes = failed
        .flat_map(|drill| drill.drilled_volumes.iter().map(|volume| (volume.clone(), drill.slot)));
    volumes.collect()
}

/// Whether the backup is much smaller than the last good one, and the operator has not accepted it.
/// That also holds under a worse verdict.
pub fn is_shrunk(status: &BackupStatus) -> bool {
    status.kind() == Kind::Volumes
        && status.last.as_ref().is_some_and(|last| last.shrunk_from_bytes > 0)
}

fn verdict(status: &BackupStatus, has_damage: bool, has_failed_drill: bool, now: i64) -> Verdict {
    let is_backup = matches!(status.kind(), Kind::Volumes | Kind::Swarm);
    let has_result = if is_backup { status.last.is_some() } else { status.succeeded_at > 0 };
    let is_overdue =
        status.overdue_at > 0 && now > status.overdue_at.saturating_add(OVERDUE_DELAY_SECONDS);
    let rules = [
        (status.is_damaged, Verdict::Damaged),
        (status.kind() == Kind::Volumes && status.schedule.is_empty(), Verdict::NoLabel),
        (!status.error.is_empty(), Verdict::Failed),
        (is_overdue, Verdict::Overdue),
        (!has_result, Verdict::Scheduled),
        (has_damage && is_backup, Verdict::MayBeDamaged),
        (has_failed_drill, Verdict::DrillFailed),
        (is_shrunk(status), Verdict::Shrunk),
        (status.foreign_backups > 0, Verdict::Foreign),
    ];
    rules.into_iter().find(|(applies, _)| *applies).map_or(Verdict::Ok, |(_, verdict)| verdict)
}

#[cfg(test)]
mod tests {
    use skep_proto::skep::Backup;

    use super::*;

    const NOW: i64 = 1_000_000;

    /// A change of the statuses of a volume, its drill and the check.
    type Change = fn(&mut [BackupStatus; 3]);

    #[test]
    fn a_backup_is_ok_only_without_any_evidence_against_it() {
        let cases: [(Change, Verdict); 10] = [
            (|_| {}, Verdict::Ok),
            (|[volume, ..]| volume.last = None, Verdict::Scheduled),
            (|[volume, ..]| (volume.last, volume.overdue_at) = (None, 1), Verdict::Overdue),
            (|[volume, ..]| volume.overdue_at = NOW - 301, Verdict::Overdue),
            (|[volume, ..]| volume.error = "full".into(), Verdict::Failed),
            (|[volume, ..]| volume.schedule.clear(), Verdict::NoLabel),
            (|[volume, ..]| volume.last.as_mut().unwrap().shrunk_from_bytes = 9, Verdict::Shrunk),
            (|[_, drill, _]| drill.set_failure(BackupFailure::Unusable), Verdict::DrillFailed),
            (|[_, drill, _]| drill.error = "no room".into(), Verdict::Ok),
            (|[.., check]| check.is_damaged = true, Verdict::MayBeDamaged),
        ];

        for (change, expected) in cases {
            let good = |kind: Kind| BackupStatus {
                kind: kind.into(),
                slot: 1,
                schedule: "@daily".into(),
                succeeded_at: NOW,
                overdue_at: NOW,
                ..Default::default()
            };
            let last = Some(Backup::default());
            let mut statuses = [
                BackupStatus { volume: "data".into(), last, ..good(Kind::Volumes) },
                BackupStatus { drilled_volumes: vec!["data".into()], ..good(Kind::Drill) },
                good(Kind::Check),
            ];

            change(&mut statuses);
            judge(&mut statuses, NOW);
            assert_eq!(statuses[0].verdict(), expected);
        }
    }
}
