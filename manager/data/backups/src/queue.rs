//! Which waiting runs may start. Pure.
//!
//! A node makes one backup at a time, but a slow run holds up only its own stack. A cleanup needs
//! the repository for itself, so it waits for a moment at which no other run uses it.

use skep_proto::skep::{
    BackupRun,
    backup_run::{Kind, Phase},
};

use crate::runs::overlap;

/// The maximum number of concurrent runs of one kind. They share the repository's bandwidth.
const STARTED_MAX: usize = 16;
/// How long a started run counts against the runs of other stacks.
const SLOW_SECONDS: u64 = 5 * 60;
const HOUR: u64 = 3600;
/// A cleanup that has waited this long holds new backups for a part of each hour.
const CLEANUP_WAIT_SECONDS: u64 = 6 * HOUR;
const CLEANUP_HOLD_SECONDS: u64 = 10 * 60;

/// Returns the numbers of the waiting runs that may start now.
pub fn startable(open: &[BackupRun], now: i64) -> Vec<u64> {
    let (mut started, mut waiting): (Vec<_>, Vec<_>) =
        open.iter().partition(|run| run.started_at > 0);
    waiting.sort_by_key(|run| run.kind() == Kind::Cleanup);
    let is_held = waiting.iter().any(|run| {
        let waited = now.abs_diff(run.created_at);
        run.kind() == Kind::Cleanup
            && waited >= CLEANUP_WAIT_SECONDS
            && waited % HOUR < CLEANUP_HOLD_SECONDS
    });
    let mut chosen = Vec::new();
    for run in waiting {
        let is_locked = is_held || started.iter().any(|other| other.kind() == Kind::Cleanup);
        let rivals = || started.iter().filter(|other| holds_up(other, run, now));
        let may_start = match run.kind() {
            // A run that has missed its start window is started so that it fails at once.
            _ if run.start_before > 0 && now > run.start_before => true,
            // A restore has cancelled the backups of its data, and waits for their end.
            Kind::Restore => {
                let is_in_the_way =
                    |other: &BackupRun| other.kind() == Kind::Volumes && overlap(run, other);
                rivals().count() < STARTED_MAX && !open.iter().any(is_in_the_way)
            }
            Kind::Swarm | Kind::Check => {
                !is_locked && started.iter().all(|other| other.kind != run.kind)
            }
            Kind::Volumes | Kind::Drill => {
                !is_locked
                    && rivals().count() < STARTED_MAX
                    && rivals().all(|other| other.node_id != run.node_id)
            }
            Kind::Cleanup => started.iter().all(|other| other.phase() == Phase::Copying),
        };
        if may_start {
            started.push(run);
            chosen.push(run.number);
        }
    }
    chosen
}

fn holds_up(started: &BackupRun, waiting: &BackupRun, now: i64) -> bool {
    let is_slow = started.started_at > 0 && now.abs_diff(started.started_at) >= SLOW_SECONDS;
    let has_same_owner = started.stack == waiting.stack
        && (!started.stack.is_empty() || started.service_name == waiting.service_name);
    started.kind == waiting.kind && (has_same_owner || !is_slow)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A run is a letter for its kind (`p` is a cleanup), its node and its stack. With `!` it
    /// uploads since the time 1, and with `~` it copies.
    fn started(queue: &str, now: u64) -> Vec<u64> {
        let runs = queue.split(' ').zip(1..).map(|(text, number)| {
            let kind = match &text[..1] {
                "v" => Kind::Volumes,
                "s" => Kind::Swarm,
                "r" => Kind::Restore,
                "c" => Kind::Check,
                _ => Kind::Cleanup,
            };
            let phase = if text.ends_with('~') { Phase::Copying } else { Phase::Uploading };
            let has_started = text.ends_with(['!', '~']);
            BackupRun {
                number,
                kind: kind.into(),
                phase: if has_started { phase.into() } else { 0 },
                started_at: has_started.into(),
                node_id: text.get(1..2).unwrap_or_default().into(),
                stack: text.get(2..3).unwrap_or_default().into(),
                ..Default::default()
            }
        });
        startable(&Vec::from_iter(runs), now.cast_signed())
    }

    #[test]
    fn a_node_makes_one_backup_at_a_time() {
        assert_eq!(started("v1a v1b v2a s", 1), [1, 3, 4]);
    }

    #[test]
    fn a_slow_backup_holds_up_only_its_own_stack() {
        assert_eq!(started("v1a~ v1a v1b s c", 1), [4, 5]);
        assert_eq!(started("v1a~ v1a v1b s c", 1 + SLOW_SECONDS), [3, 4, 5]);
    }

    #[test]
    fn a_check_holds_up_only_the_cleanup() {
        assert_eq!(started("c! c p v1a s", 1), [4, 5]);
    }

    #[test]
    fn a_cleanup_runs_only_beside_copies_and_restores_that_start_later() {
        assert_eq!(started("p! c v1a s r1a", 1), [5]);
        assert_eq!(started("r1a! p", 1), [0; 0]);
        assert_eq!(started("p v1a", 1), [2]);
        assert_eq!(started("v1a~ v1a p", 1), [3]);
    }

    #[test]
    fn a_cleanup_that_has_waited_for_hours_holds_new_backups_only_for_minutes() {
        assert_eq!(started("v1a! p s r2a", CLEANUP_WAIT_SECONDS), [4]);
        assert_eq!(started("p v1a", CLEANUP_WAIT_SECONDS), [1]);
        assert_eq!(started("v1a! p s", CLEANUP_WAIT_SECONDS + CLEANUP_HOLD_SECONDS), [3]);
    }
}
