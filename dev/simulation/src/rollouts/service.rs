//! The service of a rollout history: a random combination of features, and its revisions.

use std::time::Duration;

use rand::{RngExt as _, rngs::StdRng};
use skep_agent::simulated::script;
use skep_objects::labels;
use skep_proto::swarmkit::{
    GlobalService, PortConfig, RestartPolicy, ServiceSpec, TaskSpec, UpdateConfig,
    port_config::PublishMode,
    restart_policy::RestartCondition,
    service_spec::Mode,
    update_config::{FailureAction, UpdateOrder},
};

use crate::{
    invariants::change::container,
    operator::specs::{self, DRAIN_DELAY, STACK, WORKING_SCRIPTS, set_label},
    plan::pick,
    world::worker::MEMORY_BYTES,
};

pub const NAME: &str = "shop_web";

/// The behaviour of the tasks of a spec.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Revision {
    Fast,
    Slow,
    /// The image cannot be pulled.
    Missing,
    /// A revision that needs more memory than any node has.
    TooLarge,
    /// The health check never passes.
    Unhealthy,
    /// The task exits after a second.
    Crashing,
}

impl Revision {
    pub const ALL: [Revision; 6] =
        [Self::Fast, Self::Slow, Self::Missing, Self::TooLarge, Self::Unhealthy, Self::Crashing];

    pub fn of(spec: Option<&TaskSpec>) -> Revision {
        let script = &container(spec).expect("it runs containers").labels[script::LABEL];
        let found = Revision::ALL.into_iter().find(|revision| revision.script() == script);
        found.expect("each spec is that of a revision")
    }

    pub fn works(self) -> bool {
        matches!(self, Revision::Fast | Revision::Slow)
    }

    fn script(self) -> &'static str {
        match self {
            Revision::Fast => WORKING_SCRIPTS[0],
            Revision::Slow => "prepare=1500ms start=500ms stop=3s jitter=0.3",
            Revision::Missing => "prepare=500ms fail=prepare",
            Revision::TooLarge => "start=1ms",
            Revision::Unhealthy => "start=500ms fail=start",
            Revision::Crashing => "run=1s exit=1",
        }
    }
}

/// Revisions that chance would rarely put in this order. The first one is still stopping when the
/// second one has run for its monitor time.
pub const SLOW_STOP_THEN_CRASH: [Revision; 3] =
    [Revision::Slow, Revision::Fast, Revision::Crashing];

/// Why a node has room for only one task.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Exclusive {
    HostPort,
    Memory,
    MaxReplicas,
}

/// The trigger that promotes the single canary.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Promotion {
    Operator,
    Time,
    /// Time, and a query that never has a result.
    QueryWithoutData,
}

#[derive(Clone, Copy, Debug)]
pub struct Features {
    pub is_global: bool,
    pub is_sticky: bool,
    has_drain_delay: bool,
    /// Whether the history begins with [`SLOW_STOP_THEN_CRASH`].
    pub begins_with_revisions: bool,
    pub update: UpdateConfig,
    pub restart: RestartPolicy,
    pub exclusive: Option<Exclusive>,
    pub canary: Option<Promotion>,
}

impl Features {
    pub fn random(rng: &mut StdRng) -> Features {
        use RestartCondition::{Any, OnFailure};
        let (update, is_global) = (specs::random_update(rng), rng.random_bool(0.2));
        let exclusive =
            pick(rng, &[Exclusive::HostPort, Exclusive::Memory, Exclusive::MaxReplicas]);
        let promotions = [
            Promotion::Operator,
            Promotion::Operator,
            Promotion::Time,
            Promotion::QueryWithoutData,
        ];
        // With start-first, both tasks need room.
        let stops_first = update.order() == UpdateOrder::StopFirst;
        let begins_with_revisions = rng.random_bool(0.2);
        Features {
            is_global,
            begins_with_revisions,
            is_sticky: stops_first && !is_global && rng.random_bool(0.3),
            has_drain_delay: rng.random_bool(if begins_with_revisions { 0.8 } else { 0.25 }),
            update,
            restart: RestartPolicy {
                condition: pick(rng, &[Any, Any, OnFailure, RestartCondition::None]).into(),
                delay: Duration::from_millis(700).try_into().ok(),
                max_attempts: pick(rng, &[0, 1, 1, 2]),
                window: None,
            },
            exclusive: (stops_first && rng.random_bool(0.6)).then_some(exclusive),
            canary: rng.random_bool(0.4).then(|| pick(rng, &promotions)),
        }
    }

    /// Whether the restart policy replaces a task that is lost in a power cut.
    pub fn restarts_after_a_power_cut(&self) -> bool {
        self.restart.condition() != RestartCondition::None
    }

    /// The first spec.
    pub fn spec(&self, replicas: u64) -> ServiceSpec {
        let mode = if self.is_global {
            Mode::Global(GlobalService {})
        } else {
            specs::replicated(replicas)
        };
        let mut spec = specs::service(NAME, mode, "");
        spec.update = Some(self.update);
        spec.rollback =
            Some(UpdateConfig { failure_action: FailureAction::Pause.into(), ..self.update });

        let task = spec.task.get_or_insert_default();
        task.restart = Some(self.restart);
        if self.exclusive == Some(Exclusive::MaxReplicas) && !self.is_global {
            task.placement.get_or_insert_default().max_replicas = 1;
        }

        let has_host_port = self.exclusive == Some(Exclusive::HostPort);
        let mode = if has_host_port { PublishMode::Host } else { PublishMode::Ingress };
        spec.endpoint.get_or_insert_default().ports.push(PortConfig {
            target_port: 80,
            published_port: 9090,
            publish_mode: mode.into(),
            ..Default::default()
        });

        let is_timed = self.canary.is_some_and(|promotion| promotion != Promotion::Operator);
        let has_query = self.canary == Some(Promotion::QueryWithoutData);
        for (is_set, label, value) in [
            (true, labels::STACK, STACK),
            (self.is_sticky, labels::STICKY, "true"),
            (self.has_drain_delay, labels::DRAIN_DELAY, &format!("{}s", DRAIN_DELAY.as_secs())),
            (self.canary.is_some(), labels::CANARY, "1"),
            (self.canary.is_some(), labels::PROGRESS_DEADLINE, "10s"),
            (is_timed, labels::CANARY_PROMOTE_AFTER, "3s"),
            (has_query, labels::CANARY_QUERY, "errors"),
            (has_query, labels::CANARY_MAX, "0"),
        ] {
            if is_set {
                set_label(&mut spec, label, value);
            }
        }

        self.revision(&mut spec, Revision::Fast, 0);
        spec
    }

    /// Gives a spec the image with this number.
    pub fn revision(&self, spec: &mut ServiceSpec, revision: Revision, number: u32) {
        specs::set_image(spec, number, revision.script());
        let resources = spec.task.get_or_insert_default().resources.get_or_insert_default();
        resources.reservations.get_or_insert_default().memory_bytes =
            match (revision, self.exclusive) {
                (Revision::TooLarge, _) => 2 * MEMORY_BYTES,
                (_, Some(Exclusive::Memory)) => MEMORY_BYTES,
                _ => 0,
            };
    }
}
