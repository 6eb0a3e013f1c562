//! Keeps the [`Pace`] of the node's loops fast while its engine has events.

use std::{pin::pin, time::Duration};

use futures::StreamExt as _;
use serde_json::json;
use skep_docker_client::Engine;
use skep_work::Pace;
use tokio::time::sleep;

use crate::local_engine::unit;

/// The event actions that count as a change of containers, volumes, networks or images. Other
/// actions are ignored, because health checks cause them all the time.
const CHANGES: [&str; 6] = ["create", "start", "die", "destroy", "pull", "push"];
/// Delay before subscribing to the engine's events again.
const RECONNECT_DELAY: Duration = Duration::from_secs(5);

/// Keeps the node active while the engine has events, or its events cannot be read. Never
/// returns; safe to drop.
pub async fn follow(pace: &Pace, engine: &Engine) {
    loop {
        if !unit::is_stopped(engine.socket()).await
            && let Ok(changes) = engine.changes(&json!({ "event": CHANGES })).await
        {
            pace.activate();
            let mut changes = pin!(changes);
            while changes.next().await.is_some() {
                pace.activate();
            }
        }
        pace.activate();
        sleep(RECONNECT_DELAY).await;
    }
}
