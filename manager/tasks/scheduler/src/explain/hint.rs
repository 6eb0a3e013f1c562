//! Hints on how to satisfy a filter.

use std::collections::BTreeSet;

use skep_proto::{
    pairing::{PLACEMENT_ROLE_LABEL, is_placed_as_worker},
    swarmkit::{Node, node_spec},
};

use super::{
    amount::{bytes, cpus_with_unit},
    detail::{platform_of, platforms, port_text},
};
use crate::{
    filter::{Filter, has_plugin},
    nodes::NodeInfo,
    placement::{Constraint, Operator, can_run_tasks},
    requirements::GroupSpec,
};

/// Label values listed in a hint.
const VALUES_NAMED_MAX: usize = 8;

/// Returns advice on how to satisfy the filter. `failing` are the nodes that it rejects, `near`
/// those that no other filter rejects, and `all` every node.
pub fn hint(
    filter: Filter,
    spec: &GroupSpec,
    failing: &[&NodeInfo],
    near: &[&NodeInfo],
    all: &[&NodeInfo],
) -> String {
    let requirements = &spec.requirements;
    // Those that only this filter rejects are the ones worth changing.
    let worth = if near.is_empty() { failing } else { near };
    match filter {
        Filter::Ready => availability(worth),
        Filter::Resources => resources(spec, worth),
        Filter::Plugins => {
            let missing = requirements
                .plugins
                .iter()
                .filter(|plugin| worth.iter().any(|node| !has_plugin(node.object(), plugin)));
            let missing: Vec<String> = missing
                .map(|plugin| format!("{} plugin {}", plugin.kind.as_str(), plugin.name))
                .collect();
            format!("install the {} on {}", missing.join(" and the "), any_of(worth.len()))
        }
        Filter::Constraints => constraints(spec, all),
        Filter::Platform => {
            let available: BTreeSet<String> = all.iter().map(|node| platform_of(node.object())).collect();
            format!(
                "add a node of platform {}, or use an image for {}",
                platforms(requirements),
                listed(available.into_iter())
            )
        }
        Filter::HostPorts if requirements.ports.is_empty() => {
            "stop the service that has the port, choose another port, or add a node".to_owned()
        }
        Filter::HostPorts => {
            let ports =
                requirements.ports.iter().map(|(protocol, port)| port_text(*protocol, *port));
            format!(
                "free port {} on {}, publish another port, publish it in mode ingress, or add a node",
                listed(ports),
                any_of(worth.len())
            )
        }
        Filter::MaxReplicas => format!(
            "set `--replicas-max-per-node` above {}, or add a node",
            requirements.max_replicas
        ),
        Filter::EngineVersion => format!(
            "upgrade Docker Engine to {} on {}, or do without the subpath of a volume and the label skep.min-engine",
            requirements.min_engine,
            any_of(worth.len())
        ),
        Filter::SwarmImage => "run a current skepd beside the engine, with port 377 of 127.0.0.1 free, or use an image of a registry".to_owned(),
        Filter::Holder => format!("install or upgrade skepd on {}, outside a container", any_of(worth.len())),
        Filter::Ingress => "the ingress network is full: free addresses or replace it (`skep doctor` has the steps)".to_owned(),
        Filter::Volumes => "check the volume with `skep volume ls`, and its plugin".to_owned(),
        Filter::VolumeUse => "`skep volume ls` shows which nodes and services have it".to_owned(),
    }
}

/// "the node" or "any of 3 nodes".
fn any_of(count: usize) -> String {
    match count {
        1 => "the node".to_owned(),
        count => format!("any of {count} nodes"),
    }
}

fn listed(values: impl Iterator<Item = String>) -> String {
    let values: Vec<String> = values.collect();
    let named = values[..values.len().min(VALUES_NAMED_MAX)].join(", ");
    match values.len().saturating_sub(VALUES_NAMED_MAX) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

fn availability(nodes: &[&NodeInfo]) -> String {
    let (nodes, without_engine): (Vec<&NodeInfo>, Vec<_>) =
        nodes.iter().partition(|node| can_run_tasks(node.object()));
    let held_back = |node: &&&NodeInfo| {
        let spec = node.object().spec.as_ref();
        node.object().is_ready()
            && spec.is_some_and(|spec| spec.availability() != node_spec::Availability::Active)
    };
    let up = nodes.iter().filter(held_back).count();
    let down = nodes.len() - up;

    let mut help = Vec::new();
    if up > 0 {
        help.push(format!(
            "activate {} that {} paused or drained (`skep node update --availability active NODE`)",
            any_of(up),
            if up == 1 { "is" } else { "are" }
        ));
    }
    if down > 0 {
        help.push(format!(
            "start {} that {} down",
            any_of(down),
            if down == 1 { "is" } else { "are" }
        ));
    }
    if !without_engine.is_empty() {
        help.push("add a worker, or pair a manager with a Docker Engine (`skepd --engine`)".into());
    }
    help.join(", or ")
}

fn resources(spec: &GroupSpec, nodes: &[&NodeInfo]) -> String {
    let wanted = &spec.requirements.reservation;
    let reported =
        |node: &&&NodeInfo| node.object().description.as_ref().and_then(|d| d.resources.clone());

    // Separate reservations that exceed every node from those that only exceed the free resources.
    let mut parts = Vec::new();
    let mut too_large = Vec::new();
    for (amount, free, whole, text) in [
        (
            wanted.nano_cpus,
            nodes.iter().map(|node| node.free_nano_cpus()).max(),
            nodes.iter().filter_map(|node| reported(&node)).map(|r| r.nano_cpus).max(),
            &cpus_with_unit as &dyn Fn(i64) -> String,
        ),
        (
            wanted.memory_bytes,
            nodes.iter().map(|node| node.free_memory_bytes()).max(),
            nodes.iter().filter_map(|node| reported(&node)).map(|r| r.memory_bytes).max(),
            &|value| format!("{} of memory", bytes(value)),
        ),
    ] {
        if amount == 0 {
            continue;
        }
        let (free, whole) = (free.unwrap_or(0), whole.unwrap_or(0));
        if amount > whole {
            too_large.push(format!("{} (the largest has {})", text(amount), text(whole)));
        } else if amount > free {
            parts.push(format!("{} more", text(amount.saturating_sub(free))));
        }
    }

    for (kind, count) in &wanted.generic {
        let free = |node: &&NodeInfo| {
            let one = [(kind.clone(), *count)].into();
            node.free_generic().shortage(&one).map_or(*count, |lack| lack.free)
        };
        let most = nodes.iter().map(free).max().unwrap_or(0);
        if most < *count {
            parts.push(format!("{} more of {kind}", count - most));
        }
    }

    if !too_large.is_empty() {
        return format!(
            "no node is large enough for {}: reserve less, or add a larger node",
            too_large.join(" and ")
        );
    }
    if parts.is_empty() {
        return "no single node has all of these resources: reserve less, or stop something on one node".to_owned();
    }
    format!(
        "needs {} on {}: stop something there, reserve less, or add a node",
        parts.join(" and "),
        any_of(nodes.len())
    )
}

/// Describes how many nodes meet each constraint, and which values the nodes have.
pub fn constraints(spec: &GroupSpec, all: &[&NodeInfo]) -> String {
    let Some(constraints) = &spec.requirements.constraints else {
        return "correct the constraints: at least one is invalid".to_owned();
    };
    let nodes: Vec<&Node> = all.iter().map(|node| &**node.object()).collect();
    let mut texts: Vec<String> = Vec::new();
    for constraint in constraints.iter() {
        let holds = nodes.iter().filter(|node| constraint.matches(node)).count();
        if holds < nodes.len() {
            texts.push(one_constraint(constraint, holds, &nodes));
        }
    }
    let together = constraints.iter().count() > 1
        && constraints.iter().all(|one| nodes.iter().any(|node| one.matches(node)))
        && !nodes.iter().any(|node| constraints.matches(node));
    if together {
        texts.push("no node meets all of them".to_owned());
    }
    texts.join("; ")
}

fn one_constraint(constraint: &Constraint, holds: usize, nodes: &[&Node]) -> String {
    if !constraint.is_known() {
        return format!("no node can meet {constraint}: the key {} is unknown", constraint.key());
    }
    if holds > 0 {
        return format!("{holds} of {} nodes meet {constraint}", nodes.len());
    }
    let values: BTreeSet<&str> =
        nodes.iter().map(|node| constraint.found_on(node)).filter(|v| !v.is_empty()).collect();
    let have = if values.is_empty() {
        "no node has a value for it".to_owned()
    } else {
        format!("nodes have the values {}", listed(values.into_iter().map(str::to_owned)))
    };
    let mut text = format!("no node meets {constraint}; {have}");
    if constraint.is_node_label() && constraint.operator() == Operator::Equal {
        let name = constraint.key().split_at_checked("node.labels.".len()).map_or("", |(_, n)| n);
        text += &format!(
            " (to add the label, run `skep node update --label-add {name}={} NODE`)",
            constraint.value()
        );
    }
    if constraint.is_role() && nodes.iter().any(|node| is_placed_as_worker(node)) {
        text += &format!(
            " (a manager counts as a worker until you run `skep node update --label-rm {PLACEMENT_ROLE_LABEL} NODE`)"
        );
    }
    text
}
