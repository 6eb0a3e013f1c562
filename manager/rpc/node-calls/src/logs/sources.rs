//! The nodes that publish a subscription's logs, their progress, and what is missing at the end.
//! Pure: the time is a parameter.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use skep_proto::ids::{Id, NodeId, TaskId};

/// How long a node that is up may take to listen for subscriptions: after a change of leader it
/// comes back within seconds.
pub const LISTEN_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a node may take to start publishing after an announcement. It answers at once, even
/// without any logs; the loss of a node is noticed later.
pub const PUBLISH_TIMEOUT: Duration = Duration::from_secs(10);

/// The warning is sent in a header, and a client closes the connection if that is too large.
const REASONS_MAX: usize = 20;
/// The start of SwarmKit's warning.
const INCOMPLETE: &str =
    "warning: incomplete log stream. some logs could not be retrieved for the following reasons: ";

/// The state of a node when its logs are first needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// The node listens for subscriptions.
    NodeStream,
    /// The node is up, and may listen soon.
    Up,
    /// The node is down, or not in the cluster.
    Gone,
}

/// The progress of a node in one subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    /// The node is not listening yet, and is given up at `until`.
    Awaited { until: Duration },
    /// Announced to the node. Given up at this time, if there is one: with `follow`, a node without
    /// logs stays silent.
    Announced { until: Option<Duration> },
    /// The node publishes its logs.
    Publishing,
    /// Finished or given up.
    Done,
}

/// The sources of one subscription.
#[derive(Debug, Default)]
pub struct Sources {
    /// The subscription stays open until the client ends it.
    follow: bool,
    nodes: BTreeMap<NodeId, Source>,
    reasons: BTreeMap<NodeId, String>,
    unscheduled: BTreeSet<TaskId>,
    /// Nodes that a following client knows to be missing.
    missed: BTreeSet<NodeId>,
    /// Nodes with a repeated announcement, and the id of the last one.
    reannounced: BTreeMap<NodeId, Id>,
}

/// How to announce a subscription to a listening node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Announcement {
    /// The node has not received the subscription before.
    First,
    /// The node may have received the subscription before, and may treat a repeated announcement as
    /// an error.
    Again,
}

impl Sources {
    /// Creates a set without any nodes.
    pub fn new(follow: bool) -> Sources {
        Sources { follow, ..Sources::default() }
    }

    /// Adds a node. Returns whether to announce the subscription now.
    pub fn expect(&mut self, node: NodeId, presence: Presence, now: Duration) -> bool {
        if self.nodes.contains_key(&node) {
            return false;
        }
        let source = match presence {
            Presence::NodeStream => self.announced(now),
            Presence::Up => Source::Awaited { until: now + LISTEN_TIMEOUT },
            Presence::Gone => {
                self.nodes.insert(node, Source::Done);
                self.missing(node, "is not available");
                return false;
            }
        };
        self.nodes.insert(node, source);
        presence == Presence::NodeStream
    }

    /// Logs of this task are wanted, and no node has it.
    pub fn unscheduled(&mut self, task: TaskId) {
        self.unscheduled.insert(task);
    }

    /// Records that the task now has a node.
    pub fn scheduled(&mut self, task: &TaskId) {
        self.unscheduled.remove(task);
    }

    /// Whether logs of the node are wanted.
    pub fn includes(&self, node: &NodeId) -> bool {
        self.nodes.contains_key(node)
    }

    /// Records that the node has started to listen. Returns how to announce the subscription, if at
    /// all.
    pub fn listening(&mut self, node: &NodeId, now: Duration) -> Option<Announcement> {
        let announcement = match self.nodes.get(node)? {
            Source::Awaited { .. } => Announcement::First,
            _ if self.follow => Announcement::Again,
            _ => return None,
        };
        let announced = self.announced(now);
        self.nodes.insert(*node, announced);
        self.reasons.remove(node);
        Some(announcement)
    }

    /// Records that the node has started to publish.
    pub fn publishing(&mut self, node: &NodeId) {
        if let Some(source @ (Source::Awaited { .. } | Source::Announced { .. })) =
            self.nodes.get_mut(node)
        {
            *source = Source::Publishing;
        }
    }

    /// Records that the node has published everything, or with `follow`, everything so far.
    pub fn done(&mut self, node: &NodeId) {
        if let Some(source) = self.nodes.get_mut(node) {
            *source = if self.follow { Source::Announced { until: None } } else { Source::Done };
        }
    }

    /// Records that the node is lost. `how` continues the sentence "node X ".
    pub fn lost(&mut self, node: &NodeId, how: &str) {
        if self.nodes.get(node).is_some_and(|source| *source != Source::Done) {
            self.nodes.insert(*node, Source::Done);
            self.missing(*node, how);
        }
    }

    /// Gives up nodes whose time is over.
    pub fn expire(&mut self, now: Duration) {
        let late: Vec<(NodeId, &str)> = self
            .nodes
            .iter()
            .filter_map(|(node, source)| match source {
                Source::Awaited { until } if *until <= now => Some((*node, "is not available")),
                Source::Announced { until: Some(until) } if *until <= now => {
                    Some((*node, "did not answer in time"))
                }
                _ => None,
            })
            .collect();
        for (node, how) in late {
            self.lost(&node, how);
        }
    }

    /// Returns when [`expire`](Self::expire) next has something to do.
    pub fn next_deadline(&self) -> Option<Duration> {
        let until = |source: &Source| match source {
            Source::Awaited { until } => Some(*until),
            Source::Announced { until } => *until,
            Source::Publishing | Source::Done => None,
        };
        self.nodes.values().filter_map(until).min()
    }

    /// Returns whether no more logs are expected: the client does not follow, and all nodes are
    /// done.
    pub fn is_complete(&self) -> bool {
        !self.follow && self.nodes.values().all(|source| *source == Source::Done)
    }

    /// SwarmKit's warning about missing logs; `None` if nothing is missing.
    pub fn missing_text(&self) -> Option<String> {
        let nodes = self.reasons.values().cloned();
        let tasks =
            self.unscheduled.iter().map(|task| format!("task {task} has not been scheduled"));
        let mut all = nodes.chain(tasks);
        let mut reasons: Vec<String> = all.by_ref().take(REASONS_MAX).collect();
        if let more @ 1.. = all.count() {
            reasons.push(format!("and {more} more"));
        }
        (!reasons.is_empty()).then(|| format!("{INCOMPLETE}{}", reasons.join(", ")))
    }

    /// Records a repeated announcement with a new id. Returns the id of the last one, unless that
    /// was the first.
    pub fn reannounce(&mut self, node: NodeId, id: Id) -> Option<Id> {
        self.reannounced.insert(node, id)
    }

    /// Returns the ID under which the subscription was last announced to the node, or `None` if
    /// that was the subscription's own ID.
    pub fn id_for(&self, node: &NodeId) -> Option<Id> {
        self.reannounced.get(node).copied()
    }

    /// Returns the last ID of each node to which the subscription was announced again.
    pub fn ids_given(&self) -> impl Iterator<Item = &Id> {
        self.reannounced.values()
    }

    /// New notices for a following client about nodes that are missing or back. Other clients are
    /// told at the end.
    pub fn notices(&mut self) -> Vec<(NodeId, String)> {
        if !self.follow {
            return Vec::new();
        }
        let gone = self.reasons.iter().filter(|(node, _)| !self.missed.contains(node));
        let gone = gone.map(|(node, why)| (*node, why.clone()));
        let back = self.missed.iter().filter(|node| !self.reasons.contains_key(node));
        let back = back.map(|node| (*node, format!("node {node} is back")));
        let notices: Vec<(NodeId, String)> = gone.chain(back).collect();
        if !notices.is_empty() {
            self.missed = self.reasons.keys().copied().collect();
        }
        notices
    }

    fn announced(&self, now: Duration) -> Source {
        Source::Announced { until: (!self.follow).then(|| now + PUBLISH_TIMEOUT) }
    }

    fn missing(&mut self, node: NodeId, how: &str) {
        self.reasons.insert(node, format!("node {node} {how}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::from_secs(100);

    fn node(name: &str) -> NodeId {
        name.parse().unwrap()
    }

    fn reasons(sources: &Sources) -> String {
        let text = sources.missing_text().unwrap_or_default();
        text.strip_prefix(INCOMPLETE).unwrap_or(&text).to_owned()
    }

    #[test]
    fn it_is_over_when_every_node_has_said_all_or_was_given_up() {
        let mut sources = Sources::new(false);
        assert!(sources.expect(node("a"), Presence::NodeStream, NOW));
        assert!(!sources.expect(node("a"), Presence::NodeStream, NOW), "told once");
        assert!(!sources.expect(node("b"), Presence::Up, NOW));
        assert!(!sources.expect(node("c"), Presence::Gone, NOW));
        sources.unscheduled("t1".parse().unwrap());
        sources.publishing(&node("a"));
        sources.done(&node("a"));
        assert!(!sources.is_complete());
        assert_eq!(sources.listening(&node("b"), NOW), Some(Announcement::First));
        assert_eq!(sources.listening(&node("b"), NOW), None);
        sources.publishing(&node("b"));
        assert_eq!(sources.next_deadline(), None);
        sources.lost(&node("b"), "disconnected unexpectedly");
        assert!(sources.is_complete());
        assert_eq!(
            sources.missing_text().unwrap(),
            "warning: incomplete log stream. some logs could not be retrieved for the following reasons: node b \
             disconnected unexpectedly, node c is not available, task t1 has not been scheduled"
        );
    }

    #[test]
    fn the_warning_stays_short_with_many_reasons() {
        let mut sources = Sources::new(false);
        (0..1000).for_each(|number| sources.unscheduled(format!("t{number}").parse().unwrap()));

        let text = reasons(&sources);

        assert!(text.len() < 2000 && text.ends_with(", and 980 more"), "{text}");
    }

    #[test]
    fn nobody_is_waited_for_without_end() {
        let mut sources = Sources::new(false);
        sources.expect(node("listens"), Presence::NodeStream, NOW);
        sources.expect(node("up"), Presence::Up, NOW);
        assert_eq!(sources.next_deadline(), Some(NOW + LISTEN_TIMEOUT));
        sources.expire(NOW + LISTEN_TIMEOUT);
        assert_eq!(sources.next_deadline(), Some(NOW + PUBLISH_TIMEOUT));
        assert!(!sources.is_complete());
        sources.expire(NOW + PUBLISH_TIMEOUT);
        assert!(sources.is_complete());
        assert_eq!(
            reasons(&sources),
            "node listens did not answer in time, node up is not available"
        );
    }

    #[test]
    fn who_has_said_all_is_missed_by_nobody() {
        let mut sources = Sources::new(false);
        sources.expect(node("a"), Presence::NodeStream, NOW);
        sources.done(&node("a"));
        sources.lost(&node("a"), "disconnected unexpectedly");
        sources.lost(&node("stranger"), "is not available");
        assert!(sources.is_complete());
        assert_eq!(sources.missing_text(), None);
    }

    #[test]
    fn a_subscription_that_follows_ends_never_and_takes_a_node_back() {
        let mut sources = Sources::new(true);
        sources.expect(node("a"), Presence::NodeStream, NOW);
        sources.lost(&node("a"), "disconnected unexpectedly");
        assert!(!sources.is_complete());
        assert_eq!(reasons(&sources), "node a disconnected unexpectedly");
        assert_eq!(sources.listening(&node("a"), NOW), Some(Announcement::Again));
        assert_eq!(sources.missing_text(), None);
        sources.unscheduled("t".parse().unwrap());
        sources.scheduled(&"t".parse().unwrap());
        assert_eq!(sources.missing_text(), None);
    }

    #[test]
    fn who_follows_is_told_once_that_a_node_went_and_that_it_is_back() {
        let mut sources = Sources::new(true);
        sources.expect(node("a"), Presence::NodeStream, NOW);
        sources.expect(node("b"), Presence::Up, NOW);
        sources.expect(node("c"), Presence::Gone, NOW);
        let announced = |sources: &mut Sources| {
            sources.notices().into_iter().map(|(_, text)| text).collect::<Vec<_>>()
        };
        assert_eq!(announced(&mut sources), ["node c is not available"]);
        assert!(announced(&mut sources).is_empty());
        // One that was told may be silent for as long as it likes.
        sources.expire(NOW + LISTEN_TIMEOUT + PUBLISH_TIMEOUT);
        assert_eq!(announced(&mut sources), ["node b is not available"]);
        assert_eq!(sources.next_deadline(), None);
        sources.lost(&node("a"), "disconnected unexpectedly");
        sources.lost(&node("a"), "is not available");
        assert_eq!(announced(&mut sources), ["node a disconnected unexpectedly"]);
        sources.listening(&node("a"), NOW);
        assert_eq!(announced(&mut sources), ["node a is back"]);
        // The node has sent all its existing lines, but new ones will be missing.
        sources.done(&node("a"));
        sources.lost(&node("a"), "is not available");
        assert_eq!(announced(&mut sources), ["node a is not available"]);
        sources.listening(&node("a"), NOW);
        assert_eq!(announced(&mut sources), ["node a is back"]);
        // Away and back between two looks.
        sources.lost(&node("a"), "disconnected unexpectedly");
        sources.listening(&node("a"), NOW);
        assert!(announced(&mut sources).is_empty());

        let mut sources = Sources::new(false);
        sources.expect(node("c"), Presence::Gone, NOW);
        assert!(announced(&mut sources).is_empty(), "it is told in the end");
    }

    #[test]
    fn without_any_source_it_is_over_at_once() {
        assert!(Sources::new(false).is_complete());
    }
}
