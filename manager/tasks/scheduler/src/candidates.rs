//! The nodes among which the leader chooses when it must ask them first.

use std::{sync::Arc, time::UNIX_EPOCH};

use skep_proto::{
    ids::Id,
    swarmkit::{Node, ServiceSpec, Task},
};
use skep_store::Tables;

use crate::{SchedulerState, filter::Filter, placement::can_run_tasks, requirements::Requirements};

/// A node whose constraints and platform suit some tasks. It may be down, drained or full.
#[derive(Clone, Debug)]
pub struct Candidate {
    /// The node.
    pub node: Arc<Node>,
    /// Whether it can take any one of the tasks now.
    pub fits: bool,
    /// The number of tasks of these services that the node has.
    pub tasks: u32,
}

/// Returns the candidate nodes for a task. This reads every stored task.
pub fn for_task(tables: &Tables, task: &Task) -> Vec<Candidate> {
    find(tables, task.service_id.parse().ok(), &[Requirements::of(task)])
}

/// Returns the candidate nodes for new services that must run on the same node. This reads every
/// stored task.
pub fn for_services(tables: &Tables, specs: &[ServiceSpec]) -> Vec<Candidate> {
    find(tables, None, &Vec::from_iter(specs.iter().map(Requirements::of_service)))
}

fn find(tables: &Tables, service: Option<Id>, all: &[Requirements]) -> Vec<Candidate> {
    let state = SchedulerState::load(tables, UNIX_EPOCH);
    let candidates = state.nodes().iter().filter_map(|(index, info)| {
        let tasks = state.of_service(service, index);
        let passes = |filter: Filter| {
            all.iter().all(|required| filter.passes(required, info, tasks, &state.nodes.volumes))
        };
        let is_allowed = passes(Filter::Constraints) && passes(Filter::Platform);
        (is_allowed && can_run_tasks(info.object())).then(|| Candidate {
            node: info.object().clone(),
            fits: Filter::ALL.into_iter().all(passes),
            tasks,
        })
    });
    candidates.collect()
}
