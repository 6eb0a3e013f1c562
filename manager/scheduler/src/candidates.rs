//! The nodes among which the leader chooses when it must ask them first.

use std::{sync::Arc, time::UNIX_EPOCH};

use skep_proto::swarmkit::{Node, Task};
use skep_store::Tables;

use crate::{GroupKey, GroupSpec, SchedulerState, filter::Filter, placement::can_run_tasks};

/// A node whose constraints and platform suit some tasks. It may be down, drained or full.
#[derive(Clone, Debug)]
pub struct Candidate {
    /// The node.
    pub node: Arc<Node>,
    /// Whether it can take any one of the tasks now.
    pub fits: bool,
    /// How many tasks of their services it has.
    pub tasks: u32,
}

/// The candidates for tasks that must run on one node. It reads every stored task.
pub fn for_tasks(tables: &Tables, tasks: &[Task]) -> Vec<Candidate> {
    let state = SchedulerState::load(tables, UNIX_EPOCH);
    let spec = |task: &Task| Some(GroupSpec::of(task, GroupKey::of(task, task.id.parse().ok()?)));
    let specs = Vec::from_iter(tasks.iter().filter_map(spec));
    let candidates = state.nodes().iter().filter_map(|(index, info)| {
        let count = |spec: &GroupSpec| state.of_service(spec.service, index);
        let passes = |filter: Filter| {
            let volumes = &state.nodes.volumes;
            specs.iter().all(|spec| filter.passes(&spec.requirements, info, count(spec), volumes))
        };
        let is_allowed = passes(Filter::Constraints) && passes(Filter::Platform);
        (is_allowed && can_run_tasks(info.object())).then(|| Candidate {
            node: info.object().clone(),
            fits: Filter::ALL.into_iter().all(passes),
            tasks: specs.iter().map(count).sum(),
        })
    });
    candidates.collect()
}
