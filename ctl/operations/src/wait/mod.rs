//! Waits until a service has converged, with progress output on standard error.
//!
//! `follow` watches the service, its tasks and the nodes, `skep_deployer::convergence` assesses
//! their state, and `display` shows the result.

mod deadline;
mod display;
mod follow;
mod kills;
mod last_lines;
mod lost_data;
mod ports;
mod runs;

pub use skep_deployer::convergence::Operation;

pub use self::{
    display::Display,
    kills::{KillWatch, kill_warning},
    last_lines::{LastLines, print_last_lines},
    ports::{check_ports, health},
};

use std::time::Duration;

use skep_ctl_base::{
    concurrent::concurrently,
    connect::Connection,
    console::was_interrupted,
    errors::Failure,
    objects::Stored as _,
    wait::{Messages, Progress, Wait},
};
use skep_deployer::{
    convergence::{Convergence, Stability},
    has_run_once,
    steps::NOT_IN_ROLLBACKS,
};
use skep_input::duration::duration;
use skep_objects::labels::{self, PRE_START_DONE};
use skep_proto::swarmkit::Service;
use tokio::time::Instant;

pub use self::lost_data::LostData;
use self::{deadline::Deadline, follow::ServiceWatcher};

/// Interval at which the display is refreshed without a change, because it counts seconds.
const TICK: Duration = Duration::from_secs(1);

/// When a wait for a service is over.
#[derive(Clone, Copy, PartialEq)]
pub enum Until {
    /// Its tasks run, so the services that depend on it can start.
    Running,
    /// Its tasks have kept running for its monitor period, and its ports are open.
    Stable,
}

/// The options of waiting.
#[derive(Clone, Debug, clap::Args)]
pub struct WaitOptions {
    /// Exit without waiting for convergence
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    detach: Option<bool>,
    /// Suppress progress output
    #[arg(short, long)]
    quiet: bool,
    /// Timeout for convergence; exit code 3 on timeout
    #[arg(long, value_name = "DURATION", value_parser = duration, conflicts_with = "detach")]
    wait: Option<Duration>,
    /// Whether a task that exits with code 0, and is not restarted, is a success.
    #[arg(skip)]
    pub accepts_completion: bool,
}

impl WaitOptions {
    /// Creates the options for a command that has no `--detach`.
    pub fn attached(wait: Option<Duration>, quiet: bool) -> WaitOptions {
        WaitOptions { detach: None, quiet, wait, accepts_completion: false }
    }

    /// Starts a wait with these options.
    pub fn start(&self) -> Wait {
        Wait::new(self.wait, self.quiet)
    }

    /// Whether the command ends without waiting.
    pub fn is_detached(&self) -> bool {
        self.detach == Some(true)
    }

    /// Returns the check that ends the wait if a task lacks its data.
    pub fn lost_data(&self) -> LostData {
        LostData::new(self.wait.is_none())
    }

    /// Whether progress is not shown.
    pub fn is_quiet(&self) -> bool {
        self.quiet
    }

    /// Returns the timeout, if there is one.
    pub fn limit(&self) -> Option<Duration> {
        self.wait
    }

    /// Waits for `service`, unless the options say not to.
    pub async fn wait(
        &self,
        connection: &Connection,
        service: &Service,
        operation: Operation,
    ) -> Result<(), Failure> {
        let mut specs = service.spec.iter().chain(&service.previous_spec);
        if operation == Operation::Rollback
            && specs.any(|spec| labels::text(spec, PRE_START_DONE).is_some())
        {
            eprintln!("Warning: {NOT_IN_ROLLBACKS}");
        }
        let display = Display::on_stderr(self.quiet);
        self.wait_until(connection, service, operation, Until::Stable, display).await
    }

    /// Waits for updated services at the same time, and returns the outcome of each in order.
    pub async fn wait_for_all(
        &self,
        connection: &Connection,
        services: &[Service],
        until: Until,
    ) -> Vec<Result<(), Failure>> {
        let mut waits = Vec::new();
        for service in services {
            let display = match services {
                [_] if until == Until::Stable => Display::on_stderr(self.quiet),
                _ => Display::beside_others(self.quiet, service.name()),
            };
            waits.push(self.wait_until(connection, service, Operation::Update, until, display));
        }
        concurrently(waits).await
    }

    async fn wait_until(
        &self,
        connection: &Connection,
        service: &Service,
        operation: Operation,
        until: Until,
        mut display: Display,
    ) -> Result<(), Failure> {
        if self.is_detached() {
            return Ok(());
        }
        let outcome = self.follow(connection, service, operation, until, &mut display).await;
        display.end();
        if matches!(outcome, Err(Failure::Unfinished { .. } | Failure::NotConverged { .. }))
            && !was_interrupted()
        {
            print_last_lines(connection, service, service.meta.and_then(|meta| meta.updated_at))
                .await;
        }
        if outcome.is_err() || until == Until::Running {
            return outcome;
        }
        check_ports(connection, std::slice::from_ref(service), &self.start()).await
    }

    async fn follow(
        &self,
        connection: &Connection,
        service: &Service,
        operation: Operation,
        until: Until,
        display: &mut Display,
    ) -> Result<(), Failure> {
        let name = service.name();
        let unfinished = |what: String| Failure::Unfinished { name: name.to_owned(), what };
        let mut watcher = ServiceWatcher::new(connection.clone(), &service.id);
        let mut stability = Stability::default();
        let mut default_deadline = Deadline::new(Instant::now());
        let mut lost_data = self.lost_data();
        let mut has_warned = false;

        let poll = async || {
            let now = Instant::now();
            let next = stability.over_at(now).map_or(now + TICK, |over| over.min(now + TICK));
            if let Err(status) = watcher.refresh(next).await {
                display.end();
                return Err(Failure::call("follow the service")(status));
            }
            if let Some(warning) = watcher.take_kill_warning().filter(|_| !has_warned) {
                display.end();
                eprintln!("Warning: {warning}");
                has_warned = true;
            }
            let Some(progress) = watcher.progress(operation) else {
                return Ok(Progress::Streaming);
            };

            let now = Instant::now();
            match (&progress.convergence, stability.left(&progress.convergence, now)) {
                (Convergence::Failed(why), _) if watcher.service().is_none() => {
                    return Err(Failure::Rollout(format!("service {name}: {why}")));
                }
                (Convergence::Stuck(_), _)
                    if self.accepts_completion
                        && service
                            .spec
                            .as_ref()
                            .is_some_and(|spec| has_run_once(spec, &progress)) =>
                {
                    return Ok(Progress::Done(()));
                }
                (Convergence::Failed(why), _) | (Convergence::Stuck(why), Some(Duration::ZERO)) => {
                    display.show(&progress, None, now);
                    return Err(unfinished(why.clone()));
                }
                (Convergence::Converged { .. } | Convergence::AwaitsPromotion, _)
                    if until == Until::Running =>
                {
                    display.show(&progress, None, now);
                    return Ok(Progress::Done(()));
                }
                (Convergence::Converged { .. }, Some(Duration::ZERO)) => {
                    display.converged(&progress, &format!("service {name}"), now);
                    if progress.has_no_nodes {
                        eprintln!(
                            "Warning: service {name} has no tasks, because no node is suitable; \
                             see 'skep service explain {name}'"
                        );
                    }
                    return Ok(Progress::Done(()));
                }
                (Convergence::AwaitsPromotion, _) => {
                    display.show(&progress, None, now);
                    display.end();
                    eprintln!(
                        "The update waits for your decision: 'skep service promote {name}' continues it, and 'skep service abort {name}' undoes it."
                    );
                    return Ok(Progress::Done(()));
                }
                (Convergence::Converged { .. }, left) => display.show(&progress, left, now),
                _ => display.show(&progress, None, now),
            }

            // Stop waiting early if a task lacks its data, or if the default deadline has passed.
            let troubles = progress.slots.iter().map(|slot| slot.trouble.as_str());
            if let Some(trouble) = lost_data.check(troubles, now) {
                return Err(unfinished(trouble.to_owned()));
            }
            if self.wait.is_none()
                && let Some(service) = watcher.service()
                && let Some(why) = default_deadline.check(service, &progress, now)
            {
                return Err(unfinished(format!("{why}; the managers keep trying")));
            }
            Ok(Progress::Streaming)
        };

        let messages = Messages {
            timed_out: format!("service {name} did not converge"),
            hint: format!("still in progress, see 'skep service ps {name}'"),
            interrupted: unfinished("interrupted; the service may still converge".into())
                .to_string(),
        };
        self.start().until(messages, poll).await
    }
}
