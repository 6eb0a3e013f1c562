//! Formats the scheduler's explanation of which nodes suit a task.

use skep_ctl_base::errors::one_line;
use skep_proto::skep::{FilterRejection, PlacementExplanation};

/// Number of nodes that are listed under a filter, unless `--verbose` is given.
pub const NODES_SHOWN: usize = 5;

/// Formats the nodes that each filter rejects for `tasks`.
pub fn placement_lines(
    placement: &PlacementExplanation,
    tasks: &[String],
    nodes_shown: usize,
) -> Vec<String> {
    let PlacementExplanation { nodes_total, nodes_suitable, rejections, hints, .. } = placement;
    let tasks = match tasks {
        [first, _, .., last] if tasks.len() > 3 => format!("{first} to {last}"),
        tasks => tasks.join(", "),
    };
    let mut lines = vec![format!("{tasks}: {nodes_suitable} of {nodes_total} nodes are suitable")];

    for FilterRejection { filter, nodes_total, nodes_only, nodes, hint } in rejections {
        let alone = match nodes_only {
            0 => String::new(),
            only => format!(" ({only} by this filter only)"),
        };
        let nodes_word = if *nodes_total == 1 { "node" } else { "nodes" };
        lines.push(format!("  {filter} rejects {nodes_total} {nodes_word}{alone}"));

        for node in nodes.iter().take(nodes_shown) {
            let host = if node.hostname.is_empty() { &node.node_id } else { &node.hostname };
            lines.push(format!("    {}: {}", one_line(host), one_line(&node.detail)));
        }
        let shown = nodes.len().min(nodes_shown);
        let left = usize::try_from(*nodes_total).unwrap_or(usize::MAX).saturating_sub(shown);
        if left > 0 {
            lines.push(format!("    … and {left} more nodes"));
        }

        if !hint.is_empty() && !hints.contains(hint) {
            lines.push(format!("    hint: {}", one_line(hint)));
        }
    }

    lines.extend(hints.iter().map(|hint| format!("  hint: {}", one_line(hint))));
    lines
}

/// Explains why the new tasks of a plan would find no node.
pub(crate) fn waiting_lines(placement: &PlacementExplanation) -> Vec<String> {
    placement_lines(placement, &["pending tasks".to_owned()], NODES_SHOWN)
}
