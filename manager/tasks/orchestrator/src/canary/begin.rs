//! Whether a new spec starts a canary update, continues one, or ends one, and which spec is stable.

use std::time::Duration;

use skep_objects::{service::update_phase::UpdatePhase, settings::ServiceSettings, task::state};
use skep_proto::{
    prost_types::Timestamp,
    skep::Canary,
    swarmkit::{Service, ServiceSpec, Task, TaskState, UpdateStatus, update_status::UpdateState},
};
use skep_records::ReadError;
use skep_store::{By, Tables};

use super::CanaryUpdate;
use crate::{
    dirty::{has_same_containers, is_dirty},
    restart::node_of,
    slot::replicas,
    unix_micros::UnixMicros,
    update::report::IN_PROGRESS,
};

/// How long an update must have run to count as stuck when it is replaced. One that is replaced
/// sooner counts as a step of its own, as in a script.
const STUCK_AFTER: Duration = Duration::from_secs(5);

/// Why a new spec is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BeginError {
    /// Engines have one load balancer for all tasks of a service.
    #[error(
        "canaries share the ports and the endpoint mode of the other tasks; change these in an \
         update of their own, while no canary runs"
    )]
    PortsChange,
    /// The record of the canary update in progress cannot be read.
    #[error(transparent)]
    Unreadable(#[from] ReadError),
}

/// Begins a canary update, if `new` needs one. `new` is the service `old` with its next spec. It
/// gets the stable spec as its previous spec and, if there are canaries, its update status.
/// `version` is the store's version.
pub fn begin(
    tables: &Tables,
    old: &Service,
    new: &mut Service,
    version: u64,
    now: Timestamp,
) -> Result<Option<Canary>, BeginError> {
    keep_stable_spec(tables, old, new, now);
    let (Some(old_spec), Some(spec), Some(stable)) = (&old.spec, &new.spec, &new.previous_spec)
    else {
        return Ok(None);
    };
    let Ok(Some(policy)) = ServiceSettings::of(spec).canary_policy() else { return Ok(None) };
    let running = skep_records::canary::get(tables, old)?;
    if running.is_none() && has_same_containers(&old_spec.task, &spec.task) {
        return Ok(None);
    }
    let has_no_tasks =
        running.is_none() && [old, &*new].iter().any(|service| replicas(service) == Some(0));
    if has_same_containers(&stable.task, &spec.task) || has_no_tasks {
        return Ok(None);
    }
    if stable.endpoint.clone().unwrap_or_default() != spec.endpoint.clone().unwrap_or_default() {
        return Err(BeginError::PortsChange);
    }

    let continued = running.filter(|_| has_same_containers(&old_spec.task, &spec.task));
    // After a failure, the same spec is a new attempt.
    let since_version =
        continued.as_ref().filter(|_| skep_proto::canary::step_message(old).is_some());
    let record = Canary {
        service_id: new.id.clone(),
        spec_version: new.spec_version.unwrap_or_default().index,
        step: continued.as_ref().map_or(0, |canary| canary.step),
        since_version: since_version.map_or(version, |canary| canary.since_version),
        is_holding: false,
        is_ready: false,
    };
    let update = CanaryUpdate { record, policy };
    // An abort does not undo scaling.
    new.previous_spec = Some(ServiceSpec { mode: spec.mode, ..stable.clone() });
    new.update_status = Some(UpdateStatus {
        state: UpdateState::Updating.into(),
        message: update.message("starting"),
        started_at: Some(now),
        completed_at: None,
    });
    Ok(Some(update.record))
}

/// Keeps the way back of an update that has not succeeded: one with canaries, one that has failed
/// or is stuck, and one that `new` only continues. A rollback would otherwise lead to the bad
/// revision.
fn keep_stable_spec(tables: &Tables, old: &Service, new: &mut Service, now: Timestamp) {
    let (Some(stable), Some(old_spec), Some(spec)) = (&old.previous_spec, &old.spec, &new.spec)
    else {
        return;
    };
    let is_unproven = match UpdatePhase::of(old) {
        _ if skep_records::canary::is_in_progress(tables, old) => true,
        UpdatePhase::Failed => true,
        UpdatePhase::Updating => {
            has_same_containers(&old_spec.task, &spec.task) || is_stuck(tables, old, now)
        }
        _ => false,
    };
    if is_unproven {
        // Scaling is not undone, unless it was a part of the update.
        let mode = if spec.mode == old_spec.mode { stable.mode } else { spec.mode };
        new.previous_spec = Some(ServiceSpec { mode, ..stable.clone() });
        new.previous_spec_version = old.previous_spec_version;
        // The update continues, even if it has reached every slot.
        new.update_status = has_same_containers(&old_spec.task, &spec.task).then(|| UpdateStatus {
            state: UpdateState::Updating.into(),
            message: IN_PROGRESS.to_owned(),
            started_at: Some(now),
            completed_at: None,
        });
    }
}

/// Whether the update has brought no task to run, although earlier tasks have run.
fn is_stuck(tables: &Tables, service: &Service, now: Timestamp) -> bool {
    let started = service.update_status.as_ref().and_then(|status| status.started_at);
    let tasks = service.id.parse().into_iter().flat_map(|id| tables.find::<Task>(By::Service(id)));
    let (earlier, own): (Vec<_>, Vec<_>) =
        tasks.partition(|task| is_dirty(service, task, node_of(task, tables)));
    !UnixMicros::from(started.unwrap_or_default()).is_recent(STUCK_AFTER, now.into())
        && own.iter().all(|task| state(task) != TaskState::Running as i32)
        && earlier
            .iter()
            .any(|task| state(task) >= TaskState::Running as i32 && !task.node_id.is_empty())
}
