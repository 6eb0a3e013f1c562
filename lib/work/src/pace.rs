//! How often the loops of a node look at its engine: often while something happens, and rarely
//! otherwise. A request costs the engine milliseconds, and under systemd also a run of `systemctl`.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout_at},
};

/// How long a node stays active after an event, or after a request of a manager.
const ACTIVE_FOR: Duration = Duration::from_secs(60);

/// Whether the node is active. Cheap to clone.
#[derive(Clone)]
pub struct Pace {
    active_until: Arc<watch::Sender<Instant>>,
}

impl Default for Pace {
    /// Creates the pace of a node that has just become active.
    fn default() -> Pace {
        Pace { active_until: Arc::new(watch::Sender::new(Instant::now() + ACTIVE_FOR)) }
    }
}

impl Pace {
    /// Makes the node active for the next minute.
    pub fn activate(&self) {
        self.active_until.send_replace(Instant::now() + ACTIVE_FOR);
    }

    /// Returns whether something has happened in the last minute.
    pub fn is_active(&self) -> bool {
        Instant::now() < *self.active_until.borrow()
    }

    /// Waits for `active` while the node is active. Otherwise it waits for `idle`, or until the
    /// node becomes active. Safe to drop.
    pub async fn wait(&self, active: Duration, idle: Duration) {
        let (started, mut changes) = (Instant::now(), self.active_until.subscribe());
        if self.is_active() {
            return sleep(active).await;
        }
        // After the timeout, the caller looks although nothing has happened.
        let _ = timeout_at(started + idle, changes.changed()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_idle_node_waits_long_unless_something_happens() {
        let (pace, seconds) = (Pace::default(), Duration::from_secs);
        let waited = async || {
            let started = Instant::now();
            pace.wait(seconds(5), seconds(100)).await;
            started.elapsed().as_secs()
        };
        for _ in 0..12 {
            assert_eq!(waited().await, 5);
        }
        assert_eq!(waited().await, 100);
        let event = async {
            sleep(seconds(1)).await;
            pace.activate();
        };
        assert_eq!(tokio::join!(waited(), event).0, 1);
        assert_eq!(waited().await, 5);
    }
}
