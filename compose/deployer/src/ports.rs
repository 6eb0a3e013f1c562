//! Published ports: conflicts within a stack and with other services, and ports that move between
//! services of the stack.

use std::collections::HashMap;

use skep_objects::{
    https::is_proxy,
    network::ports::{asked, conflict, held, key},
    node::ipvs::replaces_ingress,
};
use skep_proto::swarmkit::{PortConfig, Service, ServiceSpec, port_config::PublishMode};
use skep_store::Tables;

use crate::{Refused, content::name, swarm::name_of};

/// Returns the ports that a spec needs. One that replaces an ingress port belongs to one service
/// like that port: otherwise its task could wait for ever for a node on which the port is free.
fn needed(spec: &ServiceSpec) -> impl Iterator<Item = PortConfig> {
    asked(spec).cloned().map(|mut port| {
        if replaces_ingress(spec, &port) {
            port.set_publish_mode(PublishMode::Ingress);
        }
        port
    })
}

/// Returns whether `service` holds a published port that conflicts with one that `spec` needs.
pub fn blocks(service: &Service, spec: &ServiceSpec) -> bool {
    held(service).any(|port| needed(spec).any(|other| conflict(port, &other)))
}

/// Returns the spec of `service` without the published ports that `spec` needs, or `None` if no
/// port conflicts.
pub fn released(service: &Service, spec: &ServiceSpec) -> Option<ServiceSpec> {
    let mut own = service.spec.clone()?;
    let ports = &mut own.endpoint.as_mut()?.ports;
    let before = ports.len();
    ports.retain(|port| !needed(spec).any(|other| conflict(port, &other)));
    (ports.len() < before).then_some(own)
}

/// Checks that all `wanted` specs can publish their ports once the services that `changes` accepts
/// are updated or removed. Returns the ports that move: the name of the service that needs one, and
/// the name of the service that has it now.
pub fn check<'s>(
    tables: &'s Tables,
    wanted: &[&'s ServiceSpec],
    changes: impl Fn(&Service) -> bool,
) -> Result<Vec<(&'s str, &'s str)>, Refused> {
    // The wanted specs must not conflict with each other.
    let mut claims: HashMap<_, Vec<(&str, PortConfig)>> = HashMap::new();
    for spec in wanted {
        let own = name(Some(spec));
        for port in needed(spec) {
            let others = claims.entry(key(&port)).or_default();
            if let Some((other, _)) = others.iter().find(|(n, p)| *n != own && conflict(&port, p)) {
                return Err(Refused(format!(
                    "services {other} and {own} both publish port {}; change one of them",
                    port.published_port
                )));
            }
            others.push((own, port));
        }
    }

    // A port that another service holds can move only if this deployment makes it give that port
    // up.
    let specs: HashMap<&str, &ServiceSpec> =
        wanted.iter().map(|spec| (name(Some(spec)), *spec)).collect();
    let mut moves = Vec::new();
    for service in tables.all::<Service>() {
        let publisher = name_of(&**service);
        for port in held(service) {
            let claims = claims.get(&key(port)).into_iter().flatten();
            for (taker, _) in
                claims.filter(|(n, p)| !n.eq_ignore_ascii_case(publisher) && conflict(port, p))
            {
                if !changes(service)
                    || specs.get(publisher).is_some_and(|next| keeps(service, port, next))
                {
                    let why = in_use_by(service, specs.get(*taker).copied());
                    return Err(Refused(format!(
                        "service {taker} cannot publish port {}: {why}",
                        port.published_port
                    )));
                }
                moves.push((*taker, publisher));
            }
        }
    }

    moves.sort_unstable();
    moves.dedup();
    Ok(moves)
}

/// Says who has a port that `taker` needs, and what to do.
fn in_use_by(publisher: &Service, taker: Option<&ServiceSpec>) -> String {
    let runs_proxy = |spec: &ServiceSpec| is_proxy(spec.task.as_deref());
    if publisher.spec.as_ref().is_some_and(runs_proxy) && !taker.is_some_and(runs_proxy) {
        return "the swarm's proxy uses it; remove the port, and add a host name to the service \
                (the label skep.https)"
            .to_owned();
    }
    format!("service {} uses it; change the port, or remove that service", name_of(publisher))
}

/// Whether the managers chose this port for the service, and it stays with the spec `next`.
fn keeps(service: &Service, port: &PortConfig, next: &ServiceSpec) -> bool {
    let is_chosen = !service.spec.iter().flat_map(asked).any(|given| key(given) == key(port));
    let mut next_ports = next.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
    is_chosen
        && next_ports
            .any(|wanted| wanted.published_port == 0 && wanted.target_port == port.target_port)
}
