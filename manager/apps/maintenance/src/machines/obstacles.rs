//! Why a round must not take the next machine out now. Pure.

use std::collections::BTreeSet;

use skep_objects::{
    cluster,
    names::{self, hostname},
    node::{is_drained, machines},
    service::{is_job, update_phase::UpdatePhase},
    task::{containers::reporter, is_of_job},
};
use skep_proto::{
    moves::Drain,
    skep::{MachineStop, RebootRound, ServiceHealth, service_health::Level},
    swarmkit::{Node, Service},
};
use skep_raft_group::MemberState;
use skep_records::{claims::Work, list_readable, reboots, volumes};
use skep_resource_usage::Samples;
use skep_store::Tables;

use super::stop;

/// Why a machine must not restart now. The string in a variant is a name, unless its comment says
/// otherwise.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error("manager {0} does not answer, or is still joining")]
    ManagerAway(String),
    #[error("node {0} is not ready")]
    NodeAway(String),
    #[error(
        "the swarm is locked, so a manager would wait for its key after each reboot; reboot one \
         machine at a time by hand, and run 'skep swarm unlock' there"
    )]
    Locked,
    #[error(
        "of two managers, neither can stop without a loss of the quorum; add a third, or demote one"
    )]
    TwoManagers,
    #[error("{program} is running on {node}")]
    Busy { node: String, program: String },
    /// The text describes work that has a conflicting claim.
    #[error("{0}")]
    Work(String),
    #[error("service {0} is being updated")]
    ServiceUpdate(String),
    #[error("node {0} is being drained")]
    Drain(String),
    #[error("task {task} of a job runs on {node}")]
    Job { task: String, node: String },
    #[error("service {0} is starting")]
    Starting(String),
    #[error("{node}: {why}")]
    Unable { node: String, why: &'static str },
    /// The text is the problem, as `skep doctor` says it.
    #[error("{0}")]
    Problem(String),
}

/// Returns whether the cluster has an unlock key (autolock), which a manager needs after a restart.
pub fn is_locked(tables: &Tables) -> bool {
    cluster::get(tables).is_some_and(|cluster| cluster::unlock_key(cluster).is_some())
}

/// Whether the machine is one of two managers. A single manager has no quorum to keep.
pub fn is_one_of_two(members: &[MemberState], node: &Node) -> bool {
    members.len() == 2 && members.iter().any(|member| member.node_id == reporter(node))
}

/// Returns why the machine must not stop now, if there is a reason. A reboot round calls this at
/// each step, until the machine has received its command.
pub fn why_it_must_stay(
    tables: &Tables,
    members: &[MemberState],
    samples: &Samples,
    node: &Node,
) -> Option<Obstacle> {
    // The quorum needs the other managers meanwhile, and a learner has no vote.
    let mut others = members.iter().filter(|member| member.node_id != reporter(node));
    if let Some(member) = others.find(|member| !member.reachable || member.learner) {
        return Some(Obstacle::ManagerAway(volumes::hostname(tables, &member.node_id).to_owned()));
    }
    // Only one machine may be away at a time.
    let mut others = machines(tables).filter(|other| other.id != node.id);
    if let Some(other) = others.find(|other| is_away(tables, other)) {
        return Some(Obstacle::NodeAway(hostname(other).to_owned()));
    }
    if is_locked(tables) {
        return Some(Obstacle::Locked);
    }
    if is_one_of_two(members, node) {
        return Some(Obstacle::TwoManagers);
    }
    // A package manager runs there, or a program inhibits the shutdown.
    let program = samples.of_machine(node)?.busy_program.clone();
    if program.is_empty() {
        return None;
    }
    Some(Obstacle::Busy { node: hostname(node).to_owned(), program })
}

fn is_away(tables: &Tables, node: &Node) -> bool {
    // A stop drains its machine too, so this comes first.
    if reboots::is_stopped(tables, &node.id) {
        return true;
    }
    // The swarm does not count on a machine that the operator has drained.
    !node.is_ready() && !is_drained(node)
}

/// Whether an update, a rollback or a canary step of the service is in progress.
fn is_changing(service: &Service) -> bool {
    let phase = UpdatePhase::of(service);
    matches!(phase, UpdatePhase::Updating | UpdatePhase::RollingBack) || phase.is_canary_step()
}

/// Returns the work that a reboot of this machine would interrupt. A job counts only if it runs on
/// this machine. All other work counts anywhere in the swarm.
pub fn running_work(
    tables: &Tables,
    round: &RebootRound,
    node: &Node,
    now: i64,
) -> Option<Obstacle> {
    if let Some(why) = Work::of_round(round).blocker(tables, now) {
        return Some(Obstacle::Work(why));
    }
    if let Some(service) = tables.all::<Service>().find(|service| is_changing(service)) {
        return Some(Obstacle::ServiceUpdate(names::service(service).to_owned()));
    }
    if let Some(other) = machines(tables).find(|other| Drain::of(other).is_some()) {
        return Some(Obstacle::Drain(hostname(other).to_owned()));
    }
    let job = stop::tasks(tables, node).find(|task| is_of_job(task))?;
    Some(Obstacle::Job { task: names::task(job).to_string(), node: hostname(node).to_owned() })
}

/// Returns an obstacle if a service on the next machine, or on those stopped before, is still
/// starting.
pub fn starting_service(
    tables: &Tables,
    health: &[ServiceHealth],
    next: Option<&Node>,
) -> Option<Obstacle> {
    let stopped = list_readable::<MachineStop>(tables, &[]).flat_map(|stop| stop.service_ids);
    let tasks = next.into_iter().flat_map(|node| stop::tasks(tables, node));
    let ids: BTreeSet<_> = stopped.chain(tasks.map(|task| task.service_id.clone())).collect();
    for health in health {
        if health.level() == Level::Changing
            && ids.contains(&health.service_id)
            && let Some(service) = tables.get_text::<Service>(&health.service_id)
            && !is_job(service)
        {
            return Some(Obstacle::Starting(names::service(service).to_owned()));
        }
    }
    None
}
