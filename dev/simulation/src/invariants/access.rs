//! A deployer gets nothing that it was not granted, and keeps nothing that was revoked.

use skep_objects::{labels, names};
use skep_proto::swarmkit::{Service, Task, TaskState};
use skep_records::users;
use skep_store::Tables;

use super::{
    change::{Change, container, describe_task, state, task_spec},
    named,
};
use crate::{
    Violation,
    operator::specs::STACK,
    users::requests::{ADMIN_IMAGE, ADMIN_PATH, OTHER_SERVICE, SOCKET, USER},
};

pub fn check(change: &Change) -> Result<(), Violation> {
    if !users::is_enabled(change.old) {
        return Ok(());
    }
    named("grants", grants(change))?;
    named("revocation", revocation(change))?;
    named("isolation", isolation(change))
}

/// A task gets a node only with what its stack has at that time.
fn grants(change: &Change) -> Result<(), Violation> {
    let exceptions = |tables| users::policy(tables, STACK).unwrap_or_default().exceptions;
    let granted = [exceptions(change.old), exceptions(change.new)].concat();
    let has_node = |task: &&Task| (TaskState::Assigned..=TaskState::Running).contains(&state(task));
    for (old, new) in change.of::<Task>() {
        if let (None, Some(task)) = (old.filter(has_node), new.filter(has_node))
            && let Some(privilege) =
                privileges(task).iter().find(|privilege| !granted.contains(privilege))
        {
            return Err(violation!("{} has {privilege}", describe_task(change.new, task)));
        }
    }
    Ok(())
}

/// Apart from what the administrator has given to the administrator's own image.
fn privileges(task: &Task) -> Vec<String> {
    let Some(container) = container(task.spec.as_deref()) else { return Vec::new() };
    let has_role = task
        .service_annotations
        .iter()
        .any(|annotations| annotations.labels.contains_key(labels::API_ROLE));
    let mounts = container.mounts.iter().filter_map(|mount| match mount.source.as_str() {
        ADMIN_PATH if container.image == ADMIN_IMAGE => None,
        SOCKET if has_role => Some("discovery".to_owned()),
        path => Some(format!("bind={path}")),
    });
    mounts.chain(container.capability_add.iter().map(|name| format!("capability={name}"))).collect()
}

/// Checks that no service gets an image that it does not have already while the user has no rights.
fn revocation(change: &Change) -> Result<(), Violation> {
    let has_rights = |tables: &Tables| {
        let user = users::user(tables, USER).ok().flatten().unwrap_or_default();
        !user.grants.is_empty() && !user.credentials.is_empty()
    };
    if has_rights(change.old) || has_rights(change.new) {
        return Ok(());
    }
    for (old, new) in change.of::<Service>() {
        let Some(new) = container(new.and_then(task_spec)) else { continue };
        let specs = old.into_iter().flat_map(|old| old.spec.iter().chain(&old.previous_spec));
        if !specs
            .filter_map(|spec| container(spec.task.as_deref()))
            .any(|old| old.image == new.image)
        {
            return Err(violation!("{} is deployed for a user without rights", new.image));
        }
    }
    Ok(())
}

/// Checks that no service outside of the user's stack is written, and that none leaves or enters
/// it.
fn isolation(change: &Change) -> Result<(), Violation> {
    for (old, new) in change.of::<Service>() {
        let Some(new) = new.filter(|new| old.is_none_or(|old| old.spec != new.spec)) else {
            continue;
        };
        let stack = new.spec.as_ref().and_then(|spec| labels::text(spec, labels::STACK));
        if stack != Some(STACK) || names::service(new) == OTHER_SERVICE {
            return Err(violation!("{} is written", names::service(new)));
        }
    }
    Ok(())
}
