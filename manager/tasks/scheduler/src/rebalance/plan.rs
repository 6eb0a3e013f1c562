//! The cluster as a network of flows, and the moves that the best flow means.

use std::{collections::BTreeMap, iter::repeat_n, ops::Range, sync::Arc};

use super::{
    MovableService, PlannedMove,
    network::{self, Network},
    rooms::{RoomNeeded, Rooms},
};
use crate::{
    NodeIndex, SchedulerState,
    filter::static_failure,
    placement::label,
    requirements::{PREFERENCES_MAX, Requirements},
};

/// Parts of the cost that are not preferences.
const PARTS_MIN: usize = 3;

/// Plans the moves of these services, by service and slot.
pub fn spread(state: SchedulerState, services: Vec<MovableService>) -> Vec<PlannedMove> {
    let requirements: Vec<Arc<Requirements>> =
        services.iter().map(|service| Arc::new(Requirements::of(&service.sample))).collect();
    // Few services have preferences, and long costs take more time.
    match requirements.iter().map(|requirements| requirements.preferences.len()).max() {
        None => Vec::new(),
        Some(0) => planned::<PARTS_MIN>(state, services, &requirements),
        Some(1..=2) => planned::<{ PARTS_MIN + 2 }>(state, services, &requirements),
        Some(_) => planned::<{ PARTS_MIN + PREFERENCES_MAX }>(state, services, &requirements),
    }
}

fn planned<const PARTS: usize>(
    state: SchedulerState,
    services: Vec<MovableService>,
    requirements: &[Arc<Requirements>],
) -> Vec<PlannedMove> {
    let ids: BTreeMap<NodeIndex, _> =
        state.nodes().iter().map(|(index, node)| (index, node.id())).collect();
    let mut builder = Builder::<PARTS>::new(&state);
    let arcs: Vec<Range<usize>> = services
        .iter()
        .zip(requirements)
        .map(|(service, requirements)| builder.add_service(service, requirements))
        .collect();
    let Builder { arcs: all, vertices, to_sink, .. } = builder;
    let mut network = Network::new(Rooms::new(state), all, vertices);
    // Most moves concern one service, and are found much faster in its own part.
    for of_service in &arcs {
        network.improve::<PARTS>(to_sink.clone(), of_service.clone());
    }
    network.improve::<PARTS>(to_sink.clone(), to_sink.end..network.arcs.len());

    let mut moves = Vec::new();
    for (service, of_service) in services.iter().zip(arcs) {
        let of_nodes =
            || network.arcs[of_service.clone()].iter().filter_map(|arc| Some((arc, arc.home?)));
        let node = |arc: &network::Arc| NodeIndex::try_from(arc.head).unwrap_or(NodeIndex::MAX);
        let count = |n: i64| usize::try_from(n).unwrap_or(0);
        let mut goals =
            of_nodes().flat_map(|(arc, home)| repeat_n(node(arc), count(arc.flow - home)));
        for (arc, home) in of_nodes() {
            let here = service.tasks.get(&node(arc)).map_or(&[][..], Vec::as_slice);
            // The highest slots move.
            for (slot, task) in here.iter().rev().take(count(home - arc.flow)) {
                let (Some(from), Some(to)) =
                    (ids.get(&node(arc)), goals.next().and_then(|goal| ids.get(&goal)))
                else {
                    continue;
                };
                let (from, to) = (*from, *to);
                moves.push(PlannedMove { service: service.id, slot: *slot, task: *task, from, to });
            }
        }
    }
    moves.sort_unstable();
    moves
}

/// Builds the network. The first vertices are the nodes, by their index, and then the sink.
struct Builder<'a, const PARTS: usize> {
    state: &'a SchedulerState,
    arcs: Vec<network::Arc>,
    vertices: usize,
    /// The arcs from the nodes to the sink.
    to_sink: Range<usize>,
}

impl<'a, const PARTS: usize> Builder<'a, PARTS> {
    fn new(state: &'a SchedulerState) -> Builder<'a, PARTS> {
        let sink = state.nodes().slots();
        let to_sink = |(index, node): (NodeIndex, &crate::nodes::NodeInfo)| {
            arc(index as usize, sink, node.active(), PARTS - 2)
        };
        let arcs: Vec<network::Arc> = state.nodes().iter().map(to_sink).collect();
        let to_sink = 0..arcs.len();
        Builder { state, arcs, vertices: sink + 1, to_sink }
    }

    /// Adds the arcs of a service and returns where they are.
    fn add_service(
        &mut self,
        service: &MovableService,
        requirements: &Arc<Requirements>,
    ) -> Range<usize> {
        let first = self.arcs.len();
        let service_vertex = self.add_vertex();
        // The arc to each branch, by the values of the preferences.
        let mut branches: BTreeMap<Vec<&str>, usize> = BTreeMap::new();
        let state = self.state;
        for (index, node) in state.nodes().iter() {
            let here = state.of_service(Some(service.id.into()), index);
            let mut at = service_vertex;
            let mut path = Vec::with_capacity(requirements.preferences.len());
            for (part, key) in requirements.preferences.iter().enumerate() {
                path.push(label(node.object(), key).unwrap_or_default());
                let into = match branches.get(&path) {
                    Some(into) => *into,
                    None => {
                        let branch = self.add_vertex();
                        self.arcs.push(arc(at, branch, 0, part));
                        branches.insert(path.clone(), self.arcs.len() - 1);
                        self.arcs.len() - 1
                    }
                };
                self.arcs[into].flow += i64::from(here);
                at = self.arcs[into].head;
            }
            if !node.accepts() {
                continue;
            }
            let movable = service.tasks.get(&index).map_or(0, Vec::len);
            let home = i64::from(here);
            let suitable = static_failure(requirements, node, &state.nodes.volumes).is_none()
                && requirements.cluster_volumes.is_empty();
            let max = match (suitable, requirements.max_replicas) {
                (false, _) => home,
                (true, 0) => i64::MAX,
                (true, max) => i64::try_from(max).unwrap_or(i64::MAX).max(home),
            };
            let min = home - i64::try_from(movable).unwrap_or(home).min(home);
            if min < max {
                self.arcs.push(network::Arc {
                    min,
                    max,
                    home: Some(home),
                    room: RoomNeeded::of(&service.sample, requirements, index),
                    ..arc(at, index as usize, here, PARTS - 3)
                });
            }
        }
        first..self.arcs.len()
    }

    fn add_vertex(&mut self) -> usize {
        self.vertices += 1;
        self.vertices - 1
    }
}

fn arc(tail: usize, head: usize, tasks: u32, part: usize) -> network::Arc {
    let flow = i64::from(tasks);
    network::Arc { tail, head, flow, min: 0, max: i64::MAX, part, home: None, room: None }
}
