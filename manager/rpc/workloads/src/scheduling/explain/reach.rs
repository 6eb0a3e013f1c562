//! How many nodes a global service runs on. If its constraints exclude all nodes, it has no task
//! that could be explained.

use rand::{SeedableRng as _, rngs::StdRng};
use skep_objects::task::task_source::TaskSource;
use skep_orchestrator::{
    is_eligible,
    task::{Slot, new_task},
};
use skep_proto::{
    prost_types::Timestamp,
    swarmkit::{Service, service_spec::Mode},
};
use skep_scheduler::{GroupKey, GroupSpec, SchedulerState, excluded_by_constraints};

/// Explains why a global service or job does not run on some nodes. Returns `None` if it runs on
/// all nodes, or is not global.
pub fn reach(state: &SchedulerState, service: &Service) -> Option<String> {
    let mode = service.spec.as_ref()?.mode.as_ref()?;
    if !matches!(mode, Mode::Global(_) | Mode::GlobalJob(_)) {
        return None;
    }
    // Any task of it asks for the same.
    let mut rng = StdRng::seed_from_u64(0);
    let task = new_task(
        None,
        TaskSource::current(service),
        Slot::Number(0),
        Timestamp::default(),
        &mut rng,
    );
    let spec = GroupSpec::of(&task, GroupKey::of(&task, task.id.parse().ok()?));
    if let Some(excluded) = excluded_by_constraints(state, &spec) {
        return Some(excluded);
    }
    let takes = state.nodes().iter().any(|(_, node)| is_eligible(service, node.object()));
    (!takes).then(|| "no node is available: all are down, paused or drained".to_owned())
}
