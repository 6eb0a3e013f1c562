//! Starts and cancels rounds.

use skep_control::control::{errors::ControlError, wanted};
use skep_cron::Window;
use skep_objects::{
    images::auto_update::REBOOT_WINDOW_LABEL, names::hostname, node::machines,
    task::containers::reporter,
};
use skep_proto::{
    pairing,
    skep::{RebootRound, RebootedMachine, StartRebootsRequest, reboot_round::Phase},
    swarmkit::Node,
};
use skep_records::{reboots, save};
use skep_resource_usage::Samples;
use skep_store::{Tables, Tx};
use tonic::Status;

use super::{
    obstacles::{self, Obstacle},
    stop,
};
use crate::Maintenance;

impl Maintenance {
    /// Starts a round with the machines of a request.
    pub(crate) async fn start_round(
        &self,
        request: &StartRebootsRequest,
    ) -> Result<RebootRound, Status> {
        let samples = self.reports.current_samples().await;
        let mut round = self.plan_round(&self.store.view(), &samples, request)?;
        if request.dry_run || round.machines.is_empty() {
            return Ok(round);
        }
        let warnings = std::mem::take(&mut round.warnings);
        Ok(RebootRound { warnings, ..self.write(|tx| create(tx, round)).await? })
    }

    /// Starts a round with the machines that need one, and whose window is open. Each window has
    /// one attempt.
    pub(super) async fn start_due_round(&self, last: &RebootRound) -> Result<(), Status> {
        let (view, now) = (self.store.view(), self.now());
        let due: Vec<_> = machines(&view).filter(|node| is_due(node, last, now)).collect();
        if due.is_empty() {
            return Ok(());
        }
        // Obstacles are not checked here. They show as the reason for which the round waits.
        let samples = self.reports.samples();
        let request = StartRebootsRequest { if_needed: true, ..Default::default() };
        let able = due.into_iter().filter(|node| why_unable(&samples, node).is_none());
        let machines = self.in_order(able.collect(), &samples, &request);
        if machines.is_empty() || stop::check_managers(&view).is_err() {
            return Ok(());
        }
        let round = RebootRound { machines, is_automatic: true, ..Default::default() };
        self.write(|tx| create(tx, round)).await.map(drop)
    }

    /// Ends the round. A machine that may have got its command is still waited for.
    pub(crate) async fn cancel_round(&self) -> Result<RebootRound, Status> {
        self.write(|tx| {
            let mut round = reboots::round(tx)?;
            let current = reboots::current(&round).cloned().unwrap_or_default();
            match round.phase() {
                _ if reboots::has_ended(&round) => return Ok(round),
                // The round continues, but without the machines that have not had their turn.
                Phase::Restarting => {
                    round.machines.retain(|machine| machine.is_done || *machine == current);
                }
                phase => {
                    if phase == Phase::Emptying {
                        stop::end(tx, &current.node_id)?;
                    }
                    round.set_phase(Phase::Cancelled);
                    round.phase_began_at = tx.now().seconds;
                    round.message.clear();
                }
            }
            save(tx, &round)?;
            Ok(round)
        })
        .await
    }

    fn plan_round(
        &self,
        tables: &Tables,
        samples: &Samples,
        request: &StartRebootsRequest,
    ) -> Result<RebootRound, ControlError> {
        stop::check_managers(tables)?;
        if obstacles::is_locked(tables) {
            return Err(ControlError::Precondition(Obstacle::Locked.to_string()));
        }
        for id in &request.node_ids {
            wanted::<Node>(tables, id)?;
        }

        // A machine that cannot take part is an error if the request names it, and a warning
        // otherwise.
        let is_named =
            |node: &Node| request.node_ids.iter().any(|id| *id == node.id || id == reporter(node));
        let (mut able, mut warnings, members) = (Vec::new(), Vec::new(), self.group.members());
        for node in machines(tables).filter(|node| request.node_ids.is_empty() || is_named(node)) {
            let name = hostname(node);
            match why_unable(samples, node) {
                Some(why) if is_named(node) => {
                    return Err(ControlError::Precondition(format!("{name}: {why}")));
                }
                Some(why) => warnings.push(format!("{name} is left out: {why}")),
                None => able.push(node),
            }
        }
        if able.is_empty() {
            let why = warnings.first().map_or("the swarm has no machines", String::as_str);
            return Err(ControlError::Precondition(why.to_owned()));
        }

        let machines = self.in_order(able, samples, request);
        let mut nodes = machines.iter().filter_map(|turn| tables.get_text::<Node>(&turn.node_id));
        if nodes.any(|node| obstacles::is_one_of_two(&members, node)) {
            return Err(ControlError::Precondition(Obstacle::TwoManagers.to_string()));
        }
        Ok(RebootRound { machines, warnings, ..Default::default() })
    }

    /// Returns the turns of the machines that the request covers: workers first, and the leader
    /// last.
    fn in_order(
        &self,
        mut nodes: Vec<&Node>,
        samples: &Samples,
        request: &StartRebootsRequest,
    ) -> Vec<RebootedMachine> {
        let members = self.group.members();
        let member = |node: &Node| members.iter().find(|member| member.node_id == reporter(node));
        nodes.sort_by_key(|node| (member(node).map(|member| member.leader), hostname(node)));
        nodes.into_iter().filter_map(|node| turn(node, samples, request)).collect()
    }
}

/// Plans the turn of a machine in a round. Returns `None` if the machine does not report, or needs
/// no restart.
fn turn(node: &Node, samples: &Samples, request: &StartRebootsRequest) -> Option<RebootedMachine> {
    let report = samples.of_machine(node)?;
    let reboots = !request.daemon_only && (report.needs_reboot || !request.if_needed);
    // With `--if-needed`, a machine that is not rebooted gets a turn only for an outdated `skepd`.
    if request.if_needed && !reboots && !report.is_daemon_outdated {
        return None;
    }
    Some(RebootedMachine {
        node_id: node.id.clone(),
        hostname: hostname(node).to_owned(),
        daemon_only: !reboots,
        boot_id: report.boot_id,
        run_id: report.run_id,
        ..Default::default()
    })
}

/// Whether the node's window is open, and the `last` round has not used up its attempt.
fn is_due(node: &Node, last: &RebootRound, now: i64) -> bool {
    let Some(opened_at) = window_opened_at(node, now) else { return false };
    // The last phase of a round is its end.
    let has_ended_in_window = (opened_at..=now).contains(&last.phase_began_at);
    if !has_ended_in_window {
        return true;
    }
    // A round that has failed or was cancelled uses up the attempt of each open window.
    if matches!(last.phase(), Phase::Failed | Phase::Cancelled) {
        return false;
    }
    let has_had_turn = last.machines.iter().any(|turn| turn.node_id == node.id && turn.is_done);
    !has_had_turn
}

/// Returns when the node's reboot window opened, if it is open now.
pub fn window_opened_at(node: &Node, now: i64) -> Option<i64> {
    Window::from_label(pairing::label(node, REBOOT_WINDOW_LABEL)?).ok()??.opened_at(now)
}

/// Returns why the leader cannot restart anything on this machine, or `None` if it can.
pub fn why_unable(samples: &Samples, node: &Node) -> Option<&'static str> {
    if skep_objects::node::is_simulated(node) {
        return Some("it is simulated, and has no machine to restart");
    }
    let Some(report) = samples.of_node(node) else {
        return Some("no skepd with a Docker Engine reports from there");
    };
    let Some(machine) = &report.machine else {
        return Some("its skepd is too old; run 'systemctl restart skepd' there after an upgrade");
    };
    if report.access() != skep_proto::skep::ContainerAccess::All {
        return Some("it is turned off by --container-access of skepd there");
    }
    if !machine.has_systemd {
        return Some("its skepd does not run as skepd.service");
    }
    None
}

fn create(tx: &mut Tx, round: RebootRound) -> Result<RebootRound, ControlError> {
    let last = reboots::round(tx)?;
    // A request takes the place of a window's round that is still waiting.
    let gives_way = last.is_automatic && last.phase() == Phase::Waiting && !round.is_automatic;
    if !reboots::has_ended(&last) && !gives_way {
        return Err(ControlError::Precondition(
            "machines are being rebooted already; see 'skep doctor', or run 'skep node reboot --cancel'"
                .to_owned(),
        ));
    }
    let now = tx.now().seconds;
    let round =
        RebootRound { number: last.number + 1, created_at: now, phase_began_at: now, ..round };
    save(tx, &round)?;
    Ok(round)
}
