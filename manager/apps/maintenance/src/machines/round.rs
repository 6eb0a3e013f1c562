//! The leader's loop that takes a round from one machine to the next.
//!
//! 1. `Waiting`: until the swarm is healthy, and no other work runs.
//! 2. `Emptying`: the machine's tasks move or stop. A restart of `skepd` skips this.
//! 3. `Restarting`: a leader on that machine hands over. The machine gets its command until its
//!    report shows a new boot. The phase is stored first, so no other machine can get one.
//!
//! The last machine is followed by one more wait for a healthy swarm.

use std::time::Duration;

use parking_lot::Mutex;
use skep_control::control::errors::ControlError;
use skep_objects::task::containers::reporter;
use skep_proto::{
    skep::{
        EmptyMachineRequest, MachineCommand, RebootRound, RebootedMachine, reboot_round::Phase,
    },
    swarmkit::Node,
};
use skep_records::reboots;
use skep_resource_usage::Samples;
use skep_store::{Tx, View};
use skep_work::Activity;
use tokio::time::Instant;
use tonic::{Code, Status};
use tracing::{info, warn};

use super::{
    obstacles::{self, Obstacle},
    start::{why_unable, window_opened_at},
    stop::{self, RETURN_SECONDS},
};
use crate::{
    Maintenance,
    pace::{self, BUSY_INTERVAL, IDLE_INTERVAL, Pace},
};

/// How long a reboot round waits for a healthy swarm. A round in a maintenance window waits for as
/// long as the window is open.
const WAIT_SECONDS: i64 = 30 * 60;
/// The time for tasks to move. It covers the pull of a large image.
const MOVE_SECONDS: i64 = 5 * 60;
/// The interval between expensive steps: a diagnosis asks all managers, and a command runs a
/// program.
const SLOW_INTERVAL: Duration = Duration::from_secs(3);

/// How long a machine may keep reporting after a command before the command counts as lost.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);

/// Carries out reboot rounds. Never returns, and is safe to drop.
pub async fn run(maintenance: &Maintenance) {
    let mut pace = Pace::new(&maintenance.clock, Activity::Reboots, "the round");
    // The last leader may just have sent a command, so this one begins as if it had sent one.
    let commanded_at = Mutex::new(Instant::now());
    loop {
        let changes = pace::watch::<RebootRound>(&maintenance.store);
        let result = pass(maintenance, pace.is_settled(), &commanded_at).await;
        pace.wait(result, changes).await;
    }
}

pub(super) async fn pass(
    maintenance: &Maintenance,
    is_settled: bool,
    commanded_at: &Mutex<Instant>,
) -> Result<Duration, Status> {
    maintenance.remove_damaged::<RebootRound>().await?;
    let view = maintenance.store.view();
    let round = reboots::round(&view).map_err(ControlError::from)?;
    if reboots::has_ended(&round) {
        if is_settled {
            maintenance.start_due_round(&round).await?;
        }
        return Ok(IDLE_INTERVAL);
    }
    let step = Step { maintenance, view: &view, round: &round, is_settled, commanded_at };
    let Some(machine) = reboots::current(&round) else {
        return step.finish().await.map(|()| SLOW_INTERVAL);
    };
    let Some(node) = view.get_text::<Node>(&machine.node_id) else {
        let why = format!("node {} was removed", machine.hostname);
        return step.enter(Phase::Failed, why).await.map(|()| BUSY_INTERVAL);
    };
    match round.phase() {
        Phase::Emptying => step.empty(machine, node).await.map(|()| BUSY_INTERVAL),
        Phase::Restarting => step.restart(machine, node).await.map(|()| SLOW_INTERVAL),
        Phase::Waiting => step.begin_turn(machine, node).await.map(|()| SLOW_INTERVAL),
        Phase::Done | Phase::Failed | Phase::Cancelled | Phase::Postponed => Ok(IDLE_INTERVAL),
    }
}

/// One look at a round that has not ended.
struct Step<'s> {
    maintenance: &'s Maintenance,
    view: &'s View,
    round: &'s RebootRound,
    is_settled: bool,
    commanded_at: &'s Mutex<Instant>,
}

impl Step<'_> {
    /// Takes the next machine out, unless something holds its reboot back.
    async fn begin_turn(&self, machine: &RebootedMachine, node: &Node) -> Result<(), Status> {
        // A round that a window has started takes a machine out only while its window is open.
        if self.round.is_automatic && window_opened_at(node, self.maintenance.now()).is_none() {
            return self.enter(Phase::Postponed, self.round.message.clone()).await;
        }
        let samples = self.maintenance.reports.samples();
        // Somebody else may have made the restart since the round was planned.
        if let Some(report) = samples.of_machine(node) {
            let has_rebooted = report.boot_id != machine.boot_id;
            let has_new_daemon = report.run_id != machine.run_id && !report.is_daemon_outdated;
            if has_rebooted || (machine.daemon_only && has_new_daemon) {
                return self.end_turn().await;
            }
        }
        if let Some(obstacle) = self.first_obstacle(machine, node, &samples).await? {
            return self.wait(obstacle.to_string()).await;
        }
        let Some(report) = samples.of_machine(node) else { return self.wait(String::new()).await };
        let phase = if machine.daemon_only { Phase::Restarting } else { Phase::Emptying };
        let begin = |tx: &mut Tx, turn: &mut RebootedMachine| {
            (turn.boot_id, turn.run_id) = (report.boot_id, report.run_id);
            // The diagnosis has taken some time, in which other work may have begun.
            if let Some(work) = obstacles::running_work(tx, self.round, node, tx.now().seconds) {
                return Err(ControlError::Precondition(work.to_string()));
            }
            let request = EmptyMachineRequest {
                run_id: report.run_id,
                will_return: true,
                is_engine_only: false,
            };
            if turn.daemon_only {
                Ok(())
            } else {
                stop::begin(tx, &node.id, &request, MOVE_SECONDS)
            }
        };
        match self.enter_with(phase, String::new(), begin).await {
            Err(status) if status.code() == Code::FailedPrecondition => {
                self.wait(status.message().to_owned()).await
            }
            Ok(()) if self.round.is_automatic => {
                let action = if machine.daemon_only { "RestartDaemon" } else { "RebootMachine" };
                self.maintenance.manager.audit(action, machine.hostname.clone(), "");
                Ok(())
            }
            result => result,
        }
    }

    /// Returns the first reason why a machine's turn must not begin now.
    async fn first_obstacle(
        &self,
        machine: &RebootedMachine,
        node: &Node,
        samples: &Samples,
    ) -> Result<Option<Obstacle>, Status> {
        if let Some(why) = why_unable(samples, node) {
            return Ok(Some(Obstacle::Unable { node: machine.hostname.clone(), why }));
        }
        if let Some(obstacle) = self.why_it_must_stay(node) {
            return Ok(Some(obstacle));
        }
        if let Some(work) =
            obstacles::running_work(self.view, self.round, node, self.maintenance.now())
        {
            return Ok(Some(work));
        }
        // This comes last, because a diagnosis asks all managers.
        self.why_unhealthy(Some(node)).await
    }

    /// Waits until the tasks have left the machine.
    async fn empty(&self, machine: &RebootedMachine, node: &Node) -> Result<(), Status> {
        if let Some(why) = self.why_it_must_stay(node) {
            return self.call_off(Phase::Waiting, why.to_string()).await;
        }
        match reboots::open_stop(self.view, &node.id).map_err(ControlError::from)? {
            Some(stop) if stop.is_empty => self.enter(Phase::Restarting, String::new()).await,
            Some(_) => Ok(()),
            None => {
                let why = format!(
                    "{} has restarted, or somebody has changed its availability",
                    machine.hostname
                );
                self.enter(Phase::Failed, why).await
            }
        }
    }

    /// Sends the command until the machine goes, and then waits for its return.
    async fn restart(&self, machine: &RebootedMachine, node: &Node) -> Result<(), Status> {
        let samples = self.maintenance.reports.samples();
        let (report, name) = (samples.of_machine(node), &machine.hostname);
        let is_overdue = self.has_lasted(RETURN_SECONDS);
        let has_returned = machine.daemon_only || !reboots::is_stopped(self.view, &node.id);
        match report {
            // An unchanged run ID means that nothing has restarted on the machine yet.
            Some(report) if report.run_id == machine.run_id && is_overdue => {
                self.call_off(Phase::Failed, format!("{name} has not restarted")).await
            }
            Some(report) if report.run_id == machine.run_id => self.send(machine, node).await,
            Some(report) if has_returned => {
                if !machine.daemon_only && report.boot_id == machine.boot_id {
                    let why =
                        format!("skepd or Docker has restarted on {name}, but not the machine");
                    return self.enter(Phase::Failed, why).await;
                }
                info!(node = name, "a machine is back from its reboot");
                self.end_turn().await
            }
            // The machine sends no report, or does not take tasks yet.
            _ if is_overdue => {
                let why = format!("{name} has not returned within {} minutes", RETURN_SECONDS / 60);
                self.enter(Phase::Failed, why).await
            }
            _ => Ok(()),
        }
    }

    /// Tells the machine to restart, after a last check that the swarm can do without it.
    async fn send(&self, machine: &RebootedMachine, node: &Node) -> Result<(), Status> {
        let Maintenance { group, manager, reports, store, .. } = self.maintenance;
        // A manager whose disk has stalled must not count, and a deposed leader must send nothing.
        group.check_disks().await;
        group.read_barrier().await.map_err(ControlError::from)?;
        let members = group.members();
        if let Some(why) =
            obstacles::why_it_must_stay(&store.view(), &members, &reports.samples(), node)
        {
            // A machine that may be acting on an earlier command must not get tasks again.
            let may_be_restarting = self.commanded_at.lock().elapsed() < COMMAND_TIMEOUT;
            return if may_be_restarting {
                Ok(())
            } else {
                self.call_off(Phase::Waiting, why.to_string()).await
            };
        }
        let leads = members.iter().any(|member| member.leader && member.node_id == reporter(node));
        // The next leader continues the round, and sends the command.
        if leads && members.len() > 1 {
            return Ok(group.transfer(None).await.map_err(ControlError::from)?);
        }
        let command = MachineCommand { run_id: machine.run_id, daemon_only: machine.daemon_only };
        *self.commanded_at.lock() = Instant::now();
        match manager.command(reporter(node), command).await {
            Err(status) if status.code() == Code::FailedPrecondition => {
                let why = format!("{} has refused: {}", machine.hostname, status.message());
                self.call_off(Phase::Failed, why).await
            }
            // The machine may stop before it answers, so any other error proves nothing.
            _ => Ok(()),
        }
    }

    async fn end_turn(&self) -> Result<(), Status> {
        self.enter_with(Phase::Waiting, String::new(), |_, turn| {
            turn.is_done = true;
            Ok(())
        })
        .await
    }

    async fn finish(&self) -> Result<(), Status> {
        match self.why_unhealthy(None).await? {
            Some(why) => self.wait(why.to_string()).await,
            None => self.enter(Phase::Done, String::new()).await,
        }
    }

    fn why_it_must_stay(&self, node: &Node) -> Option<Obstacle> {
        let Maintenance { group, reports, .. } = self.maintenance;
        obstacles::why_it_must_stay(self.view, &group.members(), &reports.samples(), node)
    }

    /// Returns a service that is still starting, or else the first problem that `skep doctor`
    /// finds.
    async fn why_unhealthy(&self, next: Option<&Node>) -> Result<Option<Obstacle>, Status> {
        let manager = &self.maintenance.manager;
        match obstacles::starting_service(self.view, &manager.service_health().await?, next) {
            None => Ok(manager.problem().await?.map(Obstacle::Problem)),
            starting => Ok(starting),
        }
    }

    /// Records what the round waits for, or ends it after its time.
    async fn wait(&self, why: String) -> Result<(), Status> {
        // The wait for a machine with a window ends when that window closes.
        let has_window = self.round.is_automatic && reboots::current(self.round).is_some();
        if self.has_lasted(WAIT_SECONDS) && !has_window {
            let why = format!("it has waited for {} minutes: {why}", WAIT_SECONDS / 60);
            self.enter(Phase::Failed, why).await
        } else if why == self.round.message {
            Ok(())
        } else {
            self.enter(Phase::Waiting, why).await
        }
    }

    /// Whether the phase has lasted this long. It never has for a leader that has not settled.
    fn has_lasted(&self, seconds: i64) -> bool {
        let lasted = self.maintenance.now().abs_diff(self.round.phase_began_at);
        self.is_settled && lasted >= seconds.unsigned_abs()
    }

    /// Lets the machine that has its turn take tasks again.
    async fn call_off(&self, phase: Phase, why: String) -> Result<(), Status> {
        self.enter_with(phase, why, |tx, turn| stop::end(tx, &turn.node_id)).await
    }

    /// Stores the phase, unless the round has changed meanwhile.
    async fn enter(&self, phase: Phase, message: String) -> Result<(), Status> {
        self.enter_with(phase, message, |_, _| Ok(())).await
    }

    /// Stores the phase, and makes a change for the machine that has its turn. It does neither if
    /// the round has changed meanwhile.
    async fn enter_with(
        &self,
        phase: Phase,
        message: String,
        change: impl FnOnce(&mut Tx, &mut RebootedMachine) -> Result<(), ControlError>,
    ) -> Result<(), Status> {
        if phase == Phase::Failed {
            warn!(error = message, "a round of reboots has failed");
        }
        self.maintenance
            .change(self.round, |tx, round| {
                if let Some(turn) = round.machines.iter_mut().find(|machine| !machine.is_done) {
                    change(tx, turn)?;
                }
                if phase != round.phase() {
                    round.phase_began_at = tx.now().seconds;
                }
                (round.phase, round.message) = (phase.into(), message);
                Ok(())
            })
            .await
    }
}
