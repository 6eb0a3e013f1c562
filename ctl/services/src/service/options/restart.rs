//! The restart policy.

use std::time::Duration;

use clap::ValueEnum;
use skep_ctl_base::input::wire_duration;
use skep_input::duration::duration;
use skep_proto::swarmkit::{RestartPolicy, restart_policy::RestartCondition};

/// Options of the restart policy.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Restarts")]
pub struct RestartOptions {
    /// Restart condition [default: any, or on-failure for jobs]
    #[arg(long, ignore_case = true)]
    restart_condition: Option<Condition>,
    /// Delay between restart attempts [default: 5s]
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    restart_delay: Option<Duration>,
    /// Maximum number of restarts; 0 for no limit
    #[arg(long, value_name = "NUMBER")]
    restart_max_attempts: Option<u64>,
    /// Window in which to count restarts
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    restart_window: Option<Duration>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Condition {
    None,
    OnFailure,
    Any,
}

impl RestartOptions {
    /// Writes what was given into `policy`.
    pub(crate) fn apply(&self, policy: &mut Option<RestartPolicy>) {
        let asked = self.restart_condition.is_some()
            || self.restart_delay.is_some()
            || self.restart_max_attempts.is_some()
            || self.restart_window.is_some();
        if !asked {
            return;
        }
        let policy = policy.get_or_insert_with(|| RestartPolicy {
            condition: RestartCondition::Any.into(),
            ..RestartPolicy::default()
        });
        if let Some(condition) = self.restart_condition {
            policy.set_condition(match condition {
                Condition::None => RestartCondition::None,
                Condition::OnFailure => RestartCondition::OnFailure,
                Condition::Any => RestartCondition::Any,
            });
        }
        policy.delay = self.restart_delay.map(wire_duration).or(policy.delay);
        policy.max_attempts = self.restart_max_attempts.unwrap_or(policy.max_attempts);
        policy.window = self.restart_window.map(wire_duration).or(policy.window);
    }
}
