//! The swarm's managers at one moment, as the local daemon sees them.

use std::collections::BTreeMap;

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, state_hint},
    objects::Stored as _,
};
use skep_ctl_operations::cluster::{cluster, has_fast_timing};
use skep_proto::{
    pairing,
    skep::{DaemonState, GetRaftStatusRequest, GetRaftStatusResponse},
    swarmkit::{self, ListNodesRequest, NodeRole, raft_member_status::Reachability},
};

use crate::inventory::{engine_version, is_skep};

/// A member that lacks at most this many log entries is caught up: a busy swarm writes while one
/// looks.
const LAG_ENTRIES_MAX: u64 = 500;

/// The role of the local daemon in the swarm.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Local {
    /// Part of no swarm.
    #[default]
    Outside,
    /// A worker: it cannot see the swarm.
    Worker,
    /// The daemon is a manager of the swarm.
    Manager,
}

/// The implementation that a node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The node runs Docker's own swarm mode.
    Stock,
    /// The node runs `skepd`.
    Skep,
    /// The node has not reported its description yet.
    Unknown,
}

/// A member of the raft group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Member {
    pub leader: bool,
    pub reachable: bool,
    /// Whether it has nearly all of the log. Only the leader knows: nothing unless the local daemon
    /// leads or is asked about itself.
    pub caught_up: Option<bool>,
}

/// A node of the swarm.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    pub id: String,
    pub name: String,
    pub kind: Kind,
    /// The role that it is to have.
    pub wanted: NodeRole,
    /// The role that it has.
    pub role: NodeRole,
    /// The role in its certificate: the node itself has noticed the change.
    pub certified: NodeRole,
    pub ready: bool,
    /// The node's membership in the raft group, if it has one.
    pub member: Option<Member>,
    /// The other node of its machine, if a skepd is paired with an engine there.
    pub partner: Option<String>,
    /// Whether it is a manager in constraints because of that.
    pub is_manager_by_pair: bool,
    /// Whether it has the label that translated role constraints name.
    pub has_role_label: bool,
}

impl Node {
    /// Whether it is a manager, becomes one, or has not yet ceased to be one.
    pub(crate) fn manages(&self) -> bool {
        self.wanted == NodeRole::Manager || self.role == NodeRole::Manager || self.member.is_some()
    }

    /// Returns whether the node is a raft member that the leader can reach.
    pub(crate) fn is_reachable_member(&self) -> bool {
        self.member.is_some_and(|member| member.reachable)
    }
}

/// The swarm at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SwarmView {
    /// ID of the swarm; empty if the local daemon is in none.
    pub cluster: String,
    /// Node ID of the local daemon; empty if it is in no swarm.
    pub own: String,
    pub local: Local,
    /// All nodes, in the order of their names; none unless the local daemon is a manager.
    pub nodes: Vec<Node>,
    /// The raft group has fast timing, which stock managers cannot follow.
    pub fast_timing: bool,
}

impl SwarmView {
    /// Finds the node with this ID.
    pub fn node(&self, id: &str) -> Option<&Node> {
        self.nodes.iter().find(|node| node.id == id)
    }

    /// Managers of a kind, with those that become managers or have not yet ceased to be one.
    pub fn managers(&self, kind: Kind) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(move |node| node.kind == kind && node.manages())
    }

    /// Returns the raft leader, if there is one.
    pub fn leader(&self) -> Option<&Node> {
        self.nodes.iter().find(|node| node.member.is_some_and(|member| member.leader))
    }

    /// Whether a majority of the other members answers, so that this one can leave the group.
    pub fn keeps_quorum_without(&self, id: &str) -> bool {
        let others = || self.nodes.iter().filter(|n| n.member.is_some() && n.id != id);
        let reachable = others().filter(|node| node.is_reachable_member()).count();
        reachable > others().count() / 2
    }
}

/// Looks at the swarm.
///
/// # Errors
/// The daemon or the leader does not answer, or the daemon needs a person.
pub async fn observe(connection: &Connection) -> Result<SwarmView, Failure> {
    let status = connection.status().await?;
    let mut view = SwarmView {
        cluster: status.cluster_id.clone(),
        own: status.node_id.clone(),
        ..SwarmView::default()
    };
    match status.state() {
        DaemonState::Inactive => return Ok(SwarmView::default()),
        DaemonState::Active if status.role == "swarm-worker" => {
            view.local = Local::Worker;
            return Ok(view);
        }
        DaemonState::Active => view.local = Local::Manager,
        _ => {
            let why = state_hint(&status).unwrap_or_else(|| "unknown state of the daemon".into());
            return Err(Failure::Invalid(why));
        }
    }

    let raft = connection.raft().get_raft_status(connection.request(GetRaftStatusRequest {})).await;
    let raft = raft.map_err(Failure::call("read the raft status"))?.into_inner();
    let request = connection.request(ListNodesRequest::default());
    let nodes = connection.control().list_nodes(request).await;
    let nodes = nodes.map_err(Failure::call("list nodes"))?.into_inner().nodes;
    view.fast_timing = has_fast_timing(&cluster(connection).await?);

    let caught_up = caught_up(&raft);
    view.nodes = nodes.iter().map(|node| described(node, &caught_up)).collect();
    view.nodes.sort_by(|a, b| (&a.name, &a.id).cmp(&(&b.name, &b.id)));
    Ok(view)
}

/// Returns for each raft member whether it has nearly all of the log. A follower knows that only
/// for itself.
fn caught_up(raft: &GetRaftStatusResponse) -> BTreeMap<&str, bool> {
    let leads = raft.raft_id == raft.leader_raft_id;
    let follows = |member: &skep_proto::skep::RaftPeer| {
        if member.raft_id == raft.raft_id {
            let lag = raft.commit_index.saturating_sub(raft.applied_index);
            raft.leader_raft_id != 0 && raft.commit_index != 0 && lag <= LAG_ENTRIES_MAX
        } else {
            member.progress == "replicate" && member.lag_entries <= LAG_ENTRIES_MAX
        }
    };
    let known = raft.members.iter().filter(|member| leads || member.raft_id == raft.raft_id);
    known.map(|member| (member.node_id.as_str(), follows(member))).collect()
}

fn described(node: &swarmkit::Node, caught_up: &BTreeMap<&str, bool>) -> Node {
    let kind = match engine_version(node) {
        "" => Kind::Unknown,
        _ if is_skep(node) => Kind::Skep,
        _ => Kind::Stock,
    };
    Node {
        id: node.id.clone(),
        name: node.name().to_owned(),
        kind,
        wanted: node.spec.as_ref().map_or(NodeRole::Worker, |spec| spec.desired_role()),
        role: node.role(),
        partner: pairing::partner_id(node).map(str::to_owned),
        is_manager_by_pair: pairing::is_managers_engine(node)
            && !pairing::is_placed_as_worker(node),
        has_role_label: pairing::label(node, pairing::IS_LABEL).is_some(),
        certified: node.certificate.as_ref().map_or(node.role(), |certificate| certificate.role()),
        ready: node.is_ready(),
        member: node.manager_status.as_ref().map(|status| Member {
            leader: status.leader,
            reachable: status.reachability() == Reachability::Reachable,
            caught_up: caught_up.get(node.id.as_str()).copied(),
        }),
    }
}
