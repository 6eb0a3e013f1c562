//! How many nodes the constraints of a group leave.

use super::hint::constraints;
use crate::{filter::Filter, nodes::NodeInfo, requirements::GroupSpec, state::SchedulerState};

/// Describes which constraints exclude nodes. Returns `None` if every node meets them.
pub fn excluded_by_constraints(state: &SchedulerState, spec: &GroupSpec) -> Option<String> {
    let nodes: Vec<&NodeInfo> = state.nodes().iter().map(|(_, node)| node).collect();
    let meets = |node: &&&NodeInfo| {
        Filter::Constraints.passes(&spec.requirements, node, 0, &state.nodes.volumes)
    };
    let left = nodes.iter().filter(meets).count();
    if left == nodes.len() {
        return None;
    }
    let what = match left {
        0 => "no node meets its constraints, so it has no tasks".to_owned(),
        left => format!("only {left} of {} nodes meet its constraints", nodes.len()),
    };
    Some(format!("{what}: {}", constraints(spec, &nodes)))
}
