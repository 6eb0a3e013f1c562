//! Machines with a daemon and a Docker Engine.

use skep_diagnosis::{Action, ActionKind, Finding, Id, Risk, finding::shortened, title};
use skep_membership::pairing::{constraint_form, managers_without_pairs, worker_only_services};
use skep_objects::{names, node::is_paired_daemon};
use skep_proto::{
    pairing::{PLACEMENT_ROLE_LABEL, is_placed_as_worker, partner_id},
    role_constraint::Form,
    swarmkit::{Node, NodeRole},
};

use super::{Facts, actions, name, nodes::shown, objects};

/// A busy engine answers within this time.
const BUSY_SECONDS_MAX: u64 = 60;

/// Daemons that cannot pair with their engine.
pub fn engines(facts: &Facts<'_>) -> Vec<Finding> {
    let failed = facts.reports().filter(|(_, report)| !report.engine_problem.is_empty());
    let findings = failed.map(|(manager, report)| {
        let what = format!("skepd on {} has a problem with its Docker Engine", name(manager));
        // The daemon, which may have any version, sends the cause and then its advice.
        let text = &report.engine_problem;
        let (cause, advice) = text.split_at(text.find(". ").map_or(text.len(), |end| end + 1));
        Finding::warning(Id::Engine, title!("skepd has a problem with its Docker Engine"), what)
            .quote(cause)
            .advice(Risk::Unknown, advice.trim_start())
            .objects([objects::manager(manager)])
    });
    findings.collect()
}

/// Whether the machine runs and its engine does not: the daemon reports that it cannot reach it.
pub(super) fn has_stopped_engine(facts: &Facts<'_>, node: &Node) -> bool {
    let report = facts.samples.and_then(|samples| samples.of_node(node));
    !node.is_ready() && report.is_some_and(|report| !report.problem.is_empty())
}

/// Whether the engine accepts connections and does not answer. One that still sends heartbeats may
/// only be busy.
pub(super) fn has_frozen_engine(facts: &Facts<'_>, node: &Node) -> bool {
    let report = facts.samples.and_then(|samples| samples.of_node(node));
    let seconds = report.map_or(0, |report| report.engine_silent_seconds);
    seconds >= BUSY_SECONDS_MAX || (seconds > 0 && !node.is_ready())
}

/// Engines that were demoted and still run their manager. They get no tasks in that state.
pub fn demoted_engines(facts: &Facts<'_>) -> Vec<Finding> {
    let managing = facts.reports().filter(|(_, report)| report.is_engine_manager);
    let findings = managing.filter_map(|(manager, _)| {
        let tables = facts.tables?;
        let engine_id = partner_id(tables.get_text::<Node>(&manager.node_id)?)?;
        let engine = tables
            .get_text::<Node>(engine_id)
            .filter(|engine| engine.role() == NodeRole::Worker)?;
        let what =
            format!("the Docker Engine on {} has not stopped its manager yet", name(manager));
        let advice = "If this lasts for minutes, restart Docker there. Its containers restart too:";
        let title = title!("the demoted engine still runs its manager");
        Some(
            Finding::warning(Id::EngineStillManager, title, what)
                .advice(Risk::StopsTasks, advice)
                .actions([Action::run(Risk::StopsTasks, ["systemctl", "restart", "docker"])])
                .objects([objects::node(engine)]),
        )
    });
    findings.collect()
}

/// Workers whose engine runs without its daemon. They look ready, but cannot be promoted.
pub fn daemons(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let is_stopped = |node: &&Node| {
        let engine = partner_id(node).and_then(|id| tables.get_text::<Node>(id));
        is_paired_daemon(node)
            && node.role() == NodeRole::Worker
            && !node.is_ready()
            && engine.is_some_and(|engine| engine.is_ready())
    };
    let stopped: Vec<&Node> = tables.all::<Node>().map(|node| &**node).filter(is_stopped).collect();
    if stopped.is_empty() {
        return Vec::new();
    }
    let what = format!("tasks run, but skepd is down on {}", shown(&stopped));
    let advice = "Start skepd there.";
    let last_resort = "If it was uninstalled, remove it from the swarm; the engine stays:";
    vec![
        Finding::warning(Id::DaemonDown, title!("skepd is down"), what)
            .advice(Risk::None, advice)
            .advice(Risk::StopsTasks, last_resort)
            .actions(stopped.iter().copied().map(actions::remove_node))
            .objects(objects::nodes(&stopped)),
    ]
}

/// Managers that count as workers in constraints, with the services that would leave them.
pub fn placed_as_workers(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let findings = tables.all::<Node>().filter(|node| is_placed_as_worker(node)).map(|node| {
        let services: Vec<&str> = worker_only_services(tables, node).map(names::service).collect();
        let what = format!(
            "the manager {} counts as a worker in constraints, so node.role==manager does not \
             match it",
            shown(&[node])
        );
        let advice = if services.is_empty() {
            "No service depends on that. Switch it:".to_owned()
        } else {
            format!(
                "These services need a worker, and their tasks leave it when you switch: {}. \
                 Remove their role constraint to keep them there. Then switch it:",
                shortened(&services)
            )
        };
        let args = ["update", "--label-rm", PLACEMENT_ROLE_LABEL];
        let switch =
            actions::on_node(Risk::StopsTasks, ActionKind::UpdateNode, &args, objects::node(node));
        let title = title!("the manager counts as a worker in constraints");
        Finding::warning(Id::PlacedAsWorker, title, what)
            .advice(Risk::StopsTasks, advice)
            .actions([switch])
            .objects([objects::node(node)])
    });
    findings.collect()
}

/// Managers that do not know pairs, beside paired ones.
pub fn mixed_managers(facts: &Facts<'_>) -> Vec<Finding> {
    let tables = facts.tables.filter(|tables| constraint_form(tables) == Form::Label);
    let findings = tables.map(|tables| {
        let managers: Vec<&Node> = managers_without_pairs(tables).collect();
        let what = format!(
            "stock managers see paired managers as workers: {}",
            shown(&managers)
        );
        let advice = "Running tasks are safe. Do not deploy role constraints while one of them is the leader. Finish the \
                      takeover or the upgrade.";
        let title = title!("some managers see paired managers as workers");
        Finding::warning(Id::MixedManagers, title, what)
            .advice(Risk::None, advice)
            .objects(objects::nodes(&managers))
    });
    findings.into_iter().collect()
}
