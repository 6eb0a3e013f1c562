//! One run of a container, as the engine inspects it.

use std::{ops::Deref, time::Duration};

use jiff::Timestamp;
use nix::sys::signal::Signal;
use skep_docker_client::{Container, Event};

/// A container that is running or paused.
pub struct Run(Container);

impl Deref for Run {
    type Target = Container;

    fn deref(&self) -> &Container {
        &self.0
    }
}

impl Run {
    /// Returns `None` unless the container runs.
    pub fn of(container: Container) -> Option<Run> {
        container.state.running.then_some(Run(container))
    }

    pub fn age(&self) -> Duration {
        since(time(&self.state.started_at))
    }

    /// Whether the container has ended before. Until then, the engine gives the year 1.
    pub fn is_rerun(&self) -> bool {
        time(&self.state.finished_at) > Timestamp::UNIX_EPOCH
    }

    /// Whether the container was started again after that of a later task had been created. An
    /// engine never does that.
    pub fn is_rerun_beside(&self, other: &Run) -> bool {
        let other_created = time(&other.created);
        self.is_rerun()
            && time(&self.created) < other_created
            && other_created < time(&self.state.started_at)
    }

    /// Returns the container's own grace period. Of the containers of tasks, only real ones have
    /// it.
    pub fn stop_timeout(&self) -> Option<Duration> {
        self.config.stop_timeout?.try_into().ok().map(Duration::from_secs)
    }

    pub fn is_unhealthy(&self) -> bool {
        self.state.health.as_ref().is_some_and(|health| health.status == "unhealthy")
    }

    /// Whether the container is unhealthy within this time if all checks fail from now on, as when
    /// it has closed its port. The next check may end at once.
    pub fn can_turn_unhealthy_within(&self, time: Duration) -> bool {
        let Some(health) = &self.state.health else { return false };
        let check = &self.config.healthcheck;
        let pauses = check.retries().saturating_sub(health.failing_streak).saturating_sub(1);
        check.interval().saturating_mul(pauses) < time
            && self.stop_signal() != Some(Signal::SIGKILL as i32)
    }

    /// Returns the rest of the grace period, if this run has got its stop signal within one. The
    /// `signals` are its events `kill`.
    pub fn time_left_to_stop(&self, signals: &[Event], grace_period: Duration) -> Option<Duration> {
        let number = self.stop_signal().map(|number| number.to_string());
        let is_stop = |event: &&Event| {
            number.is_none() || event.actor.attributes.get("signal") == number.as_ref()
        };
        let times = signals.iter().filter(is_stop);
        let times =
            times.filter_map(|event| Timestamp::from_nanosecond(event.unix_nanos.into()).ok());
        let sent = times.filter(|sent| *sent >= time(&self.state.started_at)).max()?;
        grace_period.checked_sub(since(sent))
    }

    /// Returns the number of the stop signal, or `None` for a real-time signal.
    fn stop_signal(&self) -> Option<i32> {
        let name = self.config.stop_signal.to_uppercase();
        match name.trim_start_matches("SIG") {
            "" => Some(Signal::SIGTERM as i32),
            name => {
                name.parse().ok().or(format!("SIG{name}").parse().ok().map(|it: Signal| it as i32))
            }
        }
    }
}

fn time(text: &str) -> Timestamp {
    text.parse().unwrap_or(Timestamp::UNIX_EPOCH)
}

fn since(time: Timestamp) -> Duration {
    Timestamp::now().duration_since(time).try_into().unwrap_or_default()
}
