//! Why a round must not take the next machine out now. Pure.

use std::collections::BTreeSet;

use skep_deployer::history::is_unfinished;
use skep_objects::{
    cluster,
    containers::reporter,
    names::{self, hostname},
    node::{is_drained, machines},
    service::is_job,
    task::is_of_job,
    update_phase::UpdatePhase,
};
use skep_proto::{
    moves::Drain,
    skep::{Deployment, MachineStop, ServiceHealth, service_health::Level},
    swarmkit::{Node, Service},
};
use skep_raft_group::MemberState;
use skep_resources::{backups::open_runs, image_updates, list_readable, reboots, volumes};
use skep_store::Tables;

use super::stop;

pub const LOCKED: &str = "the swarm is locked, so a manager would wait for its key after each \
    restart; restart one machine at a time by hand, and run 'skep swarm unlock' there";
pub const TWO_MANAGERS: &str =
    "of two managers, neither can stop without a loss of the quorum; add a third, or demote one";

/// Whether a manager that restarts needs the unlock key.
pub fn is_locked(tables: &Tables) -> bool {
    cluster::get(tables).is_some_and(|cluster| cluster::unlock_key(cluster).is_some())
}

/// Whether the machine is one of two managers. A single manager has no quorum to keep.
pub fn is_one_of_two(members: &[MemberState], node: &Node) -> bool {
    members.len() == 2 && members.iter().any(|member| member.node_id == reporter(node))
}

/// Why the swarm cannot do without this machine now.
pub fn absence(tables: &Tables, members: &[MemberState], node: &Node) -> Option<String> {
    let mut others = members.iter().filter(|member| member.node_id != reporter(node));
    if let Some(member) = others.find(|member| !member.reachable || member.learner) {
        let name = volumes::hostname(tables, &member.node_id);
        return Some(format!("manager {name} does not answer, or is still joining"));
    }
    let is_away = |other: &&Node| {
        other.id != node.id
            && (reboots::is_stopped(tables, &other.id) || !other.is_ready() && !is_drained(other))
    };
    if let Some(other) = machines(tables).find(is_away) {
        return Some(format!("node {} is not ready", hostname(other)));
    }
    let reasons = [(is_locked(tables), LOCKED), (is_one_of_two(members, node), TWO_MANAGERS)];
    reasons.into_iter().find_map(|(applies, reason)| applies.then(|| reason.to_owned()))
}

/// The work that a reboot of this machine would interrupt.
pub fn work(tables: &Tables, node: &Node) -> Option<String> {
    let is_changing = |service: &&Service| {
        let phase = UpdatePhase::of(service);
        matches!(phase, UpdatePhase::Updating | UpdatePhase::RollingBack) || phase.is_canary_step()
    };
    if let Some(run) = open_runs(tables).first() {
        Some(format!("{} has not ended", run.title()))
    } else if volumes::operations(tables).iter().any(|operation| !operation.has_ended()) {
        Some("a volume is being moved or copied".to_owned())
    } else if let Some(deployment) = list_readable::<Deployment>(tables, &[]).find(is_unfinished) {
        Some(format!("stack {} is being deployed", deployment.stack))
    } else if !image_updates::updates(tables).iter().all(image_updates::has_ended) {
        Some("an image is being updated".to_owned())
    } else if let Some(service) =
        tables.all::<Service>().map(|service| &**service).find(is_changing)
    {
        Some(format!("service {} is being updated", names::service(service)))
    } else if let Some(other) = machines(tables).find(|other| Drain::of(other).is_some()) {
        Some(format!("node {} is being drained", hostname(other)))
    } else {
        let job = stop::tasks(tables, node).find(|task| is_of_job(task))?;
        Some(format!("task {} of a job runs on {}", names::task(job), hostname(node)))
    }
}

/// A service that is still starting, of those on the next machine and on the last ones.
pub fn starting(tables: &Tables, health: &[ServiceHealth], next: Option<&Node>) -> Option<String> {
    let stopped = list_readable::<MachineStop>(tables, &[]).flat_map(|stop| stop.service_ids);
    let tasks = next.into_iter().flat_map(|node| stop::tasks(tables, node));
    let ids = BTreeSet::from_iter(stopped.chain(tasks.map(|task| task.service_id.clone())));
    let mut changing = health
        .iter()
        .filter(|health| health.level() == Level::Changing && ids.contains(&health.service_id));
    changing.find_map(|health| {
        let service = tables.get_text::<Service>(&health.service_id)?;
        (!is_job(service)).then(|| format!("service {} is starting", names::service(service)))
    })
}
