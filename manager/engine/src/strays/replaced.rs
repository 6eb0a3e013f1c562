//! Keeps `docker start` from running the ended container of a task beside the next one. A kill
//! would come too late: half a second is enough for a database to open its files.
//!
//! An engine lets a stopped container join a network that does not exist, and then refuses to start
//! it. The container keeps its log.

use std::{collections::BTreeSet, time::Duration};

use serde_json::json;
use skep_docker_client::{ContainerSummary, Endpoint, Engine, TASK_LABEL};
use tonic::Status;
use tracing::debug;

use super::slot;

/// The network that does not exist. The engine's refusal names it.
pub const MISSING_NETWORK: &str = "skep-has-replaced-this-container";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Prevents the start of each ended container whose slot has one of the `live` containers.
pub async fn prevent_starts(docker: &Engine, live: &[ContainerSummary]) -> Result<(), Status> {
    let slots = BTreeSet::from_iter(live.iter().filter_map(slot));
    if slots.is_empty() {
        return Ok(());
    }
    let filters = json!({ "status": ["exited"], "label": [TASK_LABEL] });
    let ended = docker.containers(&filters).await?;

    // One that has ended since the list of the live ones is not its own successor.
    let is_replaced = |container: &&ContainerSummary| {
        slot(container).is_some_and(|slot| slots.contains(slot))
            && !container.network_settings.networks.contains_key(MISSING_NETWORK)
            && live.iter().all(|other| other.id != container.id)
    };
    for container in ended.iter().filter(is_replaced) {
        // This fails if the container has been started or removed meanwhile.
        if let Err(error) = docker
            .within(CONNECT_TIMEOUT)
            .connect(MISSING_NETWORK, &container.id, &Endpoint::default())
            .await
        {
            debug!(container = container.name(), %error, "cannot prevent the start of a container");
        }
    }
    Ok(())
}
