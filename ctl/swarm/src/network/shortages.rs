//! Networks that are nearly full, and nodes that wait for an address, as the leader knows them.

use std::time::Duration;

use skep_ctl_base::{connect::Connection, errors::one_line};
use skep_proto::skep::{NetworkShortagesRequest, NetworkShortagesResponse};

/// The answer only adds details to other output, so the timeout is short.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// Fetches the address shortages. Returns none if the leader does not answer, or is a stock
/// manager.
pub async fn ask(connection: &Connection) -> NetworkShortagesResponse {
    let limit = ANSWER_TIMEOUT.min(connection.timeout());
    let request = connection.request_within(NetworkShortagesRequest {}, limit);
    let reply = connection.networks().shortages(request).await;
    reply.map(tonic::Response::into_inner).unwrap_or_default()
}

/// Prints a warning for each network that is nearly full, on standard error.
pub async fn warn(connection: &Connection) {
    for warning in ask(connection).await.warnings {
        eprintln!("Warning: {}", one_line(&warning));
    }
}

/// Returns why this node waits for an address, or an empty string if it does not.
pub fn of_node<'s>(shortages: &'s NetworkShortagesResponse, node: &str) -> &'s str {
    let waits =
        shortages.waiting.iter().find(|waiting| waiting.node_ids.iter().any(|id| id == node));
    waits.map_or("", |waiting| &waiting.reason)
}
