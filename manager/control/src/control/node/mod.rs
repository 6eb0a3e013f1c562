//! Nodes: listing them with what the raft group knows of them, changing what an operator may ask of
//! them, removing them.

mod remove;

use std::collections::{BTreeMap, HashMap};

use skep_objects::{node::desired_role, volumes::cluster_volumes::check_manager};
use skep_proto::{
    moves::{DRAIN_LABEL, Drain},
    pairing,
    swarmkit::{
        GetNodeRequest, GetNodeResponse, ListNodesRequest, ListNodesResponse, ManagerStatus, Node,
        NodeRole, NodeSpec, UpdateNodeRequest, UpdateNodeResponse, Volume,
        raft_member_status::Reachability,
    },
};
use skep_raft_group::{MemberState, RaftGroup, RaftGroupError};
use skep_records::{ReadResult as _, reboots};
use skep_store::{By, Tables, Tx};
use tonic::{Response, Status};

use super::{
    ControlService, at_version,
    errors::ControlError,
    filters::{any_or_empty, bounded, common_filter, labels_match, own_labels},
    validate, wanted,
};

pub(super) use remove::{purge_blacklist, remove};

/// Returns the node with the requested ID, with its raft status if it is a manager.
pub(super) async fn get(
    control: &ControlService,
    request: GetNodeRequest,
) -> Result<GetNodeResponse, ControlError> {
    let view = control.read().await?;
    let node = Node::clone(wanted(&view, &request.node_id)?);
    let node = with_status(node, &members(&*control.shared.group));
    Ok(GetNodeResponse { node: Some(node) })
}

/// Lists the nodes that match the filters. `labels` are the engine's, and `node_labels` the
/// operator's. The role filter uses the node's current role, not the desired one.
pub(super) async fn list(
    control: &ControlService,
    request: ListNodesRequest,
) -> Result<Response<ListNodesResponse>, Status> {
    let visits = control.visits::<Node>(common_filter!(request.filters)?.by());
    let group = control.shared.group.clone();
    let found = move |tables: &Tables| {
        let filter = common_filter!(request.filters)?;
        let node_filters = request.filters.clone().unwrap_or_default();
        bounded(node_filters.node_labels.len(), "node labels")?;
        bounded(node_filters.memberships.len(), "memberships")?;
        bounded(node_filters.roles.len(), "roles")?;
        let nodes = filter.list::<Node>(tables, engine_labels, |node| {
            let membership = node.spec.as_ref().map_or(0, |spec| spec.membership);
            any_or_empty(&node_filters.roles, &node.role)
                && any_or_empty(&node_filters.memberships, &membership)
                && labels_match(&node_filters.node_labels, own_labels(node))
        });
        let members = members(&*group);
        Ok(nodes.into_iter().map(|node| with_status(node, &members)).collect())
    };
    let nodes = control.query(visits, found).await?;
    Ok(nodes.map(|nodes| ListNodesResponse { nodes }))
}

/// Replaces a node's spec. A demotion is refused when it would take the cluster's last manager or
/// its quorum; the role itself follows later.
pub(super) async fn update(
    control: &ControlService,
    request: UpdateNodeRequest,
) -> Result<UpdateNodeResponse, ControlError> {
    let spec = validate::node_spec(&request.spec)?;

    // Before a demotion, refresh the disk checks, so that the quorum check counts no member whose
    // disk hangs.
    let group = &control.shared.group;
    let is_member = group.members().iter().any(|member| member.node_id == request.node_id);
    if is_member && spec.desired_role() == NodeRole::Worker {
        group.check_disks().await;
    }

    let node = control
        .write(|tx| {
            let mut node: Node = at_version(tx, &request.node_id, request.node_version)?;
            match (desired_role(&node), spec.desired_role()) {
                (NodeRole::Manager, NodeRole::Worker) => {
                    demotable(tx, &*control.shared.group, &node.id)?
                }
                (NodeRole::Worker, NodeRole::Manager) => {
                    promotable(tx, &*control.shared.group, &node)?
                }
                _ => {}
            }

            let mut spec = spec.clone();
            pairing::keep_pair_labels(&mut spec, &node);
            if node.spec.as_ref().is_some_and(|old| old.availability != spec.availability) {
                override_drain(tx, &node, &mut spec)?;
            }
            node.spec = Some(spec);
            Ok(tx.update(node)?)
        })
        .await?;

    let node = with_status(Node::clone(&node), &members(&*control.shared.group));
    Ok(UpdateNodeResponse { node: Some(node) })
}

/// Lets a new availability replace what Skep was about to do with the node: the end of a running
/// drain, and the return from a reboot.
fn override_drain(tx: &mut Tx, node: &Node, spec: &mut NodeSpec) -> Result<(), ControlError> {
    // If the label stayed, a later pause would resume the drain.
    if Drain::of(node).is_some()
        && let Some(annotations) = &mut spec.annotations
    {
        annotations.labels.remove(DRAIN_LABEL);
    }
    // An unreadable stop restores nothing, so it must not block the operator.
    if let Some(stop) = reboots::open_stop(tx, &node.id).unreadable_as_absent() {
        reboots::keep_availability(tx, stop, spec.availability())?;
    }
    Ok(())
}

fn engine_labels(node: &Node) -> Option<&BTreeMap<String, String>> {
    node.description.as_ref()?.engine.as_ref().map(|engine| &engine.labels)
}

fn promotable(tables: &Tables, group: &dyn RaftGroup, node: &Node) -> Result<(), ControlError> {
    if skep_objects::node::is_simulated(node) {
        return Err(ControlError::Precondition(
            "a simulated worker cannot become a manager; run 'skepd dev add' for a new one".into(),
        ));
    }
    if tables.count::<Volume>() > 0 {
        check_manager(node)?;
    }
    let Some(daemon) = pairing::label(node, pairing::DAEMON_LABEL) else { return Ok(()) };
    let daemon = group.members().into_iter().find(|member| member.node_id == daemon);
    if let Some(conflict) = daemon.and_then(|daemon| pairing::port_conflict(node, &daemon.addr)) {
        return Err(ControlError::Precondition(conflict));
    }
    Ok(())
}

/// A node that is no member of the raft group takes nothing away from it: its promotion is taken
/// back before it took effect, or it is out already.
fn demotable(tx: &Tx, group: &dyn RaftGroup, id: &str) -> Result<(), ControlError> {
    let members = group.members();
    let Some(member) = members.iter().find(|member| member.node_id == id) else { return Ok(()) };

    let votes = |node: &str| members.iter().any(|member| member.node_id == node && !member.learner);
    let mut managers = tx.find::<Node>(By::Role(NodeRole::Manager));
    if !managers.any(|other| other.id != id && votes(&other.id)) {
        return Err(ControlError::Precondition(
            "attempting to demote the last manager of the swarm".into(),
        ));
    }

    let stays = |node: &str| {
        tx.get_text::<Node>(node).is_some_and(|node| desired_role(node) == NodeRole::Manager)
    };
    if member.reachable
        && let Some(image) = skep_records::swarm_images::only_on(tx, id, stays)?
    {
        return Err(ControlError::Precondition(format!(
            "only this manager has the image {}; try again when 'skep image ls' shows another copy",
            skep_objects::images::swarm_images::shown(&image)
        )));
    }

    group.check_removal(member.raft_id).map_err(|error| match error {
        RaftGroupError::QuorumLoss { reachable, remaining, needed } => {
            ControlError::Precondition(format!(
                "can't remove member from the raft: this would result in a loss of quorum ({reachable} of the \
                 {remaining} remaining managers can be reached, {needed} are needed)"
            ))
        }
        error => error.into(),
    })
}

/// Returns the voting members of the raft group by node ID. A node has no manager status before it
/// votes, because clients count on those that have one.
fn members(group: &dyn RaftGroup) -> HashMap<String, MemberState> {
    let members = group.members().into_iter().filter(|member| !member.learner);
    members.map(|member| (member.node_id.clone(), member)).collect()
}

/// Adds the node's current status in the raft group, which the store does not hold.
fn with_status(mut node: Node, members: &HashMap<String, MemberState>) -> Node {
    node.manager_status = members.get(&node.id).map(|member| ManagerStatus {
        raft_id: member.raft_id,
        addr: member.addr.clone(),
        leader: member.leader,
        reachability: if member.reachable {
            Reachability::Reachable.into()
        } else {
            Reachability::Unreachable.into()
        },
    });
    node
}
