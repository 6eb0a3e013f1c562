//! The defaults of a service's spec. `docker service inspect` fills them in, so that operators see
//! what their service does. The stored spec does not change.

use skep_proto::{
    interned::Interned,
    prost_types::Duration,
    swarmkit::{RestartPolicy, ServiceSpec, UpdateConfig, restart_policy::RestartCondition},
};

const STOP_GRACE_PERIOD: Duration = Duration { seconds: 10, nanos: 0 };
const RESTART_DELAY: Duration = Duration { seconds: 5, nanos: 0 };
const UPDATE_MONITOR: Duration = Duration { seconds: 5, nanos: 0 };

/// Fills in the defaults that the spec leaves out.
pub fn with_defaults(mut spec: ServiceSpec) -> ServiceSpec {
    let mut task = Interned::into_message(spec.task.unwrap_or_default());
    if let Some(container) = task.container_mut() {
        container.stop_grace_period.get_or_insert(STOP_GRACE_PERIOD);
        container.dns_config.get_or_insert_default();
    }
    task.resources.get_or_insert_default();
    task.placement.get_or_insert_default();
    let any = || RestartPolicy { condition: RestartCondition::Any.into(), ..Default::default() };
    task.restart.get_or_insert_with(any).delay.get_or_insert(RESTART_DELAY);
    spec.task = Some(task.into());
    for update in [&mut spec.update, &mut spec.rollback] {
        let one_by_one = || UpdateConfig { parallelism: 1, ..Default::default() };
        update.get_or_insert_with(one_by_one).monitor.get_or_insert(UPDATE_MONITOR);
    }
    spec
}
