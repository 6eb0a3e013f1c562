//! The brake on mass failure. Pure: the time is a parameter.
//!
//! When a few nodes fall silent, they have failed, and their tasks start elsewhere at once. When many do so together, the
//! cause is more often a switch, a bad release or the leader's own network. The containers then still run, and starting
//! all of them again would overload the nodes that are left. So only so many nodes may be declared down at once, and the
//! others follow slowly. Until then they are unknown, and keep their tasks.

use std::{fmt, ops::Range, time::Duration};

use skep_proto::lost_nodes::LostNodeLimits;

use super::timing::RETURN_TIME;

/// So many silent nodes are no mass failure, unless they are all there are: starting their tasks again overloads nothing.
const FEW_MAX: usize = 10;
/// From so many nodes on it is suspicious that all of them are silent.
const ALL_MIN: usize = 3;
/// While most nodes are silent, the others are declared down so many times more slowly.
const MOST_SLOWDOWN: f64 = 10.0;
/// The least rate, in nodes a minute, so that any swarm repairs itself in the end.
const PER_MINUTE_MIN: f64 = 1.0;
/// When so many nodes are silent while as many have just come back, the silent ones are probably waiting behind them.
const RETURNING_MIN: usize = 30;
/// They are waited for no longer than this: some nodes may come and go all the time.
const RETURNING_TIME_MAX: Duration = Duration::from_secs(10 * 60);

/// How many of the nodes that run tasks are silent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Census {
    /// All that were up lately.
    pub nodes: usize,
    /// Of these, those that are overdue, silent, or were declared down lately.
    pub silent: usize,
    /// Those that have just registered, and had not failed.
    pub returned: usize,
}

/// Why silent nodes are not declared down yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hold {
    /// More fell silent than may be lost at once.
    Many(Census),
    /// More than half are silent.
    Most(Census),
    /// None is left that could take over.
    All(Census),
    /// Others keep coming back, as they do when the managers are overloaded.
    Returning(Census),
}

impl fmt::Display for Hold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Hold::Many(Census { nodes, silent, .. }) | Hold::Most(Census { nodes, silent, .. }) => {
                write!(
                    f,
                    "{silent} of {nodes} nodes fell silent together, so their tasks move slowly"
                )
            }
            Hold::Returning(Census { nodes, silent, .. }) => {
                write!(
                    f,
                    "{silent} of {nodes} nodes are silent while many others reconnect, so their tasks stay for now"
                )
            }
            Hold::All(Census { nodes, .. }) => {
                write!(f, "all {nodes} nodes fell silent together, so their tasks stay")
            }
        }
    }
}

/// Counts what may still be declared down.
#[derive(Debug, Default)]
pub struct Brake {
    /// Nodes that may be declared down now, and when that was computed. `None` before the first loss.
    allowance: Option<(f64, Duration)>,
    /// Since when many nodes are coming back, and when the last of them are back.
    returning: Range<Duration>,
}

impl Brake {
    /// How many of the silent nodes may be declared down at `now`, and why no more. Report with [`lost`](Self::lost) how
    /// many were.
    pub fn allows(
        &mut self,
        now: Duration,
        limits: &LostNodeLimits,
        census: Census,
    ) -> (usize, Hold) {
        let Census { nodes, silent, .. } = census;
        let at_once = limits.at_once(nodes) as f64;
        let per_minute = (limits.per_minute(nodes) as f64).max(PER_MINUTE_MIN);
        // Whoever allows the loss of all nodes at once wants no brake.
        let off = at_once >= nodes as f64 && limits.at_once.is_some();
        if off {
            return (usize::MAX, Hold::Many(census));
        }
        if nodes >= ALL_MIN && silent >= nodes {
            return (0, Hold::All(census));
        }

        if self.are_returning(now, census) {
            return (0, Hold::Returning(census));
        }
        if silent <= FEW_MAX.min(limits.at_once(nodes)) {
            return (usize::MAX, Hold::Many(census));
        }
        let (at_once, per_minute, hold) = if silent > FEW_MAX && 2 * silent > nodes {
            (1.0, (per_minute / MOST_SLOWDOWN).max(PER_MINUTE_MIN), Hold::Most(census))
        } else {
            (at_once, per_minute, Hold::Many(census))
        };
        let (before, at) = self.allowance.unwrap_or((at_once, now));
        let grown = before + per_minute * now.saturating_sub(at).as_secs_f64() / 60.0;
        // With a limit of zero, the nodes follow one after the other.
        let allowance = grown.min(at_once.max(1.0));
        self.allowance = Some((allowance, now));
        (allowance as usize, hold)
    }

    fn are_returning(&mut self, now: Duration, census: Census) -> bool {
        if census.silent.min(census.returned) >= RETURNING_MIN {
            let since = if self.returning.contains(&now) { self.returning.start } else { now };
            self.returning = since..now + RETURN_TIME;
        }
        self.returning.contains(&now) && now < self.returning.start + RETURNING_TIME_MAX
    }

    /// So many nodes were declared down.
    pub fn lost(&mut self, nodes: usize) {
        if let Some((allowance, _)) = &mut self.allowance {
            *allowance = (*allowance - nodes as f64).max(0.0);
        }
    }
}
