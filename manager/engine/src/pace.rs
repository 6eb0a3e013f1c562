//! How often the loops of a node look at its engine: often while something happens, and rarely
//! otherwise. A request costs the engine milliseconds, and under systemd also a run of `systemctl`.

use std::{pin::pin, sync::Arc, time::Duration};

use futures::StreamExt as _;
use serde_json::json;
use skep_docker_client::Engine;
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout_at},
};

use crate::local_engine::unit;

/// How long a node stays active after an event, or after a request of a manager.
const ACTIVE_FOR: Duration = Duration::from_secs(60);
/// The event actions that count as a change of containers, volumes, networks or images. Other
/// actions are ignored, because health checks cause them all the time.
const CHANGES: [&str; 6] = ["create", "start", "die", "destroy", "pull", "push"];
/// Delay before subscribing to the engine's events again.
const RECONNECT_DELAY: Duration = Duration::from_secs(5);

/// Whether the node is active. Cheap to clone.
#[derive(Clone)]
pub struct Pace {
    active_until: Arc<watch::Sender<Instant>>,
}

impl Pace {
    /// Creates the pace of a node that has just become active.
    pub fn new() -> Pace {
        Pace { active_until: Arc::new(watch::Sender::new(Instant::now() + ACTIVE_FOR)) }
    }

    /// Makes the node active for the next minute.
    pub fn activate(&self) {
        self.active_until.send_replace(Instant::now() + ACTIVE_FOR);
    }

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

    /// Keeps the node active while the engine has events, or its events cannot be read. Never
    /// returns; safe to drop.
    pub async fn follow(&self, engine: &Engine) {
        loop {
            if !unit::is_stopped(engine.socket()).await
                && let Ok(changes) = engine.changes(&json!({ "event": CHANGES })).await
            {
                self.activate();
                let mut changes = pin!(changes);
                while changes.next().await.is_some() {
                    self.activate();
                }
            }
            self.activate();
            sleep(RECONNECT_DELAY).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_idle_node_waits_long_unless_something_happens() {
        let (pace, seconds) = (Pace::new(), Duration::from_secs);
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
