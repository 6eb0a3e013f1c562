//! Containers whose Docker socket the daemon cannot replace.

use skep_proto::skep::SocketMount;

use crate::{
    Action, ActionKind, Finding, Id, Object, ObjectKind, Risk, Severity, Title, finding::shortened,
    title,
};

/// The ID of the finding.
pub const ID: Id = Id::SocketMount;

/// A warning that starts with `what`, names the containers, and has the commands that restart them.
pub fn finding(title: Title, what: &str, advice: &str, mounts: &[&SocketMount]) -> Option<Finding> {
    if mounts.is_empty() {
        return None;
    }
    let names: Vec<_> = mounts.iter().map(|mount| describe(mount)).collect();
    let mut restarts: Vec<_> = mounts.iter().map(|mount| restart(mount)).collect();
    restarts.sort_by_cached_key(Action::line);
    restarts.dedup();
    let tasks = mounts.iter().filter(|mount| !mount.task_id.is_empty());
    let tasks =
        tasks.map(|mount| Object::new(ObjectKind::Task, &mount.task_id, &mount.container_name));
    let what = format!("{what}: {}", shortened(&names));
    Some(
        Finding::warning(ID, title, what)
            .advice(Risk::StopsTasks, advice)
            .actions(restarts)
            .objects(tasks),
    )
}

/// Names the containers that still have a connection to the engine. The daemon closes no stream,
/// because its client may exit.
pub fn old_connections(machine: &str, mounts: &[SocketMount]) -> Option<Finding> {
    let connected: Vec<_> = mounts.iter().filter(|mount| mount.has_old_connection).collect();
    let what = format!(
        "containers on {machine} have a connection to the engine, which sends no swarm events"
    );
    let advice = "If they follow the events of services or nodes, restart them. A container that \
                  is not a task must also mount Skep's socket.";
    let mut found = finding(title!("containers get no swarm events"), &what, advice, &connected)?;
    // Most other containers follow only the events of containers.
    if connected.iter().all(|mount| mount.task_id.is_empty()) {
        found.severity = Severity::Note;
    }
    Some(found)
}

fn describe(mount: &SocketMount) -> String {
    if mount.obstacle.is_empty() {
        return mount.container_name.clone();
    }
    format!("{} ({})", mount.container_name, mount.obstacle)
}

fn restart(mount: &SocketMount) -> Action {
    match mount.service_name.as_str() {
        "" => Action::run(Risk::StopsTasks, ["docker", "restart", &mount.container_name]),
        service => Action::skep(
            Risk::StopsTasks,
            ActionKind::RestartService,
            ["service", "update", "--force", service],
        )
        .on(Object::named(ObjectKind::Service, service)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_service_and_plain_container_is_restarted_once() {
        let mounts = [("a.1", "a"), ("a.2", "a"), ("b", "")].map(|(name, service)| SocketMount {
            container_name: name.into(),
            service_name: service.into(),
            obstacle: "why".into(),
            ..Default::default()
        });
        let found = finding(title!("wrong"), "wrong", "", &mounts.each_ref()).unwrap();
        assert_eq!(found.detail, "wrong: a.1 (why), a.2 (why), b (why)");
        assert_eq!(found.command_lines(), ["docker restart b", "skep service update --force a"]);
        assert_eq!(finding(title!("wrong"), "wrong", "", &[]), None);
    }
}
