//! Follows the engine's events through its restarts.

use std::{pin::pin, time::Duration};

use futures::StreamExt as _;
use serde_json::{Value, json};
use skep_docker_client::Engine;
use skep_work::Pace;
use tokio::time::sleep;

use crate::local_engine::unit;

/// The event actions that count as a change of containers, volumes, networks or images. Other
/// actions are ignored, because health checks cause them all the time.
const CHANGES: [&str; 6] = ["create", "start", "die", "destroy", "pull", "push"];
/// The delay before the pace subscribes to the events again.
const RECONNECT_DELAY: Duration = Duration::from_secs(5);

/// Why [`follow`] calls its function.
#[derive(PartialEq, Eq)]
pub enum Seen {
    /// The subscription has begun. Events before it are unknown.
    Connected,
    Events,
    /// The engine is stopped, or does not answer.
    Disconnected,
}

/// Reports the events that pass the filters. Never returns; safe to drop.
pub async fn follow(
    engine: &Engine,
    filters: Value,
    reconnect_delay: Duration,
    report: impl Fn(Seen),
) {
    loop {
        if !unit::is_stopped(engine.socket()).await
            && let Ok(changes) = engine.changes(&filters).await
        {
            report(Seen::Connected);
            let mut changes = pin!(changes);
            while changes.next().await.is_some() {
                report(Seen::Events);
            }
        }
        report(Seen::Disconnected);
        sleep(reconnect_delay).await;
    }
}

/// Keeps the node active while the engine has events, or its events cannot be read. Never returns;
/// safe to drop.
pub async fn set_pace(engine: &Engine, pace: &Pace) {
    follow(engine, json!({ "event": CHANGES }), RECONNECT_DELAY, |_| pace.activate()).await;
}
