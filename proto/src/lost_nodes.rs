//! The cluster and service labels that control what happens to the tasks of silent nodes. Managers
//! and clients share these definitions.

use std::{collections::BTreeMap, fmt, str::FromStr};

use crate::swarmkit::{Cluster, Node, node_status::State};

/// Label of the cluster: how many nodes may be declared down at once. A [`NodeShare`].
pub const AT_ONCE_LABEL: &str = "skep.lost-nodes.at-once";
/// Label of the cluster: how many more may follow in a minute. A [`NodeShare`].
pub const PER_MINUTE_LABEL: &str = "skep.lost-nodes.per-minute";
/// Label of a service: how long a node must have been down before the service's tasks on it are
/// replaced. A duration.
pub const LOST_AFTER_LABEL: &str = "skep.lost-after";

/// Beginning of the status message of a node that is silent, but not declared down, because many
/// are.
const HELD_MESSAGE: &str = "heartbeat failure: ";

/// Formats the status message of a silent node that is not declared down for this reason.
pub fn held_message(reason: impl fmt::Display) -> String {
    format!("{HELD_MESSAGE}{reason}")
}

/// Returns why a silent node is not declared down, or `None` for any other node.
pub fn held_reason(node: &Node) -> Option<&str> {
    let status = node.status.as_ref().filter(|status| status.state() == State::Unknown)?;
    status.message.strip_prefix(HELD_MESSAGE)
}

/// The default of [`LostNodeLimits::at_once`]: a twentieth of the nodes …
const AT_ONCE_DEFAULT: NodeShare = NodeShare::Percent(5);
/// … and in a small cluster at least so many.
const AT_ONCE_DEFAULT_MIN: usize = 10;
/// The default of [`LostNodeLimits::per_minute`].
const PER_MINUTE_DEFAULT: NodeShare = NodeShare::Percent(1);

/// A number of nodes (`20`), or a share of all nodes (`5%`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeShare {
    /// A fixed number.
    Count(usize),
    /// A percentage, rounded up.
    Percent(u8),
}

impl NodeShare {
    /// Converts the share to a number of nodes, in a cluster of this size.
    pub fn of(self, nodes: usize) -> usize {
        match self {
            NodeShare::Count(count) => count,
            NodeShare::Percent(percent) => nodes.saturating_mul(usize::from(percent)).div_ceil(100),
        }
    }
}

/// A text that is no [`NodeShare`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidNodeShare(String);

impl fmt::Display for InvalidNodeShare {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} is neither a number of nodes such as 20 nor a share such as 5%", self.0)
    }
}

impl std::error::Error for InvalidNodeShare {}

impl FromStr for NodeShare {
    type Err = InvalidNodeShare;

    fn from_str(text: &str) -> Result<NodeShare, InvalidNodeShare> {
        let invalid = || InvalidNodeShare(text.chars().take(40).collect());
        let text = text.trim();
        let share = match text.strip_suffix('%') {
            None => NodeShare::Count(text.parse().map_err(|_| invalid())?),
            Some(percent) => {
                let percent = percent.trim_end().parse().ok().filter(|percent| *percent <= 100);
                NodeShare::Percent(percent.ok_or_else(invalid)?)
            }
        };
        Ok(share)
    }
}

impl fmt::Display for NodeShare {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NodeShare::Count(count) => write!(f, "{count}"),
            NodeShare::Percent(percent) => write!(f, "{percent}%"),
        }
    }
}

/// How fast silent nodes may be declared down, so that a failure of the network does not move most
/// containers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LostNodeLimits {
    /// How many nodes may be declared down at once. `None` means the default.
    pub at_once: Option<NodeShare>,
    /// How many more nodes may be declared down per minute. `None` means the default.
    pub per_minute: Option<NodeShare>,
}

impl LostNodeLimits {
    /// Returns the cluster's limits. An invalid label counts as absent; [`read`](Self::read) says
    /// why it is invalid.
    pub fn of(cluster: Option<&Cluster>) -> LostNodeLimits {
        let spec = cluster.and_then(|cluster| cluster.spec.as_ref());
        let Some(annotations) = spec.and_then(|spec| spec.annotations.as_ref()) else {
            return LostNodeLimits::default();
        };
        let share = |label| read_share(&annotations.labels, label).ok().flatten();
        LostNodeLimits { at_once: share(AT_ONCE_LABEL), per_minute: share(PER_MINUTE_LABEL) }
    }

    /// Parses the limits in the labels of a cluster's spec. The error names the label and what is
    /// wrong with it.
    pub fn read(
        labels: &BTreeMap<String, String>,
    ) -> Result<LostNodeLimits, (&'static str, InvalidNodeShare)> {
        Ok(LostNodeLimits {
            at_once: read_share(labels, AT_ONCE_LABEL)?,
            per_minute: read_share(labels, PER_MINUTE_LABEL)?,
        })
    }

    /// Returns how many nodes may be declared down at once, in a cluster of this size.
    pub fn at_once(&self, nodes: usize) -> usize {
        match self.at_once {
            Some(share) => share.of(nodes),
            None => AT_ONCE_DEFAULT.of(nodes).max(AT_ONCE_DEFAULT_MIN),
        }
    }

    /// Returns how many more nodes may be declared down per minute, in a cluster of this size.
    pub fn per_minute(&self, nodes: usize) -> usize {
        self.per_minute.unwrap_or(PER_MINUTE_DEFAULT).of(nodes)
    }
}

fn read_share(
    labels: &BTreeMap<String, String>,
    label: &'static str,
) -> Result<Option<NodeShare>, (&'static str, InvalidNodeShare)> {
    let share = labels.get(label).map(|text| text.parse()).transpose();
    share.map_err(|invalid| (label, invalid))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_are_counts_or_percentages() {
        for (text, of_250, written) in [
            ("20", 20, "20"),
            ("5%", 13, "5%"),
            (" 100 % ", 250, "100%"),
            ("0", 0, "0"),
            ("0%", 0, "0%"),
        ] {
            let share: NodeShare = text.parse().unwrap();
            assert_eq!((share.of(250), share.to_string().as_str()), (of_250, written), "{text}");
        }
        for text in ["", "%", "101%", "-1", "5.5%", "five", "5%%"] {
            assert!(text.parse::<NodeShare>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_small_cluster_may_lose_ten_nodes_at_once_unless_it_says_otherwise() {
        let limits = LostNodeLimits::default();
        let of = |nodes| (limits.at_once(nodes), limits.per_minute(nodes));
        assert_eq!([of(5), of(200), of(10_000)], [(10, 1), (10, 2), (500, 100)]);
        let labels = [(AT_ONCE_LABEL.to_owned(), "2".to_owned())].into();
        let limits = LostNodeLimits::read(&labels).unwrap();
        assert_eq!(limits.at_once(10_000), 2);
        let labels = [(PER_MINUTE_LABEL.to_owned(), "many".to_owned())].into();
        let (label, why) = LostNodeLimits::read(&labels).unwrap_err();
        assert_eq!(label, PER_MINUTE_LABEL);
        assert!(why.to_string().starts_with("\"many\" is neither"), "{why}");
    }
}
