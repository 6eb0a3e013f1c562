//! Options of the health check.

use std::time::Duration;

use skep_ctl_base::{errors::Failure, input::wire_duration};
use skep_input::duration::duration;
use skep_proto::swarmkit::{ContainerSpec, HealthConfig};

use super::super::parse::{boolean, command_words};

/// Options of the health check.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Health check")]
pub struct HealthOptions {
    /// Command to run to check health; '' for that of the image
    #[arg(long, value_name = "COMMAND")]
    health_cmd: Option<String>,
    /// Time between checks
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    health_interval: Option<Duration>,
    /// Consecutive failures needed to report unhealthy
    #[arg(long, value_name = "NUMBER")]
    health_retries: Option<i32>,
    /// Time between checks during the start period
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    health_start_interval: Option<Duration>,
    /// Start period, in which failures are not counted
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    health_start_period: Option<Duration>,
    /// Timeout of a check
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    health_timeout: Option<Duration>,
    /// Disable health checks, that of the image included
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL", value_parser = boolean)]
    no_healthcheck: Option<bool>,
}

impl HealthOptions {
    /// Writes what was given into `container`.
    pub(crate) fn apply(&self, container: &mut ContainerSpec) -> Result<(), Failure> {
        let asked = self.health_cmd.is_some()
            || self.health_interval.is_some()
            || self.health_retries.is_some()
            || self.health_start_interval.is_some()
            || self.health_start_period.is_some()
            || self.health_timeout.is_some();
        match self.no_healthcheck {
            Some(true) if asked => {
                let text = "--no-healthcheck cannot be combined with --health-… options";
                return Err(Failure::Usage(text.into()));
            }
            Some(true) => {
                let test = vec!["NONE".to_owned()];
                container.healthcheck = Some(HealthConfig { test, ..HealthConfig::default() });
                return Ok(());
            }
            // Checking again means: as the image says.
            Some(false) => container.healthcheck = None,
            None => {}
        }
        if !asked {
            return Ok(());
        }
        let health = container.healthcheck.get_or_insert_with(HealthConfig::default);
        match self.health_cmd.as_deref() {
            Some("") => health.test.clear(),
            Some(command) => health.test = test(command)?,
            // Was switched off before, and now has a period: then the image's own check runs again.
            None if health.test == ["NONE"] => health.test.clear(),
            None => {}
        }
        for (field, given) in [
            (&mut health.interval, self.health_interval),
            (&mut health.start_interval, self.health_start_interval),
            (&mut health.start_period, self.health_start_period),
            (&mut health.timeout, self.health_timeout),
        ] {
            *field = given.map(wire_duration).or(*field);
        }
        health.retries = self.health_retries.unwrap_or(health.retries);
        Ok(())
    }
}

/// Converts `--health-cmd` to the engine's form. The value is a command for the container's shell,
/// or a JSON list as in Dockerfiles and Compose files.
fn test(command: &str) -> Result<Vec<String>, Failure> {
    if !command.trim_start().starts_with("[\"") {
        return Ok(vec!["CMD-SHELL".into(), command.into()]);
    }
    let words = command_words(command).map_err(|error| Failure::Usage(error.to_string()))?;
    match words.first().map(String::as_str) {
        Some("CMD" | "CMD-SHELL" | "NONE") => Ok(words),
        _ => {
            let text = "--health-cmd: a list must start with CMD, CMD-SHELL or NONE";
            Err(Failure::Usage(text.into()))
        }
    }
}
