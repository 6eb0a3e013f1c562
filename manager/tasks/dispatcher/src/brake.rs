//! The brake on mass failure. Pure: the time is a parameter.
//!
//! When a few nodes fall silent, they have failed, and their tasks start elsewhere at once. When
//! many do so together, the cause is more often a switch, a bad release or the leader's own
//! network. The containers then still run, and starting all of them again would overload the nodes
//! that are left. So only a limited number of nodes may be declared down at once, and the others
//! follow slowly. Until then they are unknown, and keep their tasks.

use std::{fmt, ops::Range, time::Duration};

use skep_proto::lost_nodes::LostNodeLimits;

use super::timing::RECONNECT_TIMEOUT;

/// Up to this many silent nodes are no mass failure, unless they are all nodes: restarting their
/// tasks overloads nothing.
const FEW_MAX: usize = 10;
/// The minimum number of nodes at which the silence of all of them is more likely a fault of the
/// leader's network.
const ALL_MIN: usize = 3;
/// While most nodes are silent, the rate of declaring them down is divided by this.
const MOST_SLOWDOWN: f64 = 10.0;
/// The minimum rate, in nodes a minute, so that any swarm repairs itself in the end.
const PER_MINUTE_MIN: f64 = 1.0;
/// The threshold for assuming a backlog. If this many nodes are silent and as many have just
/// reconnected, the silent ones are probably queued behind them.
const RECONNECTING_MIN: usize = 30;
/// How long to wait for silent nodes that are queued behind reconnecting ones. It is limited,
/// because some nodes may reconnect all the time.
const RECONNECTING_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// How many of the nodes that run tasks are silent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeCounts {
    /// All nodes that were up recently.
    pub nodes: usize,
    /// The number of those `nodes` that are overdue, silent, or were declared down recently.
    pub silent: usize,
    /// The number of nodes that have just registered and had not failed.
    pub returned: usize,
}

/// Why silent nodes are not declared down yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hold {
    /// More nodes have fallen silent than may be declared down at once.
    Many(NodeCounts),
    /// More than half of the nodes are silent.
    Most(NodeCounts),
    /// No node is left that could take over the tasks.
    All(NodeCounts),
    /// Others keep coming back, as they do when the managers are overloaded.
    Returning(NodeCounts),
}

impl fmt::Display for Hold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Hold::Many(NodeCounts { nodes, silent, .. })
            | Hold::Most(NodeCounts { nodes, silent, .. }) => {
                write!(
                    f,
                    "{silent} of {nodes} nodes fell silent together, so their tasks move slowly"
                )
            }
            Hold::Returning(NodeCounts { nodes, silent, .. }) => {
                write!(
                    f,
                    "{silent} of {nodes} nodes are silent while many others reconnect, so their tasks stay for now"
                )
            }
            Hold::All(NodeCounts { nodes, .. }) => {
                write!(f, "all {nodes} nodes fell silent together, so their tasks stay")
            }
        }
    }
}

/// Counts what may still be declared down.
#[derive(Debug, Default)]
pub struct Brake {
    /// Nodes that may be declared down now, and when that was computed. `None` before the first
    /// loss.
    allowance: Option<(f64, Duration)>,
    /// Since when many nodes are coming back, and when the last of them are back.
    returning: Range<Duration>,
}

impl Brake {
    /// Returns how many of the silent nodes may be declared down at `now`, and why the others may
    /// not. Call [`lost`](Self::lost) with the number that actually were.
    pub fn allows(
        &mut self,
        now: Duration,
        limits: &LostNodeLimits,
        counts: NodeCounts,
    ) -> (usize, Hold) {
        let NodeCounts { nodes, silent, .. } = counts;
        let at_once = limits.at_once(nodes) as f64;
        let per_minute = (limits.per_minute(nodes) as f64).max(PER_MINUTE_MIN);
        // A limit that allows the loss of all nodes at once disables the brake.
        let off = at_once >= nodes as f64 && limits.at_once.is_some();
        if off {
            return (usize::MAX, Hold::Many(counts));
        }
        if nodes >= ALL_MIN && silent >= nodes {
            return (0, Hold::All(counts));
        }

        if self.are_reconnecting(now, counts) {
            return (0, Hold::Returning(counts));
        }
        if silent <= FEW_MAX.min(limits.at_once(nodes)) {
            return (usize::MAX, Hold::Many(counts));
        }
        let (at_once, per_minute, hold) = if silent > FEW_MAX && 2 * silent > nodes {
            (1.0, (per_minute / MOST_SLOWDOWN).max(PER_MINUTE_MIN), Hold::Most(counts))
        } else {
            (at_once, per_minute, Hold::Many(counts))
        };
        let (before, at) = self.allowance.unwrap_or((at_once, now));
        let grown = before + per_minute * now.saturating_sub(at).as_secs_f64() / 60.0;
        // With a limit of zero, the nodes follow one after the other.
        let allowance = grown.min(at_once.max(1.0));
        self.allowance = Some((allowance, now));
        (allowance as usize, hold)
    }

    fn are_reconnecting(&mut self, now: Duration, counts: NodeCounts) -> bool {
        if counts.silent.min(counts.returned) >= RECONNECTING_MIN {
            let since = if self.returning.contains(&now) { self.returning.start } else { now };
            self.returning = since..now + RECONNECT_TIMEOUT;
        }
        self.returning.contains(&now) && now < self.returning.start + RECONNECTING_TIMEOUT
    }

    /// Records that this many nodes were declared down.
    pub fn lost(&mut self, nodes: usize) {
        if let Some((allowance, _)) = &mut self.allowance {
            *allowance = (*allowance - nodes as f64).max(0.0);
        }
    }
}
