//! The run itself: look, decide, say, ask, do, and look again, until all is as it should be.

mod machines;
mod progress_timeout;
mod start;
mod starting_tasks;

use std::{
    collections::BTreeSet,
    io::{self, IsTerminal as _},
    path::PathBuf,
    time::Duration,
};

use skep_ctl_base::{
    errors::{Failure, one_line},
    input,
    session::Session,
};
use skep_ctl_operations::cluster::cluster;
use skep_diagnosis::finding::{command, counted};
use skep_proto::skep::GetStatusRequest;

use self::progress_timeout::{ProgressTimeout, next_commands};
use crate::{
    act::{self, JoinOptions},
    baseline::{SwarmState, compare},
    describe, engine,
    observe::{Kind, Local, SwarmView, observe},
    plan::{Direction, Goal, Phase, Step, WaitCondition, forecast, next_step},
    record::{Record, RecordFile, RunLock, Wish},
};

/// The options that all runs of a takeover share, in either direction.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// Do not prompt for confirmation
    #[arg(short, long)]
    pub yes: bool,
    /// Timeout for the effect of each step, and for managers that do not respond
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = skep_input::duration::duration)]
    pub wait: Duration,
    /// Record of the takeover [default: /var/lib/skep-takeover/CLUSTER-ID.json]
    #[arg(long, value_name = "FILE")]
    pub record: Option<PathBuf>,
}

/// The limits at which a run stops.
#[derive(Clone, Copy, Debug, Default)]
pub struct Bounds {
    /// The earliest phase in which the run may make changes. It fails if an earlier phase is
    /// unfinished.
    pub first: Option<Phase>,
    /// The last phase in which the run may make changes. It stops before the next one.
    pub last: Option<Phase>,
}

/// A run.
pub struct Runner {
    pub session: Session,
    pub options: Options,
    pub bounds: Bounds,
    pub join_options: JoinOptions,
    /// The goal, as far as the command line gives it.
    pub wanted: Wanted,
    /// The change that was made last, so that it is not asked for again while its effect is not
    /// seen.
    performed: Option<Step>,
    progress_timeout: ProgressTimeout,
    /// The lines that were already printed, and are not repeated: containers that ended by
    /// themselves, and commands to type.
    told: BTreeSet<String>,
}

/// The goal as it was given on the command line.
#[derive(Clone, Debug, Default)]
pub struct Wanted {
    pub direction: Direction,
    pub managers: Option<usize>,
    /// Nodes that an undo makes managers, as the operator names them.
    pub back_to: Vec<String>,
    /// Whether the current state becomes the new baseline.
    pub accept_changes: bool,
    /// Whether a paused run continues.
    pub resume: bool,
    /// The swarm is backed up before the first change.
    pub backup: bool,
    /// Containers may lose the answers to swarm calls at their mounted socket.
    pub allow_socket_loss: bool,
}

/// The record of this run, and its right to change the swarm.
struct Log {
    file: RecordFile,
    record: Record,
    _lock: RunLock,
}

impl Runner {
    pub fn new(
        session: Session,
        options: Options,
        bounds: Bounds,
        join_options: JoinOptions,
        wanted: Wanted,
    ) -> Runner {
        let progress_timeout = ProgressTimeout::new(options.wait, wanted.direction);
        let (performed, told) = (None, BTreeSet::new());
        Runner { session, options, bounds, join_options, wanted, performed, progress_timeout, told }
    }

    /// Runs until the goal or a limit is reached, or there is a reason to stop.
    pub async fn run(mut self) -> Result<(), Failure> {
        let view = self.look().await?;
        self.join_options.use_own_engine(&self.session.connection).await?;
        if self.wanted.direction == Direction::Undo && view.local == Local::Manager {
            self.warn_of_lost_features().await?;
        }
        self.check_data(&view).await?;
        if !self.options.yes && !io::stdin().is_terminal() {
            return self.print_plan(view).await;
        }
        if self.wanted.direction == Direction::Takeover {
            let connection = self.session.connection.clone();
            if !self.enter().await? || !self.check(&connection).await? {
                return Ok(());
            }
        }
        let mut log = self.open_log().await?;
        if self.wanted.backup && log.record.backup.is_none() {
            self.back_up(&mut log).await?;
        }
        if self.wanted.direction == Direction::Undo && view.local == Local::Manager {
            self.check_promotions(&log.record.goal).await?;
        }
        loop {
            self.apply_wish(&mut log).await?;
            let view = self.look().await?;
            let step = next_step(&view, &log.record.goal);
            if let Step::Await(condition) = &step {
                // The other machines join with this command too, so it must not wait for them.
                if self.bounds.last == Some(Phase::Join) && self.is_held(&step, &view)? {
                    return Ok(());
                }
                self.explain_wait(condition, &view).await?;
                let waited = self.progress_timeout.wait(&describe::action(&step, &view), true);
                waited.inspect_err(|_| explain_timeout(condition, &view))?;
                self.progress_timeout.pause().await?;
                continue;
            }
            if self.must_wait_before(&step, &view).await? {
                continue;
            }
            if self.performed.as_ref() != Some(&step) {
                if self.is_handover_to_stock(&step, &view) {
                    self.wait_for_starting_tasks().await?;
                }
                self.progress_timeout.progress();
                // An abort arrives only here, and a job can fail while an undo runs.
                self.check_data(&view).await?;
                if view.local == Local::Manager && !self.compare(&log).await? {
                    continue;
                }
            }
            if step == Step::Done {
                return self.finish(log, &view).await;
            }
            if self.is_held(&step, &view)? {
                return Ok(());
            }
            self.make(&step, &view, &mut log).await?;
        }
    }

    /// Waits briefly if the machines are not ready for the step. Returns whether it waited.
    async fn must_wait_before(&mut self, step: &Step, view: &SwarmView) -> Result<bool, Failure> {
        let is_allowed = self.bounds.last.is_none_or(|last| step.phase() <= last);
        let is_takeover = self.wanted.direction == Direction::Takeover;
        if !(is_takeover && is_allowed) {
            return Ok(false);
        }
        let obstacle = match step {
            Step::Demote(_) => self.demotion_obstacle().await,
            Step::SetTiming { .. } | Step::Done => self.finish_obstacle(view).await,
            _ => Ok(None),
        };
        match obstacle {
            Ok(None) => return Ok(false),
            Ok(Some(obstacle)) => {
                self.progress_timeout.wait(&obstacle, true)?;
                self.progress_timeout.pause().await?;
            }
            Err(failure) => self.handle_failure(&failure).await?,
        }
        Ok(true)
    }

    /// Looks at the swarm until it answers, or for too long.
    async fn look(&mut self) -> Result<SwarmView, Failure> {
        loop {
            match observe(&self.session.connection).await {
                Ok(view) => return Ok(view),
                Err(failure) => self.handle_failure(&failure).await?,
            }
        }
    }

    async fn handle_failure(&mut self, failure: &Failure) -> Result<(), Failure> {
        self.progress_timeout.wait(&format!("{failure}; retrying"), false)?;
        self.progress_timeout.pause().await?;
        Ok(())
    }

    /// Says what a run would do, and changes nothing.
    async fn print_plan(&mut self, view: SwarmView) -> Result<(), Failure> {
        let file = RecordFile::locate(self.options.record.as_deref(), &view.cluster)?;
        let record = file.and_then(|file| file.read().transpose()).transpose()?;
        let goal = self.goal(record.as_ref(), &view).await?;
        let output = &mut self.session.output;
        output.line("No changes are made without --yes or a terminal. Steps to come:")?;
        for (number, line) in plan_lines(view, goal).iter().enumerate() {
            output.line(format!("{:>4}. {line}", number + 1))?;
        }
        Ok(())
    }

    /// Looks whether the operator wants something else by now.
    async fn apply_wish(&mut self, log: &mut Log) -> Result<(), Failure> {
        if let Some(record) = log.file.read()? {
            log.record.wish = record.wish;
        }
        match log.record.wish {
            Wish::Go => Ok(()),
            Wish::Pause => Err(Failure::Paused(
                "the takeover is paused; continue with 'skep takeover resume', or revert with 'skep takeover undo'".into(),
            )),
            Wish::Abort => {
                self.session.output.line("Takeover aborted. Restoring the stock managers.")?;
                self.wanted = Wanted { direction: Direction::Undo, ..Wanted::default() };
                self.bounds = Bounds::default();
                self.progress_timeout = ProgressTimeout::new(self.options.wait, Direction::Undo);
                log.record = self.begin(&log.file).await?;
                self.warn_of_lost_features().await
            }
        }
    }

    /// Compares containers and objects with the baseline. Returns whether the swarm could be read,
    /// and fails if anything differs.
    async fn compare(&mut self, log: &Log) -> Result<bool, Failure> {
        let now = match SwarmState::take(&self.session.connection).await {
            Ok(now) => now,
            Err(failure) => {
                self.handle_failure(&failure).await?;
                return Ok(false);
            }
        };

        let found = compare(&log.record.baseline, &now);
        let output = &mut self.session.output;
        for line in found.ended {
            if self.told.insert(line.clone()) {
                output.line(format!("  note: {}", one_line(&line)))?;
            }
        }

        if found.different.is_empty() {
            let running = match found.running {
                1 => "1 container still running".to_owned(),
                running => format!("{running} containers still running"),
            };
            output.line(format!("  {running}; all objects unchanged."))?;
            return Ok(true);
        }

        for line in &found.different {
            output.line(format!("  changed: {}", one_line(line)))?;
        }
        let back = match log.record.goal.direction {
            Direction::Takeover => {
                "revert with 'skep takeover undo', or if the changes were intended, continue with \
                                    'skep takeover run --accept-changes'"
            }
            Direction::Undo => {
                "if the changes were intended, continue with 'skep takeover undo --accept-changes'"
            }
        };
        Err(Failure::Invalid(format!(
            "stopped: {} since the start of the takeover; {back}",
            counted(found.different.len(), "difference")
        )))
    }

    /// Returns whether the run must stop because `step` belongs to a phase after its last one, and
    /// tells the user if so. Fails if `step` belongs to a phase before its first one. An undo has
    /// no such bounds.
    fn is_held(&mut self, step: &Step, view: &SwarmView) -> Result<bool, Failure> {
        let phase = step.phase();
        if self.wanted.direction == Direction::Undo {
            return Ok(false);
        }
        let action = describe::action(step, view);
        if self.bounds.first.is_some_and(|first| phase < first) {
            return Err(Failure::Invalid(format!(
                "run the phase '{}' first: {action}",
                phase.name()
            )));
        }
        let Some(last) = self.bounds.last.filter(|last| phase > *last) else { return Ok(false) };
        self.session.output.line(format!(
            "Phase '{}' finished. Next step of 'skep takeover run': {action}.",
            last.name()
        ))?;
        Ok(true)
    }

    /// Makes a change, once the operator agrees. While its effect is not seen it is made again.
    async fn make(&mut self, step: &Step, view: &SwarmView, log: &mut Log) -> Result<(), Failure> {
        if *step == Step::Join {
            let text = "this skepd was removed from the swarm; run 'skep takeover run' with --docker-socket or --join";
            return Err(Failure::Invalid(text.into()));
        }
        if self.performed.as_ref() == Some(step) {
            let again = format!("no effect yet: {}; retrying", describe::action(step, view));
            self.progress_timeout.wait(&again, false)?;
        } else {
            self.announce(step, view)?;
            self.performed = Some(step.clone());
            log.record = log.file.update(
                || log.record.clone(),
                |record| {
                    record.phase = step.phase();
                    if let Step::Demote(id) = step {
                        let ready = view.node(id).is_some_and(|node| node.ready);
                        record.goal.demoted.insert(id.clone(), ready);
                    }
                },
            )?;
        }
        match act::perform(step, &self.session.connection).await {
            Ok(()) => self.progress_timeout.pause().await?,
            Err(failure) => self.handle_failure(&failure).await?,
        }
        Ok(())
    }

    /// Prints the next step, and continues only if the operator agrees.
    fn announce(&mut self, step: &Step, view: &SwarmView) -> Result<(), Failure> {
        if let Some(caution) = describe::caution(step, view, self.wanted.direction) {
            self.session.output.line(caution)?;
        }
        let action = describe::action(step, view);
        let part = match self.wanted.direction {
            Direction::Takeover => step.phase().name(),
            Direction::Undo => "undo".to_owned(),
        };
        self.session.output.line(format!("[{part}] {action}"))?;
        if self.options.yes || input::confirmed("Continue? [y/N] ")? {
            return Ok(());
        }
        let on = next_commands(self.wanted.direction);
        Err(Failure::Paused(format!("stopped before this step: {action}; {on}")))
    }

    /// Tells the operator what he can do about a wait.
    async fn explain_wait(
        &mut self,
        condition: &WaitCondition,
        view: &SwarmView,
    ) -> Result<(), Failure> {
        // Once: the number of managers changes while they are waited for.
        let needs_operator =
            matches!(condition, WaitCondition::OwnPromotion | WaitCondition::Managers { .. });
        if !needs_operator || !self.told.insert("what to type".into()) {
            return Ok(());
        }
        let Session { connection, output } = &mut self.session;
        if *condition == WaitCondition::OwnPromotion {
            output.line("Run this command on a manager:")?;
            let promote = command(["docker", "node", "promote", &view.own]);
            return output.line(format!("\n    {promote}\n"));
        }
        let WaitCondition::Managers { want, .. } = condition else { return Ok(()) };
        // Without it the operator has 'skep swarm join-token manager'.
        let (Ok(cluster), Ok(status)) = (
            cluster(connection).await,
            connection.daemon().get_status(connection.request(GetStatusRequest {})).await,
        ) else {
            return Ok(());
        };
        let tokens = cluster.root_ca.and_then(|ca| ca.join_tokens).unwrap_or_default();
        output.line(describe::quorum(*want))?;
        output.line(
            "Run this command on the machine of each further Skep manager, with skepd running:",
        )?;
        let addr = status.into_inner().advertise_addr;
        let join = command(["skep", "swarm", "join", "--token", &tokens.manager, &addr]);
        output.line(format!("\n    {join}\n"))
    }

    async fn finish(&mut self, log: Log, view: &SwarmView) -> Result<(), Failure> {
        let Log { file, record, _lock } = log;
        if record.goal.direction == Direction::Takeover {
            self.warn_of_old_connections().await?;
        }
        let output = &mut self.session.output;
        if file.remove_backup()? {
            output.line("The unsealed backup from before the takeover is deleted.")?;
        }

        if record.goal.direction == Direction::Takeover {
            file.update(|| record.clone(), |record| record.phase = Phase::Finish)?;
            let managers = view.managers(Kind::Skep).count();
            output.line(describe::quorum(managers))?;
            if view.node(&view.own).is_some_and(|node| node.partner.is_some()) {
                output.line("For 'docker service' and 'docker stack', run 'skep docker-context enable' on each manager.")?;
            }
            return output.line(
                "Done: all managers are Skep managers. To revert at any time, run 'skep takeover undo'.",
            );
        }

        // After an undo, this skepd's node is still listed, and the engine has to remove it.
        let removed = match &self.join_options.docker_socket {
            Some(socket) => engine::remove_node(socket, &record.own).await,
            None => {
                Err(Failure::Invalid("the node of this skepd is still in the node list".into()))
            }
        };
        if let Err(failure) = removed {
            let remove = command(["docker", "node", "rm", "--force", &record.own]);
            eprintln!("{failure}; remove it on a Docker manager: {remove}");
        }
        file.remove()?;
        output.line("Done: all managers are stock managers.")
    }
}

fn explain_timeout(condition: &WaitCondition, view: &SwarmView) {
    if let WaitCondition::Worker(id) = condition
        && let Some(engine) = view.node(id).filter(|node| node.kind == Kind::Stock)
    {
        eprintln!(
            "If the log of Docker on {} ends with 'Stopping manager', restart Docker there. Its \
             containers restart too.",
            one_line(&engine.name)
        );
    }
}

/// Describes the changes that a run would make, one per line.
pub fn plan_lines(view: SwarmView, goal: Goal) -> Vec<String> {
    let steps = forecast(view.clone(), goal);
    let mut lines = Vec::new();
    for step in &steps {
        let waits_for_operator = matches!(
            step,
            Step::Await(WaitCondition::Managers { .. } | WaitCondition::OwnPromotion)
        );
        if step.changes() || waits_for_operator {
            lines.push(describe::action(step, &view));
        }
    }
    if steps.last() == Some(&Step::Join) {
        lines.push("plan the other steps, once this skepd is a member".into());
    }
    lines
}
