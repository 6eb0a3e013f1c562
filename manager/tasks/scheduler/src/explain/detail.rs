//! Why one node does not pass one filter, in words.

use skep_proto::swarmkit::{Node, Resources, node_spec, node_status};

use super::amount::{bytes, cpus, cpus_with_unit};
use crate::{
    filter::{Filter, has_plugin},
    nodes::{NodeIndex, NodeInfo},
    placement::{Reservation, can_run_tasks, is_active},
    requirements::{GroupSpec, Requirements},
    state::SchedulerState,
};

/// Explains why the node does not pass the filter.
pub fn detail(
    state: &SchedulerState,
    filter: Filter,
    spec: &GroupSpec,
    at: NodeIndex,
    node: &NodeInfo,
) -> String {
    let requirements = &spec.requirements;
    match filter {
        Filter::Ready => availability(node.object()),
        Filter::Resources => resources(node, &requirements.reservation),
        Filter::Plugins => plugins(requirements, node.object()),
        Filter::Constraints => constraints(requirements, node.object()),
        Filter::Platform => {
            format!(
                "the node's platform is {}, the image is for {}",
                platform_of(node.object()),
                platforms(requirements)
            )
        }
        Filter::HostPorts => ports(state, requirements, node),
        Filter::MaxReplicas => {
            let here = state.of_service(spec.service, at);
            format!(
                "the node has {here} of at most {} tasks of the service",
                requirements.max_replicas
            )
        }
        Filter::EngineVersion => {
            format!("the task needs Docker Engine {} or newer", requirements.min_engine)
        }
        Filter::SwarmImage => {
            "the managers keep the image, and no skepd on the node serves it".to_owned()
        }
        Filter::Holder => {
            "devices and other access to the host need a current skepd, which the node lacks"
                .to_owned()
        }
        Filter::Ingress => "the node has no address in the ingress network".to_owned(),
        Filter::Volumes | Filter::VolumeUse => {
            let chosen = state.nodes.volumes.choose(requirements, node);
            chosen.err().map(|why| why.to_string()).unwrap_or_default()
        }
    }
}

fn availability(node: &Node) -> String {
    if !can_run_tasks(node) {
        return "the node is a manager without a Docker Engine".to_owned();
    }
    let status = node.status.as_ref();
    let message = status.map_or("", |status| status.message.as_str());
    let mut reasons = Vec::new();
    let state = status.map_or(node_status::State::Unknown, |status| status.state());
    match state {
        node_status::State::Ready => {}
        state => {
            let state = state.as_str_name().to_lowercase();
            reasons.push(match message {
                "" => format!("the node is {state}"),
                message => format!("the node is {state}: {message}"),
            });
        }
    }
    if !is_active(node) {
        let spec = node.spec.as_ref();
        let availability = spec.map_or(node_spec::Availability::Active, |s| s.availability());
        reasons.push(match availability {
            node_spec::Availability::Drain => "the node is drained".to_owned(),
            _ => "the node is paused".to_owned(),
        });
    }
    reasons.join("; ")
}

fn reported(node: &NodeInfo) -> Option<&Resources> {
    node.object().description.as_ref().and_then(|d| d.resources.as_ref())
}

fn resources(node: &NodeInfo, wanted: &Reservation) -> String {
    let Some(all) = reported(node) else {
        return "the node does not report its resources".to_owned();
    };
    let mut short = Vec::new();
    if wanted.nano_cpus > node.free_nano_cpus() && wanted.nano_cpus > 0 {
        let free = cpus(node.free_nano_cpus());
        let all = cpus_with_unit(all.nano_cpus);
        short.push(format!("{free} of {all} free, {} reserved", cpus(wanted.nano_cpus)));
    }
    if wanted.memory_bytes > node.free_memory_bytes() && wanted.memory_bytes > 0 {
        let free = bytes(node.free_memory_bytes());
        let all = bytes(all.memory_bytes);
        let wanted = bytes(wanted.memory_bytes);
        short.push(format!("{free} of {all} memory free, {wanted} reserved"));
    }
    if let Some(lack) = node.free_generic().shortage(&wanted.generic) {
        short.push(format!("{} of {} free, {} reserved", lack.free, lack.kind, lack.wanted));
    }
    short.join("; ")
}

fn plugins(requirements: &Requirements, node: &Node) -> String {
    let missing = requirements.plugins.iter().filter(|plugin| !has_plugin(node, plugin));
    let missing: Vec<String> =
        missing.map(|plugin| format!("{} plugin {}", plugin.kind.as_str(), plugin.name)).collect();
    format!("the node lacks the {}", missing.join(", the "))
}

fn constraints(requirements: &Requirements, node: &Node) -> String {
    let Some(all) = &requirements.constraints else {
        return "a constraint is invalid".to_owned();
    };
    let failing = all.iter().filter(|constraint| !constraint.matches(node));
    let failing: Vec<String> = failing
        .map(|constraint| match (constraint.is_known(), constraint.found_on(node)) {
            (false, _) => format!("{constraint}: unknown key"),
            (true, "") => format!("{constraint}: the node has none"),
            (true, found) => format!("{constraint}: the node has {found}"),
        })
        .collect();
    failing.join("; ")
}

/// Formats the node's platform as `os/arch`.
pub fn platform_of(node: &Node) -> String {
    let platform = node.description.as_ref().and_then(|d| d.platform.as_ref());
    match platform {
        Some(platform) => format!("{}/{}", platform.os, platform.architecture),
        None => "unknown".to_owned(),
    }
}

/// Formats the required platforms as a comma-separated list.
pub fn platforms(requirements: &Requirements) -> String {
    let any = |text: &str| if text.is_empty() { "any".to_owned() } else { text.to_owned() };
    let wanted =
        requirements.platforms.iter().map(|p| format!("{}/{}", any(&p.os), any(&p.architecture)));
    wanted.collect::<Vec<_>>().join(", ")
}

/// A port with its protocol: `8080/tcp`.
pub fn port_text(protocol: i32, port: u32) -> String {
    let protocol = match protocol {
        0 => "tcp",
        1 => "udp",
        2 => "sctp",
        _ => "?",
    };
    format!("{port}/{protocol}")
}

fn ports(state: &SchedulerState, requirements: &Requirements, node: &NodeInfo) -> String {
    let on_one_address = node
        .local_ports()
        .conflict(requirements)
        .map(|(service, port)| format!("port {} is in use by service {service}", port.address));
    let taken: Vec<String> = node
        .taken_ports(requirements)
        .map(|port| {
            let text = port_text(port.0, port.1);
            match state.publisher_of_port(node, port) {
                Some(task) => format!("port {text} is in use by task {task}"),
                None => format!("port {text} is in use"),
            }
        })
        .chain(on_one_address)
        .collect();
    taken.join("; ")
}
