//! One service of a rollout, and how far it is.

use std::time::{Duration, SystemTime};

use skep_objects::service::is_job_spec;
use skep_proto::{
    skep::{ChangeAction, DependencyCondition, ServiceProgress},
    swarmkit::{Service, ServiceSpec, TaskState, Version, update_status::UpdateState},
};
use tokio::time::Instant;

use super::{handover::BusyVolume, site::SiteWatch};
use crate::{
    Swarm,
    compare::{has_run_once, has_task},
    content::name,
    convergence::{Convergence, Operation, Progress, Stability, Timeouts, configured_pause},
};

/// A service of the content that the deployment applies.
pub struct Item {
    /// The index in the content.
    pub index: u32,
    /// The desired spec, with names in place of IDs.
    pub spec: ServiceSpec,
    pub after: Vec<Dependency>,
    /// The services that have a port which it needs.
    pub port_publishers: Vec<PortPublisher>,
    /// Whether others wait until it has completed.
    pub must_complete: bool,
    /// Whether others depend on it, and all of them with `required: false`.
    pub is_optional: bool,
    /// For a step, the position of its service among the items.
    pub step_of: Option<usize>,
    /// Whether it waits until all steps have succeeded.
    pub is_held: bool,
    /// The action that was applied to the service. `None` until its turn has come.
    pub applied: Option<ChangeAction>,
    /// A write that was returned, and may have been made without being recorded.
    pub attempted: Option<ChangeAction>,
    /// The version of the service's spec that this write has replaced.
    pub seen_version: Option<Option<Version>>,
    /// Whether its service had tasks, and gets new ones.
    pub replaces_tasks: bool,
    pub site: SiteWatch,
    /// Whether its turn has come, but it is a job that is still running.
    pub waits_for_earlier_run: bool,
    /// Set if its turn has come, but it must wait for the earlier writer of a volume.
    pub busy_volume: Option<BusyVolume>,
    pub state: State,
    stability: Stability,
    progress: Option<Progress>,
    /// The version of its spec that was last compared with ours.
    verified: Option<Option<Version>>,
    timeouts: Timeouts,
    troubled_since: Option<Instant>,
}

/// A service that an item waits for.
pub struct Dependency {
    /// The position among the items.
    pub item: usize,
    pub condition: DependencyCondition,
    pub is_optional: bool,
    /// Whether the item restarts when this service gets new tasks.
    pub restarts: bool,
}

/// A service that has a port which an item needs.
pub struct PortPublisher {
    pub name: String,
    /// Whether it waits for the item, so that it must give the port up before its own turn.
    pub must_release: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    Pending,
    Converged,
    Failed(String),
}

impl Item {
    pub fn new(index: u32, spec: ServiceSpec) -> Item {
        Item {
            index,
            spec,
            after: Vec::new(),
            port_publishers: Vec::new(),
            must_complete: false,
            is_optional: false,
            step_of: None,
            is_held: false,
            applied: None,
            attempted: None,
            seen_version: None,
            replaces_tasks: false,
            site: SiteWatch::default(),
            waits_for_earlier_run: false,
            busy_volume: None,
            state: State::Pending,
            stability: Stability::default(),
            progress: None,
            verified: None,
            timeouts: Timeouts::default(),
            troubled_since: None,
        }
    }

    pub fn name(&self) -> &str {
        name(Some(&self.spec))
    }

    /// Returns whether the service's tasks must run to completion: it is a job, or `must_complete`
    /// is set.
    pub fn is_job(&self) -> bool {
        self.must_complete || is_job_spec(&self.spec)
    }

    /// Returns whether the service's change was applied, and has neither converged nor failed.
    pub fn is_underway(&self) -> bool {
        self.applied.is_some() && self.state == State::Pending
    }

    /// Returns how long the service is expected to make no progress. The deadline does not count
    /// this time.
    pub fn allowed_pause(&self) -> Duration {
        match (&self.busy_volume, &self.progress) {
            (Some(volume), _) => volume.grace_period,
            _ if !self.is_underway() => Duration::ZERO,
            (None, Some(progress)) => progress.allowed_pause(&self.spec),
            (None, None) => configured_pause(&self.spec),
        }
    }

    /// Ends a step that does not run.
    pub fn skip(&mut self) {
        let progress = Progress { headline: "not run".into(), completed: 1, ..Progress::default() };
        (self.state, self.progress) = (State::Converged, Some(progress));
    }

    /// Brings its state up to date. Returns whether it has made progress. What happens after it has
    /// converged is not part of the deployment.
    pub fn assess(&mut self, swarm: Swarm<'_>, submitted_at: SystemTime, now: Instant) -> bool {
        if !self.is_underway() {
            return false;
        }
        let Some(service) = swarm.service(self.name()) else {
            self.state = State::Failed("the service was removed".into());
            return false;
        };
        // If the managers have rolled it back earlier, that has brought it to the spec that is
        // wanted now.
        let is_kept = self.applied == Some(ChangeAction::Keep);
        let mut progress =
            swarm.progress(service, if is_kept { Operation::Rollback } else { Operation::Update });
        progress.convergence = self.convergence(swarm, service, &mut progress);
        // The watch is for new tasks. These have passed it before the deployment.
        if let Convergence::Converged { verify } = &mut progress.convergence
            && is_kept
            && swarm.has_run_for(service, *verify, submitted_at)
        {
            *verify = Duration::ZERO;
        }
        let left = self.stability.left(&progress.convergence, now);
        let has_more_tasks = self.timeouts.observe(service, &progress, now);
        let failure = self.timeouts.failure(&progress, self.is_job(), now);
        self.state = match (&progress.convergence, left) {
            (Convergence::Converged { .. }, Some(Duration::ZERO))
                if is_kept && !self.site.must_answer =>
            {
                State::Converged
            }
            (Convergence::Converged { .. }, Some(Duration::ZERO)) => {
                self.site.verdict((swarm.sites)(service), &mut progress, now)
            }
            (Convergence::Failed(why), _) | (Convergence::Stuck(why), Some(Duration::ZERO)) => {
                State::Failed(why.clone())
            }
            _ => failure.map_or(State::Pending, State::Failed),
        };
        let has_progressed = has_more_tasks || self.state == State::Converged;
        if has_progressed {
            self.troubled_since = None;
        } else if !progress.trouble().is_empty() {
            self.troubled_since.get_or_insert(now);
        }
        let is_exempt = Timeouts::is_exempt(service, &progress, self.is_job());
        self.progress = Some(progress);
        has_progressed || is_exempt
    }

    /// Whether its canaries run, and the other tasks wait for their promotion.
    pub fn is_holding(&self) -> bool {
        self.is_underway() && self.progress.as_ref().is_some_and(|progress| progress.is_holding)
    }

    /// Translates the convergence of the service into its result for the deployment.
    fn convergence(
        &mut self,
        swarm: Swarm<'_>,
        service: &Service,
        progress: &mut Progress,
    ) -> Convergence {
        let convergence = std::mem::take(&mut progress.convergence);
        if self.verified != Some(service.spec_version) {
            if !has_task(swarm.tables, service, &self.spec) {
                // Its tasks are those of another spec, so nothing that depends on it may start.
                progress.has_started = false;
                let state = service.update_status.as_ref().map(|status| status.state());
                return match (convergence, state) {
                    (_, Some(UpdateState::RollbackStarted)) => Convergence::Pending,
                    (failed @ Convergence::Failed(_), _) => failed,
                    _ => Convergence::Failed(
                        "somebody else has changed it during the deployment".into(),
                    ),
                };
            }
            self.verified = Some(service.spec_version);
        }
        let is_finished =
            has_run_once(&self.spec, progress) && !(self.must_complete && progress.running > 0);
        match convergence {
            _ if is_finished => Convergence::Converged { verify: Duration::ZERO },
            // A step has no second attempt to wait for.
            Convergence::Stuck(why) if self.step_of.is_some() => Convergence::Failed(why),
            Convergence::Converged { .. } if self.must_complete && progress.running > 0 => {
                Convergence::Pending
            }
            convergence => convergence,
        }
    }

    /// Whether it is a job that runs and has not failed. Such a job may take any time, and is not
    /// interrupted.
    pub fn is_working_job(&self) -> bool {
        self.is_job()
            && self.is_underway()
            && self.progress.as_ref().is_some_and(Progress::runs_without_failure)
    }

    /// Whether its tasks have been failing or waiting for a node for this long, without progress.
    pub fn is_in_trouble(&self, now: Instant, duration: Duration) -> bool {
        self.is_underway() && self.troubled_since.is_some_and(|since| now - since >= duration)
    }

    /// Returns whether a service with this `dependency` on this one may be deployed now. It may
    /// once this service has converged or has met the dependency's condition, or if it has failed
    /// and the dependency is optional.
    pub fn has_reached(&self, dependency: &Dependency) -> bool {
        match (&self.state, &self.progress) {
            (State::Converged, _) => true,
            (State::Failed(_), _) => dependency.is_optional,
            (State::Pending, None) => false,
            (State::Pending, Some(progress)) => match dependency.condition {
                DependencyCondition::Completed => false,
                _ if matches!(progress.convergence, Convergence::Converged { .. }) => true,
                condition => condition == DependencyCondition::Started && progress.has_started,
            },
        }
    }

    /// Whether the service is global and no node is eligible.
    pub fn has_no_nodes(&self) -> bool {
        self.progress.as_ref().is_some_and(|progress| progress.has_no_nodes)
    }

    /// Builds the service's progress report. Its state is that of its slowest task.
    pub fn report(&self) -> ServiceProgress {
        let slots = self.progress.iter().flat_map(|progress| &progress.slots);
        let has_completed =
            self.progress.as_ref().is_some_and(|p| p.completed > 0 && p.running == 0);
        let state = match self.state {
            State::Converged if has_completed => Some(TaskState::Complete),
            State::Converged => Some(TaskState::Running),
            _ => slots.map(|slot| slot.state).min().unwrap_or(Some(TaskState::New)),
        };
        let headline = match &self.progress {
            Some(progress) => &progress.headline,
            None if self.applied.is_some() => "sent",
            None => "",
        };
        ServiceProgress {
            name: self.name().to_owned(),
            state: state.map(Into::into),
            summary: headline.trim_start_matches("overall progress: ").to_owned(),
            trouble: shortened(self.progress.as_ref().map_or("", Progress::trouble)),
            has_converged: self.state == State::Converged,
        }
    }
}

/// Errors come from workers, and are stored with the deployment.
pub fn shortened(text: &str) -> String {
    const CHARS_MAX: usize = 1000;
    text.chars().take(CHARS_MAX).collect()
}
