//! Connects a running proxy to the networks for projects that were created after its start.

use std::time::Duration;

use serde_json::{Value, json};
use skep_engine_api::server::{
    engine::{Engine, post},
    error::ApiError,
};
use skep_proto::skep::LateNetwork;

/// The engine needs a fraction of a second.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Gives the container its address in the network, unless it has that already. The ID of the
/// network must be safe in a path.
pub async fn connect(
    engine: &Engine,
    container: &Value,
    late: &LateNetwork,
) -> Result<(), ApiError> {
    let call = async |action: &str, body: Value| {
        let request = post(&format!("/networks/{}/{action}", late.network_id), &body);
        engine.call(request, CALL_TIMEOUT).await.map(drop)
    };
    let endpoints = container["NetworkSettings"]["Networks"].as_object();
    let mut endpoints = endpoints.into_iter().flat_map(|all| all.values());
    match endpoints.find(|endpoint| endpoint["NetworkID"] == *late.network_id) {
        Some(endpoint) if endpoint["IPAddress"] == *late.address => return Ok(()),
        // The leader has replaced the attachment, and a site may get the earlier address.
        Some(_) => call("disconnect", json!({ "Container": container["Id"] })).await?,
        None => {}
    }
    let endpoint = json!({ "IPAMConfig": { "IPv4Address": late.address } });
    call("connect", json!({ "Container": container["Id"], "EndpointConfig": endpoint })).await
}
