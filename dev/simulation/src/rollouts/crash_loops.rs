//! The service goes into a crash loop, and gets its correction at a random moment.

use std::time::Duration;

use rand::{RngExt as _, rngs::StdRng};
use skep_proto::swarmkit::{
    Task, TaskState, restart_policy::RestartCondition, update_config::FailureAction,
};
use skep_store::Tables;

use super::{
    COMMANDS, SETTLE_TIMEOUT,
    commands::deployment,
    observed::Observed,
    service::{Features, Revision},
};
use crate::{
    Simulation, Violation,
    invariants::change::{describe_task, state},
    operator::calls::{Call, Request},
    plan::pick,
};

/// Long enough for several crashes in each slot.
const CRASH_LOOP_TIME_MAX: Duration = Duration::from_secs(12);

impl Simulation {
    /// `corrected`: the correction runs in every slot, without another command.
    pub(super) fn correct_crash_loop(
        &mut self,
        features: &Features,
        rng: &mut StdRng,
    ) -> Result<(), Violation> {
        self.start_crash_loop(features, rng)?;
        self.run_for(rng.random_range(Duration::ZERO..CRASH_LOOP_TIME_MAX))?;
        let deadline = self.world.now() + SETTLE_TIMEOUT;
        // The status of the update can change between reading the service and writing it.
        while let Err(status) = self.send(correction(features, &Observed::of(&self.world), rng))? {
            if !status.message().contains("out of sequence") {
                return Err(violation!("corrected: the correction is refused: {status}"));
            }
        }
        let mut now = Observed::of(&self.world);
        while !now.is_healthy() {
            if self.world.now() >= deadline {
                return Err(violation!("corrected: after a crash loop, {now}"));
            }
            self.step()?;
            let before = std::mem::replace(&mut now, Observed::of(&self.world));
            check_preparations(&before.tables, &now.tables)?;
        }
        self.settle().map(drop)
    }

    fn start_crash_loop(&mut self, features: &Features, rng: &mut StdRng) -> Result<(), Violation> {
        // With the short monitor time, the crashing spec becomes the last good one.
        let monitor = Duration::from_millis(pick(rng, &[100, 2000]));
        let call = Call::update_service("crash loop", &Observed::of(&self.world).service, |spec| {
            features.revision(spec, Revision::Crashing, COMMANDS + 1);
            let update = spec.update.get_or_insert_default();
            update.set_failure_action(FailureAction::Continue);
            update.monitor = monitor.try_into().ok();
            let restart = spec.task.get_or_insert_default().restart.get_or_insert_default();
            restart.set_condition(RestartCondition::Any);
            restart.max_attempts = 0;
        });
        self.send(call)?.map(drop).map_err(|status| violation!("setup: {status}"))
    }
}

fn correction(features: &Features, now: &Observed, rng: &mut StdRng) -> Call {
    let mut spec = now.service.spec.clone().unwrap_or_default();
    features.revision(&mut spec, pick(rng, &[Revision::Fast, Revision::Slow]), COMMANDS + 2);
    spec.update.get_or_insert_default().failure_action = features.update.failure_action;
    if rng.random() {
        Call::new("deploy the correction", Request::Deploy(Box::new(deployment(spec))))
    } else {
        Call::update_service("correction", &now.service, |old| *old = spec)
    }
}

/// `prepared`: a task that is to run does not change while its node prepares it. A real engine may
/// reject it then, and the correction would fail.
fn check_preparations(before: &Tables, now: &Tables) -> Result<(), Violation> {
    for new in now.all::<Task>().filter(|task| task.desired_state() <= TaskState::Running) {
        if let Some(old) = before.get_text::<Task>(&new.id)
            && state(old) >= TaskState::Assigned
            && state(new) < TaskState::Ready
            && (old.desired_state, &old.annotations) != (new.desired_state, &new.annotations)
        {
            return Err(violation!("prepared: {} has changed", describe_task(now, new)));
        }
    }
    Ok(())
}
