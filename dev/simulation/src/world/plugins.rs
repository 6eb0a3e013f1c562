//! A CSI plugin and a secret driver that are slow and fail. A call takes effect at once or not at
//! all; its response may be delayed or lost.

use std::time::Duration;

use prost::bytes::Bytes;
use rand::RngExt as _;
use skep_plugin_client::{Plugin, PluginKind, PluginSource};
use skep_test_storage::Storage;
use tokio::time::sleep;
use tonic::{Status, async_trait};

use crate::timeline;

pub const PLUGIN: &str = "storage:latest";

#[derive(Clone)]
pub struct UnreliablePlugin {
    pub storage: Storage,
    /// From this time on it is only slow, so that the swarm can converge.
    pub fails_until: Duration,
}

#[async_trait]
impl PluginSource for UnreliablePlugin {
    async fn find(&self, _: PluginKind, _: &str) -> Result<Box<dyn Plugin>, Status> {
        Ok(Box::new(self.clone()))
    }
}

#[async_trait]
impl Plugin for UnreliablePlugin {
    async fn call(&self, path: &'static str, request: Bytes) -> Result<Bytes, Status> {
        if request.is_empty() {
            return self.storage.call(path, request).await;
        }
        let may_fail = timeline::now() < self.fails_until;
        let happens = |chance| may_fail && rand::rng().random_bool(chance);
        if happens(0.15) {
            return Err(Status::aborted("the storage system is busy"));
        }
        timeline::record(
            "plugin",
            format_args!("{path} {:.60}", request.escape_ascii().to_string()),
        );
        let response = self.storage.call(path, request).await;
        let delay_ms = if happens(0.02) { 100_000 } else { rand::rng().random_range(0..1500) };
        sleep(Duration::from_millis(delay_ms)).await;
        if happens(0.1) { Err(Status::unavailable("the response was lost")) } else { response }
    }
}
