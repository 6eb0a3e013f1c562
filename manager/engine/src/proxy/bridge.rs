//! A bridge for the proxy alone, so that visitors over IPv6 keep their address.
//!
//! The engine publishes a task's ports through `docker_gwbridge`, which has no IPv6. It accepts
//! such connections itself, and repeats them from that bridge's gateway, a private address. When
//! the container joins another bridge, the engine moves the ports there.

use std::time::Duration;

use http::{Method, StatusCode};
use serde_json::{Value, json};
use skep_engine_api::server::{
    engine::{Engine, get, post},
    error::ApiError,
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
pub async fn connect(engine: &Engine, container: &Value) -> Option<SharedAddress> {
    let (host, networks) = (host_ipv6::read(), &container["NetworkSettings"]["Networks"]);
    let has_ports = container["HostConfig"]["PortBindings"].as_object()?.values().next().is_some();
    if host == HostIpv6::Absent || !has_ports || gateway(networks, "IPv6Gateway").is_some() {
        return None;
    }
    let obstacle = obstacle(engine, host).await;
    if networks.get(NAME).is_some() {
        let (cause, detail) = obstacle.unwrap_or((Cause::NeedsRestart, String::new()));
        return Some(shared(IPV4_GATEWAY, cause, detail));
    }
    let default = engine.ask(get("/networks/docker_gwbridge")).await.unwrap_or_default();
    // The operator has arranged it already.
    if default["EnableIPv6"] == true {
        return None;
    }
    let other = gateway(networks, "Gateway");
    let address = other.or(default["IPAM"]["Config"][0]["Gateway"].as_str()).unwrap_or_default();
    if container["Config"]["Labels"][BRIDGE_LABEL] != "true" || other.is_some() {
        return Some(shared(address, Cause::NotAsked, String::new()));
    }
    match join(engine, &container["Id"], obstacle.is_none()).await {
        Ok(()) => obstacle.map(|(cause, detail)| shared(IPV4_GATEWAY, cause, detail)),
        Err(error) => Some(shared(address, Cause::Error, error.to_string())),
    }
}

/// Removes the bridge network. The engine refuses while a container is attached to it.
pub async fn remove(engine: &Engine) -> Result<(), ApiError> {
    let mut request = get(&format!("/networks/{NAME}"));
    *request.method_mut() = Method::DELETE;
    engine.call(request, CALL_TIMEOUT).await.map(drop)
}

fn shared(address: &str, cause: Cause, detail: String) -> SharedAddress {
    SharedAddress { address: address.to_owned(), cause: cause.into(), detail }
}

fn gateway<'v>(networks: &'v Value, field: &str) -> Option<&'v str> {
    let mut all = networks.as_object()?.values();
    all.find_map(|network| network[field].as_str().filter(|addr| !addr.is_empty()))
}

/// Returns why the bridge cannot have IPv6, or `None` if it can.
async fn obstacle(engine: &Engine, host: HostIpv6) -> Option<(Cause, String)> {
    let version = engine.version().await.unwrap_or_default();
    let text = version.get("Version").and_then(Value::as_str).unwrap_or_default();
    if text.split('.').next().and_then(|major| major.parse::<u32>().ok()) < Some(ENGINE_MIN) {
        return Some((Cause::OldEngine, String::new()));
    }
    match host {
        HostIpv6::NeedsAdvertisements(name) => Some((Cause::RouterAdvertisements, name)),
        HostIpv6::Absent | HostIpv6::Stable => None,
    }
}

async fn join(engine: &Engine, container_id: &Value, has_ipv6: bool) -> Result<(), ApiError> {
    match engine.ask(get(&format!("/networks/{NAME}"))).await {
        Ok(network) if network["EnableIPv6"] == has_ipv6 => {}
        Ok(_) => {
            remove(engine).await?;
            create(engine, has_ipv6).await?;
        }
        Err(error) if error.status() == StatusCode::NOT_FOUND => create(engine, has_ipv6).await?,
        Err(error) => return Err(error),
    }
    let request = post(&format!("/networks/{NAME}/connect"), &json!({ "Container": container_id }));
    engine.call(request, CALL_TIMEOUT).await.map(drop)
}

async fn create(engine: &Engine, has_ipv6: bool) -> Result<(), ApiError> {
    let mut subnets = vec![json!({ "Subnet": IPV4_SUBNET, "Gateway": IPV4_GATEWAY })];
    subnets.extend(has_ipv6.then(|| json!({ "Subnet": IPV6_SUBNET })));
    // Operators set the MTU there if the machine's is small.
    let default = engine.ask(get("/networks/docker_gwbridge")).await.unwrap_or_default();
    let mut options = json!({ "com.docker.network.bridge.enable_icc": "false" });
    if let Some(mtu) = default["Options"].get(MTU_OPTION) {
        options[MTU_OPTION] = mtu.clone();
    }
    let network = json!({
        "Name": NAME,
        "Driver": "bridge",
        "CheckDuplicate": true,
        "EnableIPv6": has_ipv6,
        "IPAM": { "Config": subnets },
        "Options": options,
    });
    engine.call(post("/networks/create", &network), CALL_TIMEOUT).await.map(drop)
}
