//! Tasks that control the swarm, withdrawn exceptions, and credentials that expire soon.

use std::{sync::Arc, time::Duration};

use skep_access::withdrawal::withdrawn_from;
use skep_diagnosis::{
    Action, ActionKind, Finding, Id, Object, ObjectKind, Risk, Severity, finding::shortened, title,
};
use skep_docker_json::time::timestamp;
use skep_objects::{labels, names, service::api_role::is_limited, task::state};
use skep_proto::{
    pairing::{is_docker_socket_mount, is_managers_engine},
    prost_types::Timestamp,
    skep::{CredentialKind, User, UserCredential},
    swarmkit::{Mount, Node, NodeRole, Service, Task, TaskState, mount},
};

use super::{Facts, objects};

/// How long before and after its end a credential is reported, but at most a quarter of its life.
const EXPIRY_NOTICE: Duration = Duration::from_secs(14 * 24 * 3600);
const LISTED_MAX: usize = 20;
/// The default paths of the sockets that control a manager, below `/run`.
const SOCKETS: [&str; 3] = ["docker.sock", "skep/docker.sock", "skep/control.sock"];

pub fn admin_sockets(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let is_manager =
        |node: &Arc<Node>| node.role() == NodeRole::Manager || is_managers_engine(node);
    let tasks = tables.all::<Task>().filter(|task| {
        state(task) == TaskState::Running as i32
            && has_admin_socket(task)
            && tables.get_text::<Node>(&task.node_id).is_some_and(is_manager)
    });
    let tasks: Vec<_> = tasks.map(|task| objects::task(task)).collect();
    let mut names: Vec<&str> = tasks.iter().map(|task| task.name.as_str()).collect();
    names.sort_unstable();
    let what = format!(
        "these tasks have an administrator's socket, and so control the swarm: {}",
        shortened(&names)
    );
    let advice = "For a proxy or a monitor, set the label skep.api-role=discovery.";
    Vec::from_iter((!tasks.is_empty()).then(|| {
        Finding::new(Id::AdminSockets, Severity::Note, title!("tasks control the swarm"), what)
            .advice(Risk::None, advice)
            .objects(tasks)
    }))
}

fn has_admin_socket(task: &Task) -> bool {
    let Some(container) = task.container() else { return false };
    let has_socket = |mount: &Mount| {
        let folders = ["/run", "/var/run"].map(std::path::Path::new);
        let mut sockets = folders.iter().flat_map(|folder| SOCKETS.map(|name| folder.join(name)));
        mount.r#type() == mount::Type::Bind
            && sockets.any(|socket| socket.starts_with(&mount.source))
    };
    container.mounts.iter().any(|mount| {
        if is_docker_socket_mount(mount) {
            !is_limited(task.service_annotations.as_ref())
        } else {
            has_socket(mount)
        }
    })
}

pub fn withdrawn_exceptions(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let finding = |service: &Arc<Service>| {
        let stack = labels::text(service.spec.as_ref()?, labels::STACK)?;
        let withdrawn = Some(withdrawn_from(tables, service)).filter(|all| !all.is_empty())?;
        let what = format!(
            "service {} cannot start new tasks, because an administrator has withdrawn an exception that it needs: {}",
            names::service(service),
            withdrawn.join(", ")
        );
        let advice = "Change or remove the service, or allow the exception again:";
        let words = ["skep", "stack", "allow", stack]
            .into_iter()
            .chain(withdrawn.iter().map(String::as_str));
        let title = title!("new tasks need a withdrawn exception");
        Some(
            Finding::problem(Id::WithdrawnException, title, what)
                .advice(Risk::None, advice)
                .actions([Action::run(Risk::None, words)])
                .objects([objects::service(service), Object::named(ObjectKind::Stack, stack)]),
        )
    };
    tables.all::<Service>().filter_map(finding).take(LISTED_MAX).collect()
}

pub fn credentials(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let now = Timestamp::from(facts.now).seconds;
    let of_user = |user: User| {
        Vec::from_iter(
            user.credentials.iter().filter_map(|credential| expiry(&user.name, credential, now)),
        )
    };
    skep_records::list_readable(tables, &[]).flat_map(of_user).take(LISTED_MAX).collect()
}

fn expiry(user: &str, credential: &UserCredential, now: i64) -> Option<Finding> {
    let noun = match credential.kind() {
        CredentialKind::Token => "token",
        CredentialKind::Certificate => "certificate",
        CredentialKind::Session => return None,
    };
    let (created, end) = (credential.created_at?.seconds, credential.expires_at?.seconds);
    if end.abs_diff(now) > EXPIRY_NOTICE.as_secs().min(end.abs_diff(created) / 4) {
        return None;
    }
    let verb = if end > now { "expires" } else { "expired" };
    let what = format!("{noun} {} of user {user} {verb} at {}", credential.id, timestamp(end));
    let advice = "Give the user a new one, then revoke this one:";
    let revoke = ["user", "revoke", user, "--credential", &credential.id];
    Some(
        Finding::warning(Id::UserCredentials, title!("a credential expires or has expired"), what)
            .advice(Risk::None, advice)
            .actions([
                Action::skep(Risk::None, ActionKind::ManageUsers, ["user", noun, user]),
                Action::skep(Risk::None, ActionKind::ManageUsers, revoke),
            ])
            .objects([Object::named(ObjectKind::User, user)])
            .parts([format!("{noun} {}", credential.id)]),
    )
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{ContainerSpec, TaskSpec, task_spec::Runtime};

    use super::*;

    #[test]
    fn a_credential_is_reported_around_its_end() {
        let day = |days: i64| Timestamp { seconds: days * 24 * 3600, nanos: 0 };
        for (life, today, is_reported) in [
            (90, 75, false),
            (90, 77, true),
            (90, 91, true),
            (90, 105, false),
            (8, 1, false),
            (8, 7, true),
        ] {
            let token = UserCredential {
                created_at: Some(day(0)),
                expires_at: Some(day(life)),
                ..Default::default()
            };
            assert_eq!(
                expiry("ci", &token, day(today).seconds).is_some(),
                is_reported,
                "{today} of {life}"
            );
        }
    }

    #[test]
    fn the_label_limits_only_a_mount_of_dockers_socket() {
        for (source, without_label, with_label) in [
            ("/var/run/docker.sock", true, false),
            ("/run/skep", true, true),
            ("/", true, true),
            ("/srv", false, false),
        ] {
            let mounts = vec![Mount { source: source.into(), ..Default::default() }];
            let runtime = Some(Runtime::Container(ContainerSpec { mounts, ..Default::default() }));
            let mut task = Task {
                spec: Some(TaskSpec { runtime, ..Default::default() }.into()),
                ..Default::default()
            };
            assert_eq!(has_admin_socket(&task), without_label, "{source}");
            task.service_annotations
                .get_or_insert_default()
                .labels
                .insert(labels::API_ROLE.into(), "discovery".into());
            assert_eq!(has_admin_socket(&task), with_label, "{source}");
        }
    }
}
