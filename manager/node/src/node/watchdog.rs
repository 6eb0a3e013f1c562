//! Hands leadership over when the control loops hang. Raft has a thread of its own, so such a
//! manager would otherwise remain the leader.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use skep_raft_group::RaftGroup;
use tokio::time::sleep;

const INTERVAL: Duration = Duration::from_secs(2);
/// The number of checks without a feed after which leadership is handed over, 10 s in all. An
/// overloaded leader still feeds now and then, and time in which the whole process was stopped does
/// not count.
const MISSED_CHECKS_MAX: u32 = 5;

/// Detects hung control loops. Clones share the count of missed checks.
#[derive(Clone, Default)]
pub struct Watchdog(Arc<AtomicU32>);

impl Watchdog {
    /// Resets the count periodically. Poll it in the task of the control loops. Never returns.
    pub async fn feed(&self) {
        loop {
            self.0.store(0, Relaxed);
            sleep(INTERVAL).await;
        }
    }

    /// Counts missed checks, and hands leadership over after too many. Run it on raft's thread.
    /// Never returns.
    pub async fn watch(self, group: Arc<dyn RaftGroup>) {
        loop {
            sleep(INTERVAL).await;
            if self.0.fetch_add(1, Relaxed) < MISSED_CHECKS_MAX {
                continue;
            }
            let members = group.members();
            let leads =
                members.iter().any(|member| member.leader && member.raft_id == group.own_raft_id());
            if leads && members.len() > 1 {
                let error = group.transfer(None).await.err().map(tracing::field::display);
                tracing::error!(
                    error,
                    "the control loops have not run for 10 s; handing leadership over"
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use skep_raft_group::testing::TestGroup;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_hung_leader_hands_over_and_a_slow_one_stays() {
        let (group, watchdog) = (Arc::new(TestGroup::of(&["a", "b", "c"])), Watchdog::default());
        tokio::spawn(watchdog.clone().watch(group.clone()));
        for _ in 0..10 {
            let _ = tokio::time::timeout(Duration::ZERO, watchdog.feed()).await;
            sleep(Duration::from_secs(9)).await;
        }
        assert_eq!(group.asked(), [""; 0]);
        sleep(Duration::from_secs(4)).await;
        assert_eq!(group.asked()[0], "transfer");
    }
}
