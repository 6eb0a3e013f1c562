//! Chooses the volumes that move together, and their target.

use std::{cmp::Reverse, collections::BTreeSet};

use skep_objects::{names, node::machines};
use skep_placement::pins;
use skep_proto::{
    skep::{MoveVolumesRequest, VolumeOperation, VolumeOperations, volume_operation::Kind},
    swarmkit::Node,
};
use skep_records::volumes::hostname;
use skep_scheduler::placement::node_accepts_tasks;
use skep_store::Tables;

use super::{
    checks::{needs, with_companions},
    new,
};
use crate::{
    Volumes,
    error::{Result, refuse},
    nodes::check_reachable,
    users::{self, requested_node},
};

/// The nodes that are tried as the target of one move.
const TARGETS_MAX: usize = 10;

impl Volumes {
    /// Starts moves, if all of them pass their checks.
    pub async fn start_moves(&self, request: &MoveVolumesRequest) -> Result<VolumeOperations> {
        let (groups, mut planned) = (groups(&self.store.view(), request)?, Vec::new());
        for group in groups {
            let operation = VolumeOperation {
                may_replace: request.replace,
                may_leave_data: request.leave_data_behind,
                max_downtime: request.max_downtime,
                ..group
            };
            let targets = self.targets(request, &operation, &planned);
            planned.push(self.first_suitable(operation, targets).await?);
        }
        self.submit(planned, request.dry_run).await
    }

    async fn first_suitable(
        &self,
        mut operation: VolumeOperation,
        targets: Vec<String>,
    ) -> Result<VolumeOperation> {
        let mut reasons = BTreeSet::new();
        for target in targets {
            hostname(&self.store.view(), &target).clone_into(&mut operation.to_hostname);
            operation.to_node_id = target;
            if operation.to_node_id == operation.node_id {
                return refuse(format!("it is on {} already", operation.hostname));
            }
            match self.check(&mut operation).await {
                Ok(()) => return Ok(operation),
                Err(error) => reasons.insert(error.to_string()),
            };
        }
        if reasons.is_empty() {
            return refuse(format!(
                "no other node is active and allowed for {}",
                operation.volumes.join(", ")
            ));
        }
        refuse(Vec::from_iter(reasons).join(". Also: "))
    }

    /// Returns the candidate targets of a move: the requested node, or else the best nodes.
    /// Reachable nodes that meet the constraints come first, ordered by free space.
    pub fn targets(
        &self,
        request: &MoveVolumesRequest,
        operation: &VolumeOperation,
        planned: &[VolumeOperation],
    ) -> Vec<String> {
        if !request.to_node_id.is_empty() {
            return vec![request.to_node_id.clone()];
        }

        let (view, samples) = (self.store.view(), self.reports.samples());
        let users = users::of_volumes(&view, &operation.volumes, &operation.node_id);
        let specs = users.iter().filter_map(|user| user.service.spec.as_ref()?.task.as_deref());
        let constraints =
            Vec::from_iter(specs.map(skep_objects::node::constraint::Constraints::of));
        let incoming = |node: &Node| {
            Vec::from_iter(planned.iter().filter(|other| other.to_node_id == node.id))
        };

        // Exclude the source nodes, and nodes that already receive a volume of the same name.
        let mut nodes: Vec<&Node> =
            machines(&view).filter(|node| node_accepts_tasks(node)).collect();
        nodes.retain(|node| {
            node.id != operation.node_id
                && !request.from_node_ids.contains(&node.id)
                && !incoming(node)
                    .iter()
                    .flat_map(|other| &other.volumes)
                    .any(|name| operation.concerns(name))
        });

        // Data that is planned to arrive on a node counts against its free space.
        nodes.sort_by_cached_key(|node| {
            let disk = samples.of_node(node).and_then(|report| report.disk.as_ref());
            let sizes = incoming(node).into_iter().map(|other| other.size_bytes);
            let free = sizes.fold(disk.map_or(0, |disk| disk.free_bytes), u64::saturating_sub);
            let is_suitable = check_reachable(&samples, node).is_ok()
                && constraints.iter().all(|constraint| constraint.matches(node));
            (!is_suitable, Reverse(free), names::hostname(node))
        });
        nodes.iter().take(TARGETS_MAX).map(|node| node.id.clone()).collect()
    }
}

/// Splits a request into move operations, whose targets are not yet chosen.
fn groups(tables: &Tables, request: &MoveVolumesRequest) -> Result<Vec<VolumeOperation>> {
    let MoveVolumesRequest { names, from_node_ids, .. } = request;
    if names.is_empty() {
        let nodes = BTreeSet::from_iter(from_node_ids);
        return Ok(nodes
            .into_iter()
            .map(|id| of_node(tables, id))
            .collect::<Result<Vec<_>>>()?
            .concat());
    }
    let given = from_node_ids.first().map_or("", String::as_str);
    let mut nodes: BTreeSet<String> =
        names.iter().map(|name| requested_node(tables, name, given)).collect::<Result<_>>()?;
    let Some(node_id) = nodes.pop_first().filter(|_| nodes.is_empty()) else {
        return refuse("these volumes are on different nodes; move them one by one");
    };
    let mut names = BTreeSet::from_iter(names.iter().cloned());
    // A data group moves only as a whole, so one of its volumes stands for all.
    for user in users::with_groups(tables, &request.names, &node_id) {
        let mounted = user.volumes.iter().filter(|_| user.group().is_some());
        let needed = mounted.filter(|volume| needs(tables, &user, &volume.name, &node_id));
        names.extend(needed.map(|volume| volume.name.clone()));
    }
    Ok(vec![new(tables, Kind::Move, names.into_iter().collect(), &node_id)])
}

/// Returns the moves for all volumes that are pinned on a node or that its tasks need.
fn of_node(tables: &Tables, node_id: &str) -> Result<Vec<VolumeOperation>> {
    let mut names = BTreeSet::new();
    for pin in pins::all(tables) {
        names.extend(Some(pin?).filter(|pin| pin.node_id == node_id).map(|pin| pin.name));
    }
    for user in users::all(tables).iter().filter(|user| user.is_active() && user.may_be_on(node_id))
    {
        let mounted = user.volumes.iter().map(|volume| volume.name.clone());
        names.extend(mounted.filter(|name| needs(tables, user, name, node_id)));
    }
    let mut groups = Vec::new();
    while let Some(name) = names.pop_first() {
        let group = with_companions(tables, &[name], node_id);
        names.retain(|name| !group.contains(name));
        groups.push(new(tables, Kind::Move, group, node_id));
    }
    Ok(groups)
}
