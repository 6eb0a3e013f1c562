//! Options of updates and rollbacks.

use std::time::Duration;

use clap::ValueEnum;
use skep_ctl_base::input::wire_duration;
use skep_input::{InvalidValue, duration::duration};
use skep_proto::swarmkit::{
    UpdateConfig,
    update_config::{FailureAction, UpdateOrder},
};

/// Options of updates.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Updates")]
pub struct UpdateOptions {
    /// Delay between updates [default: 0s]
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    update_delay: Option<Duration>,
    /// Action on update failure [default: pause]
    #[arg(long, ignore_case = true)]
    update_failure_action: Option<OnUpdateFailure>,
    /// Failure rate to tolerate during an update, from 0 to 1 [default: 0]
    #[arg(long, value_name = "RATIO", value_parser = ratio)]
    update_max_failure_ratio: Option<f32>,
    /// Time to monitor each updated task for failure [default: 5s]
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    update_monitor: Option<Duration>,
    /// Update order [default: stop-first]
    #[arg(long, ignore_case = true)]
    update_order: Option<Order>,
    /// Maximum number of tasks to update at once; 0 for all [default: 1]
    #[arg(long, value_name = "NUMBER")]
    update_parallelism: Option<u64>,
}

/// Options of rollbacks.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Rollbacks")]
pub struct RollbackOptions {
    /// Delay between rollbacks [default: 0s]
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    rollback_delay: Option<Duration>,
    /// Action on rollback failure [default: pause]
    #[arg(long, ignore_case = true)]
    rollback_failure_action: Option<OnRollbackFailure>,
    /// Failure rate to tolerate during a rollback, from 0 to 1 [default: 0]
    #[arg(long, value_name = "RATIO", value_parser = ratio)]
    rollback_max_failure_ratio: Option<f32>,
    /// Time to monitor each rolled-back task for failure [default: 5s]
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    rollback_monitor: Option<Duration>,
    /// Rollback order [default: stop-first]
    #[arg(long, ignore_case = true)]
    rollback_order: Option<Order>,
    /// Maximum number of tasks to roll back at once; 0 for all [default: 1]
    #[arg(long, value_name = "NUMBER")]
    rollback_parallelism: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum OnUpdateFailure {
    Pause,
    Continue,
    Rollback,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum OnRollbackFailure {
    Pause,
    Continue,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Order {
    StopFirst,
    StartFirst,
}

/// The options that were given for updates or for rollbacks.
struct RolloutOptions {
    delay: Option<Duration>,
    failure_action: Option<FailureAction>,
    max_failure_ratio: Option<f32>,
    monitor: Option<Duration>,
    order: Option<Order>,
    parallelism: Option<u64>,
}

impl UpdateOptions {
    /// Writes what was given into `config`.
    pub(crate) fn apply(&self, config: &mut Option<UpdateConfig>) {
        let failure_action = self.update_failure_action.map(|action| match action {
            OnUpdateFailure::Pause => FailureAction::Pause,
            OnUpdateFailure::Continue => FailureAction::Continue,
            OnUpdateFailure::Rollback => FailureAction::Rollback,
        });
        let given = RolloutOptions {
            delay: self.update_delay,
            failure_action,
            max_failure_ratio: self.update_max_failure_ratio,
            monitor: self.update_monitor,
            order: self.update_order,
            parallelism: self.update_parallelism,
        };
        given.apply(config);
    }
}

impl RollbackOptions {
    /// Writes what was given into `config`.
    pub(crate) fn apply(&self, config: &mut Option<UpdateConfig>) {
        let failure_action = self.rollback_failure_action.map(|action| match action {
            OnRollbackFailure::Pause => FailureAction::Pause,
            OnRollbackFailure::Continue => FailureAction::Continue,
        });
        let given = RolloutOptions {
            delay: self.rollback_delay,
            failure_action,
            max_failure_ratio: self.rollback_max_failure_ratio,
            monitor: self.rollback_monitor,
            order: self.rollback_order,
            parallelism: self.rollback_parallelism,
        };
        given.apply(config);
    }
}

impl RolloutOptions {
    fn apply(self, config: &mut Option<UpdateConfig>) {
        let asked = self.delay.is_some()
            || self.failure_action.is_some()
            || self.max_failure_ratio.is_some()
            || self.monitor.is_some()
            || self.order.is_some()
            || self.parallelism.is_some();
        if !asked {
            return;
        }
        // Zero would mean all tasks at once. The default is one at a time.
        let one_by_one = || UpdateConfig { parallelism: 1, ..UpdateConfig::default() };
        let config = config.get_or_insert_with(one_by_one);
        config.delay = self.delay.map(wire_duration).or(config.delay);
        config.monitor = self.monitor.map(wire_duration).or(config.monitor);
        config.max_failure_ratio = self.max_failure_ratio.unwrap_or(config.max_failure_ratio);
        config.parallelism = self.parallelism.unwrap_or(config.parallelism);
        if let Some(action) = self.failure_action {
            config.set_failure_action(action);
        }
        if let Some(order) = self.order {
            config.set_order(match order {
                Order::StopFirst => UpdateOrder::StopFirst,
                Order::StartFirst => UpdateOrder::StartFirst,
            });
        }
    }
}

fn ratio(text: &str) -> Result<f32, InvalidValue> {
    let ratio: Option<f32> = text.parse().ok();
    ratio
        .filter(|r| (0.0..=1.0).contains(r))
        .ok_or_else(|| InvalidValue::new("write a number from 0 to 1"))
}
