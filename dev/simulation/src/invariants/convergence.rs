//! After the faults have ended, the swarm reaches its desired state. The errors say what is
//! missing.

use std::{collections::BTreeSet, sync::Arc};

use skep_deployer::history::{History, is_unfinished};
use skep_node::node::Manager;
use skep_objects::{
    labels,
    node::desired_role,
    task::{has_ended, is_wanted},
};
use skep_proto::{
    moves::MOVE_LABEL,
    skep::{DeploymentState, JobRunState},
    sticky::required_node,
    swarmkit::{
        Node, NodeRole, Service, Task, TaskState, node_status::State, service_spec::Mode,
        update_status::UpdateState,
    },
};
use skep_store::{Object as _, Tables};

use super::{
    change::{describe_task, image, mode, state, task_spec},
    jobs::completed_slots,
    placement::{has_room, meets_constraints},
};
use crate::{
    Violation,
    operator::specs::{STACK, is_failing, is_of_stack},
    world::World,
};

pub fn check(world: &World) -> Result<(), Violation> {
    let tables = world.committed().ok_or_else(|| violation!("there is no swarm"))?;
    check_members(world, tables)?;
    let workers: Vec<&Node> = world
        .workers()
        .filter_map(|(_, worker)| Some(&**tables.get_text::<Node>(worker.id())?))
        .collect();
    for service in tables.all::<Service>() {
        let name = service.name().unwrap_or_default();
        check_service(tables, &workers, service)
            .map_err(|what| violation!("service {name}: {what}"))?;
    }
    if let Some(operation) =
        skep_records::volumes::active_operation(tables, crate::world::volumes::VOLUME)
    {
        return Err(violation!("{} has not ended", operation.purpose()));
    }
    check_workers(world, tables)?;
    super::secrets::check_at_rest(world, tables)?;
    super::cluster_volumes::check_at_rest(world)?;
    super::https::check_at_rest(world, tables)?;
    check_stack(tables)
}

/// Checks that each machine is ready and has its role, and that all managers are voters that have
/// caught up.
fn check_members(world: &World, tables: &skep_store::View) -> Result<(), Violation> {
    let leader = world
        .leader()
        .and_then(|machine| machine.manager())
        .ok_or_else(|| violation!("there is no leader"))?;
    let status = leader.raft().status();
    let mut managers = 0;
    for machine in world.machines.iter().filter(|machine| !machine.is_lost) {
        let name = &machine.host.name;
        let node = machine.node_id().and_then(|id| tables.get_text::<Node>(&id));
        let node = node.ok_or_else(|| violation!("{name} is not in the swarm"))?;
        if node.status.as_ref().is_none_or(|status| status.state() != State::Ready) {
            return Err(violation!("{name} is not ready"));
        }
        let is_manager = desired_role(node) == NodeRole::Manager;
        let is_voter = status.members.voters().any(|member| member.node_id == node.id);
        let manager = machine.manager();
        if node.role() != desired_role(node)
            || manager.is_some() != is_manager
            || is_voter != is_manager
        {
            return Err(violation!("{name} has not become a {:?}", desired_role(node)));
        }
        // A change of the members advances only the version of a store that gets it in a snapshot.
        let is_behind = |manager: Arc<Manager>| {
            manager.view().version() < tables.version()
                && manager.raft().status().applied_index < tables.version()
        };
        if manager.is_some_and(is_behind) {
            return Err(violation!("{name} has not caught up"));
        }
        managers += usize::from(is_manager);
    }
    let (members, margin) = (status.members.members().count(), status.tolerated_failures());
    if members != managers || margin != Some((managers - 1) / 2) {
        return Err(violation!(
            "{managers} managers run, and the leader counts {members} members and tolerates {margin:?} failures"
        ));
    }
    Ok(())
}

fn check_service(tables: &Tables, workers: &[&Node], service: &Service) -> Result<(), Violation> {
    let tasks: Vec<&Task> = tables
        .all::<Task>()
        .map(|task| &**task)
        .filter(|task| task.service_id == service.id)
        .collect();
    let mut waits_for_room = false;
    for task in tasks.iter().filter(|task| !has_ended(task)) {
        let node = workers.iter().find(|node| node.id == task.node_id);
        let is_settled = match state(task) {
            _ if !is_wanted(task) => false,
            TaskState::Running => {
                task.job_iteration.is_none()
                    && node.is_some_and(|node| meets_constraints(node, task))
            }
            TaskState::Pending => {
                let mut candidates = workers.iter().filter(|worker| {
                    required_node(task).is_none_or(|node| node.as_str() == worker.id)
                });
                waits_for_room = true;
                !candidates.any(|worker| has_room(tables, worker, task))
            }
            _ => false,
        };
        if !is_settled && !is_failing(task.spec.as_deref()) {
            return Err(Violation::new(describe_task(tables, task)));
        }
    }
    let update = service.update_status.as_ref().map(|status| status.state());
    // A task without a node holds up its update and its move, and a paused update waits for the
    // operator.
    let may_be_mixed =
        waits_for_room || matches!(update, Some(UpdateState::Paused | UpdateState::RollbackPaused));
    let wanted: Vec<&Task> = tasks.iter().copied().filter(|task| is_wanted(task)).collect();
    if !may_be_mixed {
        if matches!(update, Some(UpdateState::Updating | UpdateState::RollbackStarted)) {
            return Err(violation!("its update has not ended"));
        }
        let is_moving = |task: &Task| {
            task.annotations.as_ref().is_some_and(|all| all.labels.contains_key(MOVE_LABEL))
        };
        let is_outdated = |task: &Task| task.spec.as_deref() != task_spec(service);
        if let Some(task) =
            wanted.iter().find(|task| !has_ended(task) && (is_outdated(task) || is_moving(task)))
        {
            return Err(violation!("{} is not replaced", describe_task(tables, task)));
        }
    }
    check_count(tables, service, workers, &wanted, waits_for_room)
}

fn check_count(
    tables: &Tables,
    service: &Service,
    workers: &[&Node],
    wanted: &[&Task],
    waits_for_room: bool,
) -> Result<(), Violation> {
    // A task that cannot be prepared spends nearly all of its restart delay as a rejected one.
    let awaits_restart =
        |task: &Task| task.desired_state() == TaskState::Ready && is_failing(task.spec.as_deref());
    let alive = || wanted.iter().filter(|task| !has_ended(task) || awaits_restart(task));
    let (found, expected) = match mode(service) {
        Some(Mode::Replicated(replicated)) => (
            alive().map(|task| task.slot).collect::<BTreeSet<_>>().len(),
            replicated.replicas as usize,
        ),
        Some(Mode::Global(_)) => {
            let task = Task {
                spec: service.spec.as_ref().and_then(|spec| spec.task.clone()),
                ..Default::default()
            };
            let suitable = workers.iter().filter(|node| meets_constraints(node, &task));
            (alive().map(|task| &task.node_id).collect::<BTreeSet<_>>().len(), suitable.count())
        }
        // A job that stops other tasks is not repeated when it fails.
        Some(Mode::ReplicatedJob(job))
            if !waits_for_room && !labels::has(service, labels::STOP_VOLUME_USERS) =>
        {
            match skep_records::job_schedule::get(tables, &service.id)
                .expect("the simulation stores only readable records")
                .runs
                .iter()
                .rfind(|run| run.number > 0)
                .map(|run| run.state())
            {
                Some(JobRunState::Running) => return Err(violation!("its run has not ended")),
                None | Some(JobRunState::TimedOut) if labels::has(service, labels::CRON) => {
                    return Ok(());
                }
                _ => {}
            }
            return match completed_slots(tables, service).len() as u64 {
                count if count == job.total_completions => Ok(()),
                count => {
                    Err(violation!("{count} of {} tasks have completed", job.total_completions))
                }
            };
        }
        _ => return Ok(()),
    };
    if found != expected || alive().count() != expected && !waits_for_room {
        return Err(violation!("{} tasks in {found} slots, for {expected}", alive().count()));
    }
    Ok(())
}

/// Workers run what the store says.
fn check_workers(world: &World, tables: &Tables) -> Result<(), Violation> {
    for (machine, worker) in world.workers() {
        let running =
            worker.node().tasks().into_iter().filter(|(_, state)| *state == TaskState::Running);
        let running: BTreeSet<String> = running.map(|(task, _)| task.id.to_string()).collect();
        let stored = tables
            .all::<Task>()
            .filter(|task| task.node_id == worker.id() && state(task) == TaskState::Running);
        let stored: BTreeSet<String> = stored.map(|task| task.id.clone()).collect();
        if running != stored {
            return Err(violation!(
                "{} runs {running:?}, and the store says {stored:?}",
                machine.host.name
            ));
        }
    }
    Ok(())
}

/// All deployments have ended, and if the last one is complete, the stack has its images.
fn check_stack(tables: &Tables) -> Result<(), Violation> {
    let history = History::read(tables, STACK)
        .map_err(|error| violation!("the stack's history cannot be read: {error:?}"))?;
    if let Some(record) = history.records.iter().find(|record| is_unfinished(&record.deployment)) {
        return Err(violation!("deployment {} has not ended", record.deployment.number));
    }
    let newest = history.records.first();
    let Some(newest) =
        newest.filter(|newest| newest.deployment.state() == DeploymentState::Complete)
    else {
        return Ok(());
    };
    let number = newest.deployment.number;
    let content =
        newest.content(tables).ok_or_else(|| violation!("deployment {number} has no content"))?;
    let specs = content.services.iter().filter_map(|service| service.spec.as_ref());
    let deployed: BTreeSet<&str> = specs.map(|spec| image(spec.task.as_deref())).collect();
    let services = tables.all::<Service>().filter(|service| is_of_stack(service));
    let found: BTreeSet<&str> = services.map(|service| image(task_spec(service))).collect();
    if found != deployed {
        return Err(violation!(
            "deployment {number} of {deployed:?} is complete, and the stack has {found:?}"
        ));
    }
    Ok(())
}
