//! Machines that need a reboot or a restart of `skepd`, and the round that does that.

use skep_diagnosis::{
    Action, ActionKind, Finding, Id, Object, ObjectKind, Risk, Severity, Title, title,
};
use skep_objects::{
    images::auto_update::{REBOOT_WINDOW_LABEL, schedule_in},
    node::machines,
};
use skep_proto::{
    pairing,
    skep::{MachineReport, MachineStop, RebootRound, reboot_round::Phase},
    swarmkit::Node,
};
use skep_records::{ReadResult as _, list_readable, reboots};
use skep_store::Tables;

use super::{Facts, nodes::shown, objects};

/// A round that has failed is shown for this long.
const FAILURE_SECONDS: i64 = 3 * 24 * 3600;

/// Reports the machines that need a reboot, and those whose running `skepd` is not the installed
/// one.
pub fn needed(facts: &Facts<'_>) -> Vec<Finding> {
    let Some((tables, samples)) = facts.tables.zip(facts.samples) else { return Vec::new() };
    let having = |has: fn(&MachineReport) -> bool| {
        Vec::from_iter(machines(tables).filter(|node| samples.of_machine(node).is_some_and(has)))
    };
    let reboot = need(
        tables,
        &having(|machine| machine.needs_reboot),
        (Id::RebootNeeded, title!("the machine needs a reboot")),
        "installed updates take effect only after a reboot of",
    );
    let restart = need(
        tables,
        &having(|machine| machine.is_daemon_outdated),
        (Id::DaemonOutdated, title!("skepd needs a restart")),
        "the running skepd is not the one that is installed on",
    );
    reboot.into_iter().chain(restart).collect()
}

fn need(tables: &Tables, nodes: &[&Node], (id, title): (Id, Title), what: &str) -> Option<Finding> {
    nodes.first()?;

    let has_window =
        |node: &&Node| pairing::label(node, REBOOT_WINDOW_LABEL).and_then(schedule_in).is_some();
    let round = reboots::round(tables).unreadable_as_absent();
    let is_postponed = round.phase() == Phase::Postponed;
    let is_in_round =
        |node: &&Node| round.machines.iter().any(|machine| machine.node_id == node.id);
    if !reboots::has_ended(&round) && nodes.iter().all(is_in_round) {
        return None;
    }

    let is_planned =
        nodes.iter().all(has_window) && !is_postponed && round.phase() != Phase::Failed;
    let mut what = format!("{what} {}", shown(nodes));
    if is_planned {
        what.push_str("; that happens in the next window");
    } else if is_postponed {
        what.push_str(&format!("; the last window was missed: {}", round.message));
    }

    let (risk, option) = if id == Id::RebootNeeded {
        (Risk::StopsTasks, None)
    } else {
        (Risk::None, Some("--daemon-only"))
    };
    let words = ["node", "reboot", "--all", "--if-needed"].into_iter().chain(option);
    let severity = if is_planned { Severity::Note } else { Severity::Warning };
    Some(
        Finding::new(id, severity, title, what)
            .advice(risk, "To do that now, on one machine at a time:")
            .actions([Action::skep(risk, ActionKind::RebootNode, words)])
            .objects(objects::nodes(nodes)),
    )
}

/// Reports the machines that are stopped, and a round of reboots that is running or has failed.
pub fn rounds(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let mut found = Vec::new();

    let stops = list_readable::<MachineStop>(tables, &[]).filter(|stop| stop.returned_at == 0);
    let stopped = Vec::from_iter(
        stops.filter_map(|stop| tables.get_text::<Node>(&stop.node_id)).map(|node| &**node),
    );
    if !stopped.is_empty() {
        let what = format!(
            "drained for a shutdown, and active again when it is back: {}",
            shown(&stopped)
        );
        let title = title!("the machine has shut down, or is rebooting");
        found.push(
            Finding::new(Id::Rebooting, Severity::Note, title, what)
                .objects(objects::nodes(&stopped)),
        );
    }

    let Ok(round) = reboots::round(tables) else { return found };
    found.extend(in_progress(&round));
    found.extend(failed(&round, skep_https::seconds(facts.now)));
    found
}

/// Reports a round that has not ended, for the machines whose turn is still to come.
fn in_progress(round: &RebootRound) -> Option<Finding> {
    let (title, what) = if round.phase() == Phase::Waiting && !round.message.is_empty() {
        (
            title!("a round of reboots waits"),
            format!("the round of reboots waits: {}", round.message),
        )
    } else {
        let machine = reboots::current(round).filter(|_| !reboots::has_ended(round))?;
        let what = format!("a round of reboots has reached {}", machine.hostname);
        (title!("a round of reboots runs"), what)
    };

    let left = round.machines.iter().filter(|machine| !machine.is_done);
    let left =
        left.map(|machine| Object::new(ObjectKind::Node, &machine.node_id, &machine.hostname));
    let cancel =
        Action::skep(Risk::None, ActionKind::CancelReboots, ["node", "reboot", "--cancel"]);
    Some(
        Finding::new(Id::Rebooting, Severity::Note, title, what)
            .advice(Risk::None, "It continues by itself. To end it:")
            .actions([cancel])
            .objects(left),
    )
}

fn failed(round: &RebootRound, now: i64) -> Option<Finding> {
    let is_recent = now - round.phase_began_at < FAILURE_SECONDS;
    (round.phase() == Phase::Failed && is_recent).then(|| {
        let done = round.machines.iter().filter(|machine| machine.is_done).count();
        let what = format!(
            "the round of reboots has stopped after {done} of {} machines: {}",
            round.machines.len(),
            round.message
        );
        Finding::warning(Id::RebootFailed, title!("a round of reboots has failed"), what).advice(
            Risk::None,
            "No further machine is rebooted. Check that one, and see 'skep doctor'.",
        )
    })
}
