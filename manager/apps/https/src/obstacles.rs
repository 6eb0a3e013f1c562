//! Finds the reasons why requests do not reach a service.

use std::{collections::BTreeSet, sync::OnceLock};

use skep_objects::{https, names, service::networks, task::containers::is_running};
use skep_proto::{
    pairing::{is_managers_engine, mounts_docker_socket},
    swarmkit::{Network, Node, NodeRole, Service, ServiceSpec},
};
use skep_store::Object as _;

use crate::{adoption::Traefiks, sites::Sites};

/// The obstacles that all names share. Each reads the proxies of all nodes, so it is found once.
#[derive(Default)]
pub struct ProxyObstacles {
    /// Whether a proxy without a running task may still serve.
    pub may_run: bool,
    not_running: OnceLock<Option<String>>,
    on_worker: OnceLock<Option<String>>,
}

pub fn proxy_obstacle(sites: &Sites<'_>) -> Option<String> {
    sites.proxy_obstacles.not_running.get_or_init(|| find_proxy_obstacle(sites)).clone()
}

fn find_proxy_obstacle(sites: &Sites<'_>) -> Option<String> {
    let Some(proxy) = sites.proxies.first() else {
        return Some(no_proxy(&sites.traefiks));
    };
    (!sites.proxy_obstacles.may_run && !sites.proxy_tasks().any(is_running)).then(|| {
        format!("no proxy is running; see 'skep service explain {}'", names::service(proxy))
    })
}

pub fn no_proxy(traefiks: &Traefiks<'_>) -> String {
    let enable = || "run 'skep proxy enable --email ADDRESS'".to_owned();
    format!("the swarm has no proxy; {}", traefiks.first_step().unwrap_or_else(enable))
}

pub fn route_obstacle(sites: &Sites<'_>, spec: &ServiceSpec) -> Option<String> {
    if let Some(problem) = missing_option(sites) {
        return Some(problem);
    }
    if https::is_routed(spec) {
        return missing_network(sites, spec);
    }
    proxy_on_worker(sites)
        .or_else(|| {
            let advice = missing_label(sites, spec)?;
            Some(format!("the service has its own Traefik router, so Skep adds no route; {advice}"))
        })
        .or_else(|| {
            missing_network(sites, spec)
                .filter(|_| !has_label(spec, ".server.url") && !has_label(spec, ".service"))
        })
}

/// Returns why requests for `name` do not reach the Traefik routers that users have written.
/// `routed` holds the names in all their rules.
pub fn router_obstacle(
    sites: &Sites<'_>,
    spec: &ServiceSpec,
    name: &str,
    routed: &BTreeSet<String>,
) -> Option<String> {
    if routed.contains(name) {
        return proxy_on_worker(sites);
    }
    let mut values = spec.annotations.iter().flat_map(|annotations| annotations.labels.values());
    (https::router_names(spec).next().is_some()
        && !values.any(|value| value.contains("HostRegexp")))
    .then(|| format!("no Traefik router has this name; add Host(`{name}`) to the rule"))
}

/// Describes a missing or ignored option of a proxy. Only the options of a Traefik without a
/// configuration file can be checked.
fn missing_option(sites: &Sites<'_>) -> Option<String> {
    sites.traefiks.iter().filter(|_| !sites.proxies.is_empty()).find_map(|(proxy, options)| {
        let name = names::service(proxy);
        if let Some(why) = options.ignored().filter(|_| options.has_lost_its_routes()) {
            return Some(format!("in {name}, {why}"));
        }
        let advice = options.lacks_file_provider().then(|| options.file_provider_advice())?;
        Some(format!("{name} does not read Skep's file; {advice}"))
    })
}

fn missing_network(sites: &Sites<'_>, spec: &ServiceSpec) -> Option<String> {
    let mut attachments = spec.task.iter().flat_map(|task| &task.networks).chain(&spec.networks);
    if attachments.any(|network| sites.proxies_on(&network.target) > 0) {
        return None;
    }
    let name = |proxy: &&Service| {
        Some(
            sites
                .tables
                .get_text::<Network>(&networks(proxy).first()?.target)?
                .name()?
                .into_owned(),
        )
    };
    Some(match sites.proxies.iter().find_map(name) {
        Some(name) => {
            format!("the service is on no network of the proxy; add it to the network {name}")
        }
        None => {
            "the proxy is on no network; attach it and the service to one overlay network".into()
        }
    })
}

fn proxy_on_worker(sites: &Sites<'_>) -> Option<String> {
    sites.proxy_obstacles.on_worker.get_or_init(|| find_proxy_on_worker(sites)).clone()
}

fn find_proxy_on_worker(sites: &Sites<'_>) -> Option<String> {
    let readers =
        sites.proxy_tasks().filter(|task| task.spec.as_deref().is_some_and(mounts_docker_socket));
    let mut nodes = readers.filter_map(|task| sites.tables.get_text::<Node>(&task.node_id));
    let worker =
        nodes.find(|node| !is_managers_engine(node) && node.role() != NodeRole::Manager)?;
    Some(format!(
        "the proxy on the worker {} cannot read traefik.* labels; run proxies only on managers",
        names::hostname(worker)
    ))
}

/// Describes a required Traefik label that the service lacks. Traefik skips such a service, and
/// says so only in its log.
fn missing_label(sites: &Sites<'_>, spec: &ServiceSpec) -> Option<String> {
    let needs_enable = sites.traefiks.options.iter().any(|options| !options.reads_all_services());
    let labels = [
        ("traefik.enable=true", needs_enable && !has_label(spec, "traefik.enable")),
        ("traefik.http.routers.NAME.rule", !has_label(spec, ".rule")),
        (
            "traefik.http.services.NAME.loadbalancer.server.port",
            !has_label(spec, ".server.port") && !has_label(spec, ".server.url"),
        ),
    ];
    let missing = Vec::from_iter(
        labels.iter().filter_map(|(label, is_missing)| is_missing.then_some(*label)),
    );
    (!missing.is_empty()).then(|| format!("also set {}", missing.join(" and ")))
}

fn has_label(spec: &ServiceSpec, end: &str) -> bool {
    let keys = spec.annotations.iter().flat_map(|annotations| annotations.labels.keys());
    keys.map(|key| key.to_ascii_lowercase())
        .any(|key| key.starts_with("traefik.") && key.ends_with(end))
}
