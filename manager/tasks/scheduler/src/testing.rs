//! Sample nodes and tasks for tests.

use skep_proto::swarmkit::{
    Annotations, ContainerSpec, Driver, EngineDescription, GenericResource, Mount, Node,
    NodeCsiInfo, NodeDescription, NodeSpec, NodeStatus, Placement, PlacementPreference, Platform,
    ResourceRequirements, Resources, SpreadOver, Task, TaskSpec, TaskState, TaskStatus, Version,
    Volume, VolumeAccessMode, VolumeSpec, mount,
    placement_preference::Preference,
    task_spec::Runtime,
    volume_access_mode::{Scope, Sharing},
};

/// One CPU, in billionths.
pub const CPU: i64 = 1_000_000_000;
/// One GiB.
pub const GIB: i64 = 1 << 30;

/// A node that is up, with 4 CPUs and 8 GiB.
pub fn node(id: &str) -> Node {
    Node {
        id: id.into(),
        spec: Some(NodeSpec { annotations: Some(Annotations::default()), ..Default::default() }),
        status: Some(NodeStatus { state: 2, addr: "10.0.0.1".into(), ..Default::default() }),
        description: Some(NodeDescription {
            hostname: id.into(),
            platform: Some(Platform { os: "linux".into(), architecture: "x86_64".into() }),
            resources: Some(Resources {
                nano_cpus: 4 * CPU,
                memory_bytes: 8 * GIB,
                ..Default::default()
            }),
            engine: Some(EngineDescription::default()),
            ..Default::default()
        }),
        ..Default::default()
    }
}

/// A node with these labels.
pub fn labelled(id: &str, labels: &[(&str, &str)]) -> Node {
    let mut node = node(id);
    let spec = node.spec.as_mut().unwrap();
    spec.annotations.as_mut().unwrap().labels =
        labels.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
    node
}

/// A node with a changed description.
pub fn described(id: &str, change: impl FnOnce(&mut NodeDescription)) -> Node {
    let mut node = node(id);
    change(node.description.as_mut().unwrap());
    node
}

/// Sets the node's availability to drain.
pub fn drained(mut node: Node) -> Node {
    node.spec.as_mut().unwrap().availability = 2;
    node
}

/// Sets the node's availability to pause.
pub fn paused(mut node: Node) -> Node {
    node.spec.as_mut().unwrap().availability = 1;
    node
}

/// Sets the node's state to down.
pub fn down(mut node: Node) -> Node {
    node.status.as_mut().unwrap().state = 1;
    node
}

/// A task that looks for a node: `web.3` is slot 3 of the service `web`.
pub fn task(name: &str) -> Task {
    let (service, slot) = name.split_once('.').unwrap();
    let container = ContainerSpec { image: "nginx".into(), ..Default::default() };
    Task {
        id: name.into(),
        service_id: service.into(),
        slot: slot.parse().unwrap(),
        spec: Some(
            TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() }.into(),
        ),
        spec_version: Some(Version { index: 1 }),
        status: Some(TaskStatus { state: TaskState::Pending.into(), ..Default::default() }),
        desired_state: TaskState::Running.into(),
        ..Default::default()
    }
}

/// Applies `change` to the task's spec.
pub fn with_spec(mut task: Task, change: impl FnOnce(&mut TaskSpec)) -> Task {
    change(task.spec.as_mut().unwrap());
    task
}

/// Applies `change` to the task's placement rules.
pub fn with_placement(task: Task, change: impl FnOnce(&mut Placement)) -> Task {
    with_spec(task, |spec| change(spec.placement.get_or_insert_default()))
}

/// Sets the task's placement constraints.
pub fn constrained(task: Task, constraints: &[&str]) -> Task {
    with_placement(task, |placement| {
        placement.constraints = constraints.iter().map(|c| (*c).to_owned()).collect();
    })
}

/// Gives the task a preference to spread over each of these labels.
pub fn spread_over(task: Task, descriptors: &[&str]) -> Task {
    let over = |descriptor: &&str| PlacementPreference {
        preference: Some(Preference::Spread(SpreadOver {
            spread_descriptor: (*descriptor).to_owned(),
        })),
    };
    with_placement(task, |placement| {
        placement.preferences = descriptors.iter().map(over).collect();
    })
}

/// Sets the task's resource reservations.
pub fn reserving(
    task: Task,
    nano_cpus: i64,
    memory_bytes: i64,
    generic: Vec<GenericResource>,
) -> Task {
    with_spec(task, |spec| {
        spec.resources = Some(ResourceRequirements {
            reservations: Some(Resources { nano_cpus, memory_bytes, generic }),
            ..Default::default()
        });
    })
}

/// Assigns the task to `node`, and sets its state.
pub fn on(mut task: Task, node: &str, state: TaskState) -> Task {
    task.node_id = node.into();
    task.status = Some(TaskStatus { state: state.into(), ..Default::default() });
    task
}

/// Sets the task's desired state.
pub fn wanted(mut task: Task, desired: TaskState) -> Task {
    task.desired_state = desired.into();
    task
}

/// A node with the CSI plugin `csi`, which knows it as `csi-ID`.
pub fn with_csi(mut node: Node) -> Node {
    let (plugin_name, node_id) = ("csi:latest".into(), format!("csi-{}", node.id));
    node.description.get_or_insert_default().csi_info.push(NodeCsiInfo {
        plugin_name,
        node_id,
        ..Default::default()
    });
    node
}

/// A created cluster volume of that plugin, whose ID is its name.
pub fn volume(name: &str, scope: Scope, sharing: Sharing) -> Volume {
    let access_mode =
        VolumeAccessMode { scope: scope.into(), sharing: sharing.into(), access_type: None };
    let spec = VolumeSpec {
        annotations: Some(Annotations { name: name.into(), ..Default::default() }),
        driver: Some(Driver { name: "csi".into(), ..Default::default() }),
        access_mode: Some(access_mode),
        ..Default::default()
    };
    Volume {
        id: name.into(),
        spec: Some(spec),
        volume_info: Some(Default::default()),
        ..Default::default()
    }
}

/// Gives the task mounts of cluster volumes, each written as `SOURCE` or `SOURCE:ro`.
pub fn mounting(task: Task, sources: &[&str]) -> Task {
    let mounts = sources.iter().enumerate().map(|(number, source)| Mount {
        r#type: mount::Type::Cluster.into(),
        source: source.trim_end_matches(":ro").into(),
        target: format!("/{number}"),
        readonly: source.ends_with(":ro"),
        ..Default::default()
    });
    let container = ContainerSpec { mounts: mounts.collect(), ..Default::default() };
    with_spec(task, |spec| spec.runtime = Some(Runtime::Container(container)))
}
