//! Connects a running proxy to the networks for projects that were created after its start.

use std::time::Duration;

use skep_docker_client::{Addresses, Container, Endpoint, Engine, EngineError};
use skep_proto::skep::LateNetwork;

/// The engine needs a fraction of a second.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Gives the container its address in the network, unless it has that already.
pub async fn connect(
    engine: &Engine,
    container: &Container,
    late: &LateNetwork,
) -> Result<(), EngineError> {
    let (engine, mut endpoints) =
        (engine.within(CALL_TIMEOUT), container.network_settings.networks.values());
    match endpoints.find(|endpoint| endpoint.network_id == late.network_id) {
        Some(endpoint) if endpoint.ip_address == late.address => return Ok(()),
        // The leader has replaced the attachment, and a site may get the earlier address.
        Some(_) => engine.disconnect(&late.network_id, &container.id, false).await?,
        None => {}
    }
    let fixed_addresses = Some(Addresses { ipv4: late.address.clone(), ..Default::default() });
    let endpoint = Endpoint { fixed_addresses, ..Default::default() };
    engine.connect(&late.network_id, &container.id, &endpoint).await
}
