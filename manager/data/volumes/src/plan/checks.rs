//! Whether the tasks that an operation stops can start again.

use std::{collections::BTreeSet, time::UNIX_EPOCH};

use skep_objects::{
    backups::data_names::is_volume,
    node::machines,
    quote::bare,
    service::{cron::is_scheduled, is_being_updated, is_global, is_job, update_phase::UpdatePhase},
    task::id,
    volumes::{binds, other_data},
};
use skep_placement::{copies, existing::nodes_in_use, keeps_its_nodes, pins};
use skep_proto::{
    local_data::needs_local_data,
    skep::{VolumeOperation, volume_operation::Kind},
    swarmkit::{Node, Task, TaskState, TaskStatus},
};
use skep_records::blocked;
use skep_scheduler::{
    GroupKey, GroupSpec, SchedulerState, explain_placement, placement::is_active,
};
use skep_store::Tables;

use crate::{
    Volumes, anonymous,
    error::{Result, VolumeError, refuse},
    users::{self, User},
};

impl Volumes {
    /// Runs all checks. They read every task, so they take a blocking thread.
    pub(crate) async fn check_store(&self, operation: &VolumeOperation) -> Result<()> {
        let (view, operation) = (self.store.view(), operation.clone());
        let samples = self.reports.samples();
        let checked = skep_host::spawn_blocking(move || {
            pins(&view, &operation)?;
            // This covers jobs, which ask no node, and data that was written during a long copy.
            let node = view.get_text::<Node>(&operation.node_id);
            if let Some(report) = node.and_then(|node| samples.of_node(node)) {
                anonymous::check(&view, &operation, &report.anonymous_volumes)?;
            }
            let users = restart(&view, &operation)?;
            if operation.changes_node() { fit(&view, &operation, &users) } else { Ok(()) }
        });
        checked.await.unwrap_or_else(|error| refuse(error.to_string()))
    }
}

/// Checks that the operation applies to the copy that tasks use, and does not replace another copy
/// that is in use.
pub fn pins(tables: &Tables, operation: &VolumeOperation) -> Result<()> {
    let VolumeOperation { node_id, hostname, to_node_id, to_hostname, .. } = operation;
    for name in operation.volumes.iter().filter(|name| is_volume(name)) {
        let in_use = nodes_in_use(tables, name);
        if pins::is_pinned(tables, name) && !pins::is_pinned_on(tables, name, node_id) {
            return refuse(format!(
                "volume {name} is not pinned on {hostname}, but on another node; 'skep volume ls {name}' shows which"
            ));
        }
        if !pins::is_pinned(tables, name) && !in_use.is_empty() && !in_use.contains(node_id) {
            return refuse(format!(
                "volume {name} is not in use on {hostname}, but on another node; 'skep volume ls {name}' shows which"
            ));
        }
        if operation.changes_node()
            && (pins::is_pinned_on(tables, name, to_node_id) || in_use.contains(to_node_id))
        {
            return refuse(format!(
                "volume {name} is already pinned or in use on {to_hostname}; if that data is not needed, see 'skep volume unpin --help'"
            ));
        }
    }
    Ok(())
}

/// Checks that the users would get the same containers and all their data, and returns them.
pub fn restart(tables: &Tables, operation: &VolumeOperation) -> Result<Vec<User>> {
    let find = if operation.changes_node() { users::with_groups } else { users::of_volumes };
    let mut users = find(tables, &operation.volumes, &operation.node_id);
    users.retain(|user| user.service.id != operation.job_id);
    for user in users.iter().filter(|user| user.is_active()) {
        if skep_objects::service::one_off::purpose_of_task(&user.task).is_some() {
            let name = user.name();
            return Err(VolumeError::Interrupted(format!(
                "{name} is running, and would not start again; wait for it, or stop it with 'skep service rm {name}'"
            )));
        }
        // An update that fails on broken data can end only after an import.
        if is_being_updated(&user.service) && operation.kind() != Kind::Import {
            return Err(unfinished_update(user, operation));
        }
        check_returns_to_path(tables, user, operation)?;
        if let Some(why) = blocked::reason(tables, &user.task) {
            return refuse(format!("{} could not start again: {why}", user.name()));
        }
        if tables.get_text::<Node>(&operation.node_id).is_some_and(|node| !is_active(node)) {
            return refuse(format!(
                "{} could not start again on {}, which is paused or being drained; activate the node first",
                user.name(),
                operation.hostname
            ));
        }
    }
    if operation.changes_node() {
        users.iter().try_for_each(|user| can_follow(user, operation))?;
        let needed = with_companions(tables, &operation.volumes, &operation.node_id);
        if needed.len() > operation.volumes.len() {
            return refuse(format!(
                "tasks use these volumes together, so name them all: {}",
                needed.join(" ")
            ));
        }
    }
    Ok(users)
}

/// Checks that a task that is stopped for a host path will restart on the same node. A host path
/// has no pin that would bring it back.
fn check_returns_to_path(tables: &Tables, user: &User, operation: &VolumeOperation) -> Result<()> {
    let is_stopped_for = |path: &str| {
        operation.volumes.iter().any(|name| skep_objects::backups::data_names::contains(name, path))
    };
    let written = binds(&user.task).find(|bind| bind.is_written && is_stopped_for(bind.path));
    let may_leave = || {
        !is_global(&user.service)
            && !keeps_its_nodes(tables, &user.service)
            && machines(tables).nth(1).is_some()
    };
    match written.filter(|_| may_leave()) {
        Some(bind) => refuse(format!(
            "{} writes to {} too, and could start again on another node; give it the label skep.sticky=true",
            user.name(),
            bare(bind.path)
        )),
        None => Ok(()),
    }
}

/// Returns the error for a service whose update has not ended. A backup does not wait for the
/// operator, because that would block the node's other backups.
fn unfinished_update(user: &User, operation: &VolumeOperation) -> VolumeError {
    let (advice, needs_operator) = match UpdatePhase::of(&user.service) {
        UpdatePhase::AwaitsPromotion => ("promote or abort its canaries", true),
        phase if phase.has_failed() => ("deploy it again, or roll it back", true),
        _ => ("wait for it, or roll it back", false),
    };
    let text = format!("an update of {} has not ended; {advice}", user.name());
    if needs_operator && operation.is_for_backup {
        VolumeError::Refused(text)
    } else {
        VolumeError::Interrupted(text)
    }
}

fn can_follow(user: &User, operation: &VolumeOperation) -> Result<()> {
    if is_global(&user.service) {
        return refuse(format!("{} is global, so its task cannot follow the volume", user.name()));
    }
    match other_data(user.task.spec.as_deref()) {
        Some(mount) if needs_local_data(&user.service) && !operation.may_leave_data => {
            refuse(format!(
                "{} also writes to {}, which would stay behind; --leave-data-behind moves it anyway",
                user.name(),
                bare(&mount.source)
            ))
        }
        _ => Ok(()),
    }
}

/// Returns whether a user of the volume `name` needs its copy on this node. It does if the volume
/// is pinned there.
///
/// If the volume has no pin at all, the user's service must need local data and be neither a job
/// nor global, and either its task is on a worker or the node holds a copy.
pub fn needs(tables: &Tables, user: &User, name: &str, node_id: &str) -> bool {
    pins::is_pinned_on(tables, name, node_id)
        || !is_job(&user.service)
            && !is_global(&user.service)
            && needs_local_data(&user.service)
            && !pins::is_pinned(tables, name)
            && (user.is_active() || copies::keepers(tables, name).any(|node| node.id == node_id))
}

/// Returns `names` and all other volumes on the node that their users and data groups need, sorted.
pub fn with_companions(tables: &Tables, names: &[String], node_id: &str) -> Vec<String> {
    let (mut users, mut all) = (users::all(tables), BTreeSet::from_iter(names.iter().cloned()));
    users.retain(|user| user.may_be_on(node_id));
    let mut found: Vec<User> = Vec::new();
    while let Some(index) = users.iter().position(|user| {
        all.iter().any(|name| user.mounts(name))
            || user.group().is_some() && found.iter().any(|other| other.group() == user.group())
    }) {
        let user = users.swap_remove(index);
        let mounted = user.volumes.iter().map(|volume| volume.name.clone());
        all.extend(mounted.filter(|name| needs(tables, &user, name, node_id)));
        found.push(user);
    }
    all.into_iter().collect()
}

/// Applies the scheduler's filters to the users on the target node, all together.
pub fn fit(tables: &Tables, operation: &VolumeOperation, users: &[User]) -> Result<()> {
    let VolumeOperation { to_node_id, to_hostname, .. } = operation;
    if tables.get_text::<Node>(to_node_id).is_some_and(|node| !node.is_ready()) {
        return Err(VolumeError::Interrupted(format!("node {to_hostname} is not ready")));
    }
    let mut state = SchedulerState::load(tables, UNIX_EPOCH);
    let Some(index) = to_node_id.parse().ok().and_then(|id| state.nodes().index_of(&id)) else {
        return refuse(format!("node {to_hostname} runs no tasks"));
    };
    // A job of a group that has run needs no room beside the others.
    let has_run = |user: &User| {
        let is_idle = user.task.meta.is_none() && !is_scheduled(&user.service);
        user.group().is_some() && is_job(&user.service) && is_idle
    };
    for user in users.iter().filter(|user| !has_run(user)) {
        let Some(id) = id(&user.task) else { continue };
        // An update that only changes the constraints leaves the old ones in the task.
        let task = Task {
            spec: user.service.spec.as_ref().and_then(|spec| spec.task.clone()),
            spec_version: user.service.spec_version,
            node_id: to_node_id.clone(),
            status: Some(TaskStatus { state: TaskState::Running.into(), ..Default::default() }),
            ..user.task.clone()
        };
        state.revert(id);
        let placement = explain_placement(
            &state,
            &GroupSpec::of(&task, GroupKey::of(&task, id.into())),
            Some(index),
        );
        if let Some(rejection) = placement.rejections.iter().flat_map(|filter| &filter.nodes).next()
        {
            return refuse(format!(
                "{} cannot run on {to_hostname}: {}; choose another node, or pin the volume and change the service",
                user.name(),
                rejection.detail
            ));
        }
        state.put_task(id, &task, UNIX_EPOCH);
    }
    Ok(())
}
