//! Whether a task has to be replaced to match its service's spec.

use skep_objects::{
    service::api_role::is_limited,
    task::{is_wanted, state, task_source::TaskSource},
};
use skep_proto::{
    interned::Interned,
    pairing::mounts_docker_socket,
    swarmkit::{Node, Service, Task, TaskSpec, TaskState, task_spec::Runtime},
};

use super::nodes::meets_constraints;

/// Whether the task differs from what its service would create now. `node` is the task's node.
pub fn is_dirty(service: &Service, task: &Task, node: Option<&Node>) -> bool {
    differs_from(TaskSource::current(service), task, node)
}

/// Whether the task has mounted a Docker socket with other rights than the spec gives.
pub(super) fn has_other_socket(source: TaskSource<'_>, task: &Task) -> bool {
    task.spec.as_deref().is_some_and(mounts_docker_socket)
        && is_limited(task.service_annotations.as_ref())
            != is_limited(source.spec().and_then(|spec| spec.annotations.as_ref()))
}

/// Whether the task differs from one that is made from `source`. `node` is the task's node.
///
/// A difference in the constraints does not count if the node meets the new ones. Pull options do
/// not count once the image is there.
pub(super) fn differs_from(source: TaskSource<'_>, task: &Task, node: Option<&Node>) -> bool {
    differs(source, task, node, has_its_image(task))
}

/// Whether the task would differ from `source` if it were running.
pub(super) fn is_of_other_spec(source: TaskSource<'_>, task: &Task, node: Option<&Node>) -> bool {
    differs(source, task, node, true)
}

fn differs(source: TaskSource<'_>, task: &Task, node: Option<&Node>, has_image: bool) -> bool {
    // The version does not settle this: during a canary update, older managers gave tasks of the
    // stable version the labels of the new spec.
    if has_other_socket(source, task) {
        return true;
    }
    if task.spec_version.is_some() && task.spec_version == source.version() {
        return false;
    }
    let spec = source.spec();
    if let Some(endpoint) = &task.endpoint
        && endpoint.spec.as_ref() != spec.and_then(|spec| spec.endpoint.as_ref())
    {
        return true;
    }
    let wanted = spec.and_then(|spec| spec.task.as_ref());
    if wanted == task.spec.as_ref() {
        return false;
    }
    let (Some(wanted), Some(actual)) = (wanted, task.spec.as_ref()) else { return true };
    let actual = if node.is_some_and(|node| meets_constraints(source, node)) {
        &with_constraints_of(actual, wanted)
    } else {
        &**actual
    };
    **wanted != *actual && (!has_image || *wanted != with_pull_options_of(actual, wanted))
}

/// Whether two specs differ at most in their constraints and registry credentials.
pub(super) fn has_same_containers(
    one: &Option<Interned<TaskSpec>>,
    other: &Option<Interned<TaskSpec>>,
) -> bool {
    match (one, other) {
        (Some(one), Some(other)) => {
            with_pull_options_of(&with_constraints_of(one, other), other) == **other
        }
        (one, other) => one == other,
    }
}

fn with_constraints_of(spec: &TaskSpec, other: &TaskSpec) -> TaskSpec {
    let mut spec = spec.clone();
    let constraints = other.placement.as_ref().map(|p| p.constraints.clone()).unwrap_or_default();
    match &mut spec.placement {
        Some(placement) => placement.constraints = constraints,
        None => spec.placement.clone_from(&other.placement),
    }
    // No placement and an empty one are the same.
    if other.placement.is_none() && spec.placement == Some(Default::default()) {
        spec.placement = None;
    }
    spec
}

fn with_pull_options_of(spec: &TaskSpec, other: &TaskSpec) -> TaskSpec {
    let mut spec = spec.clone();
    if let (Some(Runtime::Container(container)), Some(Runtime::Container(other))) =
        (&mut spec.runtime, &other.runtime)
    {
        container.pull_options.clone_from(&other.pull_options);
    }
    spec
}

/// Whether the image was pulled, or did not have to be, and the task is wanted.
fn has_its_image(task: &Task) -> bool {
    let pulled = TaskState::Ready as i32..=TaskState::Running as i32;
    is_wanted(task) && pulled.contains(&state(task))
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{
        ContainerSpec, Endpoint, EndpointSpec, NodeSpec, Placement, ServiceSpec, TaskStatus,
        Version, container_spec::PullOptions,
    };

    use super::*;

    fn spec(image: &str, auth: &str, constraint: &str) -> TaskSpec {
        TaskSpec {
            runtime: Some(Runtime::Container(ContainerSpec {
                image: image.into(),
                pull_options: Some(PullOptions { registry_auth: auth.into() }),
                ..Default::default()
            })),
            placement: (!constraint.is_empty())
                .then(|| Placement { constraints: vec![constraint.into()], ..Default::default() }),
            ..Default::default()
        }
    }

    #[test]
    fn only_changes_that_affect_the_task_make_it_dirty() {
        let node = Node { id: "n1".into(), spec: Some(NodeSpec::default()), ..Default::default() };
        let base = spec("v1", "", "");
        let running = TaskState::Running;
        for (what, new, version, state, expected) in [
            ("the same version", spec("v2", "", ""), 1, running, false),
            ("another version alone", base.clone(), 2, running, false),
            ("another image", spec("v2", "", ""), 2, running, true),
            ("another login, image pulled", spec("v1", "me", ""), 2, TaskState::Ready, false),
            ("another login, image not there", spec("v1", "me", ""), 2, TaskState::Preparing, true),
            ("constraints that its node meets", spec("v1", "", "node.id == n1"), 2, running, false),
            ("constraints that it does not", spec("v1", "", "node.id != n1"), 2, running, true),
            ("constraints and a login", spec("v1", "new", "node.id == n1"), 2, running, false),
            ("constraints and an image", spec("v2", "", "node.id == n1"), 2, running, true),
        ] {
            let service = Service {
                spec: Some(ServiceSpec { task: Some(new.into()), ..Default::default() }),
                spec_version: Some(Version { index: version }),
                ..Default::default()
            };
            let task = Task {
                spec: Some(base.clone().into()),
                spec_version: Some(Version { index: 1 }),
                desired_state: running.into(),
                status: Some(TaskStatus { state: state.into(), ..Default::default() }),
                endpoint: Some(Endpoint::default().into()),
                ..Default::default()
            };

            assert_eq!(is_dirty(&service, &task, Some(&node)), expected, "{what}");
        }
    }

    #[test]
    fn another_endpoint_makes_a_task_dirty() {
        let service = Service {
            spec: Some(ServiceSpec {
                endpoint: Some(EndpointSpec::default()),
                ..Default::default()
            }),
            spec_version: Some(Version { index: 2 }),
            ..Default::default()
        };
        let task = Task { endpoint: Some(Endpoint::default().into()), ..Default::default() };
        assert!(is_dirty(&service, &task, None));
    }
}
