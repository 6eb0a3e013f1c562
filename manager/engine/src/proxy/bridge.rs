//! A bridge for the proxy alone, so that visitors over IPv6 keep their address.
//!
//! The engine publishes a task's ports through `docker_gwbridge`, which has no IPv6. It accepts
//! such connections itself, and repeats them from that bridge's gateway, a private address. When
//! the container joins another bridge, the engine moves the ports there.

use std::time::Duration;

use skep_docker_client::{
    Container, Endpoint, Engine, EngineError, IpamConfig, Labels, Network, Version, optional,
};
use skep_objects::https::proxy::BRIDGE_LABEL;
use skep_proto::skep::{SharedAddress, shared_address::Cause};

use super::host_ipv6::{self, HostIpv6};

const NAME: &str = "skep-proxy-bridge";
/// The bridge's subnets, from the ranges reserved for benchmarks (RFC 2544, RFC 5180). If clients
/// still appear to come from the gateway, an allowlist of private networks does not admit them.
const IPV4_SUBNET: &str = "198.19.255.0/28";
const IPV4_GATEWAY: &str = "198.19.255.1";
const IPV6_SUBNET: &str = "2001:2:0:5ce9::/64";
const MTU_OPTION: &str = "com.docker.network.driver.mtu";
/// The first engine version that writes IPv6 firewall rules by default.
const ENGINE_MIN: u32 = 27;
/// The engine needs about a second.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Connects a proxy to the bridge if it asks for that. Returns the address of its visitors over
/// IPv6, if there can be such visitors and they have only one.
pub async fn connect(engine: &Engine, container: &Container) -> Option<SharedAddress> {
    let (host, networks) = (host_ipv6::read(), &container.network_settings.networks);
    let has_ports = !container.host_config.port_bindings.is_empty();
    let has_ipv6 = networks.values().any(|endpoint| !endpoint.ipv6_gateway.is_empty());
    if host == HostIpv6::Absent || !has_ports || has_ipv6 {
        return None;
    }
    let obstacle = obstacle(engine, host).await;
    if networks.contains_key(NAME) {
        let (cause, detail) = obstacle.unwrap_or((Cause::NeedsRestart, String::new()));
        return Some(shared(IPV4_GATEWAY, cause, detail));
    }
    let default = engine.network("docker_gwbridge").await.unwrap_or_default();
    // The operator has arranged it already.
    if default.enable_ipv6 {
        return None;
    }
    let other = networks.values().map(|it| it.gateway.as_str()).find(|it| !it.is_empty());
    let address = other.or(default.ipam.config.first().map(|it| &*it.gateway)).unwrap_or_default();
    if container.label(BRIDGE_LABEL) != Some("true") || other.is_some() {
        return Some(shared(address, Cause::NotAsked, String::new()));
    }
    match join(&engine.within(CALL_TIMEOUT), &container.id, obstacle.is_none()).await {
        Ok(()) => obstacle.map(|(cause, detail)| shared(IPV4_GATEWAY, cause, detail)),
        Err(error) => Some(shared(address, Cause::Error, error.to_string())),
    }
}

/// Removes the bridge network. The engine refuses while a container is attached to it.
pub async fn remove(engine: &Engine) -> Result<(), EngineError> {
    engine.within(CALL_TIMEOUT).delete(&format!("/networks/{NAME}")).await
}

fn shared(address: &str, cause: Cause, detail: String) -> SharedAddress {
    SharedAddress { address: address.to_owned(), cause: cause.into(), detail }
}

/// Returns why the bridge cannot have IPv6, or `None` if it can.
async fn obstacle(engine: &Engine, host: HostIpv6) -> Option<(Cause, String)> {
    let text = engine.get::<Version>("/version").await.unwrap_or_default().version;
    if text.split('.').next().and_then(|major| major.parse::<u32>().ok()) < Some(ENGINE_MIN) {
        return Some((Cause::OldEngine, String::new()));
    }
    match host {
        HostIpv6::NeedsAdvertisements(name) => Some((Cause::RouterAdvertisements, name)),
        HostIpv6::Absent | HostIpv6::Stable => None,
    }
}

async fn join(engine: &Engine, container_id: &str, has_ipv6: bool) -> Result<(), EngineError> {
    match optional(engine.network(NAME).await)? {
        Some(network) if network.enable_ipv6 == has_ipv6 => {}
        Some(_) => {
            remove(engine).await?;
            create(engine, has_ipv6).await?;
        }
        None => create(engine, has_ipv6).await?,
    }
    engine.connect(NAME, container_id, &Endpoint::default()).await
}

async fn create(engine: &Engine, enable_ipv6: bool) -> Result<(), EngineError> {
    let subnet = |subnet: &str| IpamConfig { subnet: subnet.into(), ..Default::default() };
    let mut subnets = vec![IpamConfig { gateway: IPV4_GATEWAY.into(), ..subnet(IPV4_SUBNET) }];
    subnets.extend(enable_ipv6.then(|| subnet(IPV6_SUBNET)));
    // Operators set the MTU there if the machine's is small.
    let mut default = engine.network("docker_gwbridge").await.unwrap_or_default();
    let mut options = Labels::from_iter(default.options.remove_entry(MTU_OPTION));
    options.insert("com.docker.network.bridge.enable_icc".into(), "false".into());
    let bridge = Network { enable_ipv6, options, ..Network::bridge(NAME, subnets) };
    engine.create_network(&bridge).await
}
