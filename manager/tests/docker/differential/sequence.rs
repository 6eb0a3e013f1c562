//! The service and the steps of a seed.

use std::time::Duration;

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use skep_proto::swarmkit::{
    restart_policy::RestartCondition,
    service_spec::Mode,
    task_spec::Runtime,
    update_config::{FailureAction, UpdateOrder},
    *,
};

/// The workers of each sequence.
pub const WORKERS: usize = 3;
const STEPS: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Image {
    Good,
    Missing,
    Unhealthy,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Step {
    Update(Image),
    RollBack,
    Scale(u64),
    /// Drains this worker, and activates the others.
    Drain(usize),
    Activate,
}

#[derive(Debug)]
pub struct Sequence {
    pub seed: u64,
    mode: Mode,
    restart: RestartCondition,
    max_attempts: u64,
    order: UpdateOrder,
    action: FailureAction,
    parallelism: u64,
    first_image: Image,
    pub steps: Vec<Step>,
}

impl Sequence {
    pub fn new(seed: u64) -> Sequence {
        use self::Image::{Good, Missing, Unhealthy};
        let rng = &mut StdRng::seed_from_u64(seed);
        let is_global = rng.random_bool(0.25);
        let step = |_| match rng.random_range(0..12) {
            0..=2 => Step::RollBack,
            3..=4 if !is_global => Step::Scale(rng.random_range(0..=4)),
            5 => Step::Drain(rng.random_range(0..WORKERS)),
            6 => Step::Activate,
            _ => Step::Update(pick(rng, &[Good, Missing, Unhealthy])),
        };

        Sequence {
            seed,
            steps: (0..STEPS).map(step).collect(),
            mode: if is_global {
                Mode::Global(GlobalService {})
            } else {
                replicated(rng.random_range(1..=4))
            },
            restart: pick(
                rng,
                &[RestartCondition::Any, RestartCondition::OnFailure, RestartCondition::None],
            ),
            max_attempts: rng.random_range(0..=2),
            order: pick(rng, &[UpdateOrder::StopFirst, UpdateOrder::StartFirst]),
            action: pick(
                rng,
                &[FailureAction::Pause, FailureAction::Continue, FailureAction::Rollback],
            ),
            parallelism: rng.random_range(0..=2),
            first_image: pick(rng, &[Good, Good, Good, Good, Missing, Unhealthy]),
        }
    }

    /// The first spec, for the workers that meet the constraint.
    pub fn spec(&self, constraint: String) -> ServiceSpec {
        let update = UpdateConfig {
            parallelism: self.parallelism,
            failure_action: self.action.into(),
            monitor: Duration::from_secs(1).try_into().ok(),
            order: self.order.into(),
            ..Default::default()
        };
        let task = TaskSpec {
            restart: Some(RestartPolicy {
                condition: self.restart.into(),
                delay: Duration::from_millis(400).try_into().ok(),
                max_attempts: self.max_attempts,
                window: None,
            }),
            placement: Some(Placement { constraints: vec![constraint], ..Default::default() }),
            runtime: Some(self.first_image.container(0)),
            ..Default::default()
        };

        ServiceSpec {
            annotations: Some(Annotations {
                name: format!("seed-{}", self.seed),
                ..Default::default()
            }),
            task: Some(task.into()),
            mode: Some(self.mode),
            update: Some(update),
            rollback: Some(UpdateConfig { failure_action: FailureAction::Pause.into(), ..update }),
            ..Default::default()
        }
    }
}

impl Image {
    pub fn container(self, tag: usize) -> Runtime {
        let script = match self {
            Image::Good => "prepare=50ms",
            Image::Missing => "prepare=50ms fail=prepare",
            Image::Unhealthy => "start=50ms fail=start",
        };
        Runtime::Container(ContainerSpec {
            image: format!("{self:?}:{tag}").to_lowercase(),
            env: vec![format!("SKEP_SIM={script}")],
            ..Default::default()
        })
    }
}

pub fn replicated(replicas: u64) -> Mode {
    Mode::Replicated(ReplicatedService { replicas })
}

fn pick<T: Copy>(rng: &mut StdRng, choices: &[T]) -> T {
    *choices.choose(rng).unwrap()
}
