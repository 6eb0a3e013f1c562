//! A service in a crash loop gets its correction at each moment of the loop.
//!
//! The old task used to end while the new one was being prepared, and the orchestrator then changed
//! the new one. Its engine rejected it, the update paused, and the crash loop continued.

use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

use rand::{SeedableRng as _, rngs::StdRng};
use skep_control::control::service::insert;
use skep_objects::{
    service::update_phase::UpdatePhase,
    task::{
        containers::is_running,
        is_wanted, state,
        task_end::{elapsed, has_crashed, status_time},
    },
};
use skep_proto::swarmkit::{
    Service, Task, TaskState, restart_policy::RestartCondition, update_config::UpdateOrder,
};
use skep_test_swarm::{Workers, image, next_state};
use tokio::time::sleep;

use crate::testing::{CRASHES, Wanted, World, service, shop};

const STEP: Duration = Duration::from_millis(200);
const RESTART_DELAY: Duration = Duration::from_secs(1);

/// Engines that reject a task if it changes while they prepare it.
struct Engines {
    /// The least time between two reports about a task.
    report_delay: Duration,
    /// Each task as it was when its preparation began.
    received: BTreeMap<String, Task>,
}

impl Workers for Engines {
    fn step(&mut self, task: &Task, now: SystemTime) -> Option<(TaskState, String)> {
        let mut delay = self.report_delay;
        if is_wanted(task) && state(task) < TaskState::Ready as i32 {
            if self.received.entry(task.id.clone()).or_insert_with(|| task.clone()) != task {
                return Some((TaskState::Rejected, "context canceled".into()));
            }
            delay += 2 * STEP;
        }
        if elapsed(status_time(task), now) < delay {
            return None;
        }
        let next = next_state(task, image(task))?;
        Some((next, if next == TaskState::Failed { "exit 3".into() } else { String::new() }))
    }
}

#[derive(Clone, Copy, Debug)]
enum Correction {
    Update,
    Deployment,
}

#[derive(Clone, Copy, Debug)]
struct Case {
    correction: Correction,
    order: UpdateOrder,
    monitor: Duration,
    report_delay: Duration,
    /// The time from the first crash to the correction.
    moment: Duration,
}

impl Case {
    fn app(self, image: &str) -> Wanted {
        service("app", image).with(|spec| {
            let update = spec.update.get_or_insert_default();
            update.set_order(self.order);
            update.monitor = self.monitor.try_into().ok();
            let restart = spec.task.get_or_insert_default().restart.get_or_insert_default();
            restart.set_condition(RestartCondition::Any);
            restart.delay = RESTART_DELAY.try_into().ok();
        })
    }

    async fn check(self) {
        let mut world = World::without_controller().await;
        let engines = Engines { report_delay: self.report_delay, received: BTreeMap::new() };
        world.begin_leadership(Box::new(engines), StdRng::seed_from_u64(1));
        world.start_controller();
        match self.correction {
            Correction::Update => drop(world.submit(&shop([self.app(CRASHES)])).await),
            // Behind another deployment, it would always start at the same moment.
            Correction::Deployment => {
                let spec = self.app(CRASHES).0.spec.unwrap();
                world.store.update(|tx| insert(tx, "app".into(), &spec)).await.unwrap();
            }
        }
        self.until(|| world.store.view().all::<Task>().any(|task| has_crashed(task))).await;
        sleep(self.moment).await;

        match self.correction {
            Correction::Update => {
                world.update("app", |spec| spec.task = self.app("v2").0.spec.unwrap().task).await;
            }
            Correction::Deployment => drop(world.submit(&shop([self.app("v2")])).await),
        }
        let phase = || UpdatePhase::of(&world.named::<Service>("app").unwrap());
        self.until(|| phase().has_ended() || phase().has_failed()).await;
        let view = world.store.view();
        let wanted = view.all::<Task>().filter(|task| is_wanted(task));
        let wanted: Vec<_> = wanted.map(|task| (image(task), is_running(task))).collect();
        assert_eq!((phase(), wanted), (UpdatePhase::Completed, vec![("v2", true)]), "{self:?}");
    }

    async fn until(self, condition: impl Fn() -> bool) {
        for _ in 0..300 {
            if condition() {
                return;
            }
            sleep(STEP).await;
        }
        panic!("timed out: {self:?}");
    }
}

async fn sweep(correction: Correction, order: UpdateOrder) {
    // With the short monitor time, the crashing spec counts as the slot's last good one.
    for monitor in [Duration::from_millis(100), Duration::from_millis(500)] {
        for report_delay in [STEP, 2 * STEP] {
            let period = RESTART_DELAY + 2 * report_delay;
            for moment in (0..).map(|steps| steps * STEP).take_while(|moment| *moment < period) {
                Case { correction, order, monitor, report_delay, moment }.check().await;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_stop_first_update_ends_a_crash_loop() {
    sweep(Correction::Update, UpdateOrder::StopFirst).await;
}

#[tokio::test(start_paused = true)]
async fn a_start_first_update_ends_a_crash_loop() {
    sweep(Correction::Update, UpdateOrder::StartFirst).await;
}

#[tokio::test(start_paused = true)]
async fn a_stop_first_deployment_ends_a_crash_loop() {
    sweep(Correction::Deployment, UpdateOrder::StopFirst).await;
}

#[tokio::test(start_paused = true)]
async fn a_start_first_deployment_ends_a_crash_loop() {
    sweep(Correction::Deployment, UpdateOrder::StartFirst).await;
}
