//! Under Compose, Traefik reads the labels of containers. Skep's proxy reads those of services.

use std::collections::{BTreeMap, BTreeSet};

use skep_objects::{
    https::{is_routed, proxy, router_labels, sites},
    labels::boolean,
};
use skep_proto::swarmkit::port_config::Protocol;

use super::{Context, draft::Draft, networks, report::Report};
use crate::{Error, forms::Entry};

const PREFIX: &str = "traefik.";
const ENABLE: &str = "traefik.enable";
/// The options for Traefik's provider of containers, such as the network to use.
const DOCKER_OPTIONS: &str = "traefik.docker.";
/// Without it, the proxy looks for the tasks on its shared network.
const NETWORK: &str = "traefik.swarm.network";
const ROUTERS: &str = "traefik.http.routers.";
const SERVICES: &str = "traefik.http.services.";
const DEFAULT_PORT: u16 = 80;

type Labels = BTreeMap<String, String>;

/// Gives each service behind Skep's proxy the Traefik labels of its container. The container keeps
/// them, because removing them would restart it.
pub fn copy_labels(
    drafts: &mut [Draft],
    context: &Context,
    report: &mut Report,
) -> Result<(), Error> {
    for draft in drafts.iter_mut().filter(|_| context.has_proxy) {
        let labels = traefik_labels(&draft.container.labels);
        let is_enabled =
            labels.get(ENABLE).map_or(has_router(&labels), |text| boolean(text) == Ok(true));
        // A file with routers in both places was written for Compose and for a swarm.
        if !is_enabled || router_labels(&draft.spec).next().is_some() {
            continue;
        }
        let entry = draft.entry.get("labels").unwrap_or(draft.entry.clone());

        if let Some(owner) = networks::owner(&draft.entry, report) {
            let what = format!("Skep's proxy finds no address for a guest of {owner}");
            report.note(&entry, what, format!("to use it, move the labels for Traefik to {owner}"));
            continue;
        }

        // Joining unasked would publish a service whose labels were meant for a laptop.
        let mut networks = draft.task.networks.iter().map(|network| network.target.clone());
        let Some(network) = networks.find(|name| proxy::is_network(name)) else {
            let what = "Skep's proxy ignores Traefik's labels of a service outside its network";
            let instead = format!("to use them, add the external network {}", proxy::STACK);
            report.note(&entry, what, instead);
            continue;
        };

        // A running site must not change to routers that have never had an effect.
        let running = context.running.get(draft.name()).filter(|spec| is_routed(spec));
        let had_routers = running
            .and_then(|spec| spec.container())
            .is_some_and(|container| has_router(&traefik_labels(&container.labels)));
        if had_routers && is_routed(&draft.spec) {
            let what = "Traefik's labels have no effect, because skep.https routes this site";
            report.warn(&entry, what, "remove them, or move them to deploy.labels");
            continue;
        }

        report.change(&entry, "the service gets Traefik's labels, for the proxy");
        copy(draft, labels, &entry, report)?;
        if network != proxy::STACK {
            draft.labels().insert(NETWORK.into(), network);
        }
    }
    Ok(())
}

/// Returns the labels of Traefik, with keys in lower case. Traefik reads them without case.
fn traefik_labels(all: &Labels) -> Labels {
    let lower = all.iter().map(|(key, value)| (key.to_ascii_lowercase(), value.clone()));
    lower.filter(|(key, _)| key.starts_with(PREFIX)).collect()
}

fn has_router(labels: &Labels) -> bool {
    labels.keys().any(|key| key.starts_with(ROUTERS))
}

/// Copies the labels that `deploy.labels` lacks, and adds those that only a service needs.
fn copy(
    draft: &mut Draft,
    mut all: Labels,
    entry: &Entry,
    report: &mut Report,
) -> Result<(), Error> {
    let given = traefik_labels(draft.labels());
    let own = draft.container.labels.clone().into_iter().filter(|(key, _)| {
        let key = key.to_ascii_lowercase();
        key.starts_with(PREFIX) && !key.starts_with(DOCKER_OPTIONS) && !given.contains_key(&key)
    });
    draft.labels().extend(own);

    all.extend(given);
    if !all.contains_key(ENABLE) {
        draft.labels().insert(ENABLE.into(), "true".into());
    }

    // Traefik finds the port of a container by itself, but skips a service without this label.
    if all.keys().any(|key| key.ends_with(".server.port") || key.ends_with(".server.url")) {
        return Ok(());
    }
    let label = format!("{SERVICES}{}.loadbalancer.server.port", service_name(draft, &all));
    let port = known_port(draft)?.unwrap_or_else(|| {
        let what = format!("the proxy connects to port {DEFAULT_PORT}");
        report.note(entry, what, "name another one under 'expose'");
        DEFAULT_PORT
    });
    draft.labels().insert(label, port.to_string());
    Ok(())
}

/// Returns the name of Traefik's service: the one that the labels use, or else that of the swarm.
fn service_name(draft: &Draft, labels: &Labels) -> String {
    let defined = labels.keys().filter_map(|key| key.strip_prefix(SERVICES)?.split('.').next());
    let mut names = defined.map(str::to_owned);
    names.next().unwrap_or_else(|| draft.name().replace('_', "-").to_ascii_lowercase())
}

/// Returns the port of `skep.https`, or else the lowest TCP port of the file, as Traefik would.
fn known_port(draft: &Draft) -> Result<Option<u16>, Error> {
    if let Some(site) = sites(&draft.spec).first() {
        return Ok(Some(site.port(&draft.spec)));
    }
    let published = draft.spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
    let published = published.filter(|port| port.protocol() == Protocol::Tcp);
    let mut ports = BTreeSet::from_iter(published.flat_map(|port| u16::try_from(port.target_port)));
    if let Some(exposed) = draft.entry.get("expose") {
        for item in exposed.items()? {
            ports.extend(item.scalar()?.trim_end_matches("/tcp").parse::<u16>());
        }
    }
    Ok(ports.first().copied())
}
