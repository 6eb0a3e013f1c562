//! The requirements of a task for its node, extracted once for all tasks of a spec.

use skep_objects::{
    images::swarm_images::Name,
    task::{engine_fields::min_engine, holder, is_attachment},
    volumes::{cluster_volumes::GROUP_PREFIX, spec_name, volume_groups::Owner},
};
use skep_proto::{
    ids::Id,
    network::is_ingress,
    swarmkit::{
        ContainerSpec, Mount, NetworkAttachment, Platform, PortConfig, ServiceSpec, Task, TaskSpec,
        mount::Type, placement_preference::Preference, port_config::PublishMode,
    },
};

use crate::placement::{Constraints, Reservation};

/// Maximum number of nested spread preferences. No topology has as many levels, and the largest
/// spec could name tens of thousands.
pub const PREFERENCES_MAX: usize = 16;

/// Tasks that ask for the same: those of one service and one version of its spec. A task without
/// such a version stands alone, under its own id. Each slot that keeps a member of a volume group
/// is a group too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupKey {
    owner: Id,
    version: Option<u64>,
    slot: u64,
}

impl GroupKey {
    /// Returns the key of the group that a task is scheduled with.
    pub fn of(task: &Task, id: Id) -> GroupKey {
        match (task.service_id.parse(), task.spec_version) {
            (Ok(service), Some(version)) => {
                let slot = Owner::of(task).map_or(0, |_| task.slot);
                GroupKey { owner: service, version: Some(version.index), slot }
            }
            _ => GroupKey { owner: id, version: None, slot: 0 },
        }
    }
}

/// The properties that all tasks of a group share.
#[derive(Debug)]
pub struct GroupSpec {
    /// The key that identifies the group.
    pub key: GroupKey,
    /// The service of the group's tasks, if they have one.
    pub service: Option<Id>,
    /// What each task of the group requires of its node.
    pub requirements: Requirements,
}

impl GroupSpec {
    /// Builds the group's spec from any of its tasks.
    pub fn of(task: &Task, key: GroupKey) -> GroupSpec {
        GroupSpec {
            key,
            service: task.service_id.parse().ok(),
            requirements: Requirements::of(task),
        }
    }
}

/// A port of the node itself: protocol and number.
pub type HostPort = (i32, u32);

/// A plugin that the node's engine must have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequiredPlugin {
    /// The kind, as the engine reports it.
    pub kind: PluginKind,
    /// The name, with or without the tag `:latest`.
    pub name: String,
}

/// The kind of a plugin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PluginKind {
    Volume,
    Network,
    Log,
}

impl PluginKind {
    /// Returns the name of this plugin kind in a node's description.
    pub fn as_str(self) -> &'static str {
        match self {
            PluginKind::Volume => "Volume",
            PluginKind::Network => "Network",
            PluginKind::Log => "Log",
        }
    }
}

/// The input of the filters, and the spread preferences.
#[derive(Clone, Debug, Default)]
pub struct Requirements {
    /// The task's service, which may have ports on one address.
    pub service: Option<Id>,
    /// Reserved resources.
    pub reservation: Reservation,
    /// Ports of the node itself.
    pub ports: Vec<HostPort>,
    /// At most as many tasks of the service on one node; 0 for any number.
    pub max_replicas: u64,
    /// Placement constraints. `None` if they are invalid, which no manager accepts; then no node
    /// fits.
    pub constraints: Option<Constraints>,
    /// Platforms that the image is made for; empty for any.
    pub platforms: Vec<Platform>,
    /// The oldest major version of the engine; 0 for any.
    pub min_engine: u32,
    /// Whether the managers keep the image.
    pub has_swarm_image: bool,
    /// Whether the task has fields that need a holder.
    pub needs_holder: bool,
    /// Plugins of the engine.
    pub plugins: Vec<RequiredPlugin>,
    /// Labels to spread the tasks over, outermost first.
    pub preferences: Vec<String>,
    /// The mounts of cluster volumes.
    pub cluster_volumes: Vec<Mount>,
    /// The slot that keeps the members of the groups among them.
    pub volume_owner: Option<Owner>,
    /// Whether the task is attached to the ingress network.
    pub ingress: bool,
    /// Whether the task only attaches a plain container to a network.
    pub is_attachment: bool,
}

impl Requirements {
    /// Whether a mount takes any cluster volume of a group.
    pub fn has_volume_group(&self) -> bool {
        self.cluster_volumes.iter().any(|mount| mount.source.starts_with(GROUP_PREFIX))
    }

    /// Returns what a task requires of its node.
    pub fn of(task: &Task) -> Requirements {
        Requirements {
            service: task.service_id.parse().ok(),
            volume_owner: Owner::of(task),
            is_attachment: is_attachment(task),
            min_engine: min_engine(task.spec.as_deref(), task.service_annotations.as_ref()),
            ..Requirements::new(task.spec.as_deref(), ports_of(task), &task.networks)
        }
    }

    /// Returns what a service that has no task yet would require of a node.
    pub fn of_service(spec: &ServiceSpec) -> Requirements {
        let ports = spec.endpoint.as_ref().map_or(&[][..], |endpoint| &endpoint.ports);
        let volume_owner = Some(Owner::new(spec_name(spec), 1));
        let task = spec.task.as_deref();
        let min_engine = min_engine(task, spec.annotations.as_ref());
        Requirements { volume_owner, min_engine, ..Requirements::new(task, ports, &[]) }
    }

    fn new(spec: Option<&TaskSpec>, ports: &[PortConfig], networks: &[NetworkAttachment]) -> Self {
        let placement = spec.and_then(|spec| spec.placement.as_ref());
        let container = spec.and_then(TaskSpec::container);
        Requirements {
            service: None,
            reservation: Reservation::of(spec),
            ports: host_ports(ports),
            max_replicas: placement.map_or(0, |p| p.max_replicas),
            constraints: match placement {
                Some(placement) => Constraints::parse(&placement.constraints).ok(),
                None => Some(Constraints::default()),
            },
            platforms: placement.map(|p| p.platforms.clone()).unwrap_or_default(),
            min_engine: 0,
            has_swarm_image: spec.and_then(Name::of_task).is_some(),
            needs_holder: holder::is_needed(spec),
            plugins: plugins(spec, container, networks),
            preferences: placement.map(|p| preferences(&p.preferences)).unwrap_or_default(),
            cluster_volumes: mounts(container, Type::Cluster).cloned().collect(),
            volume_owner: None,
            ingress: includes_ingress(networks),
            is_attachment: false,
        }
    }
}

/// Whether one of the attachments is to the ingress network.
pub fn includes_ingress(attachments: &[NetworkAttachment]) -> bool {
    attachments.iter().any(|attachment| attachment.network.as_deref().is_some_and(is_ingress))
}

/// Returns the task's allocated ports, or else the ports in its endpoint's spec.
fn ports_of(task: &Task) -> &[PortConfig] {
    let Some(endpoint) = &task.endpoint else { return &[] };
    let asked = || endpoint.spec.as_ref().map_or(&[][..], |spec| &spec.ports);
    if endpoint.ports.is_empty() { asked() } else { &endpoint.ports }
}

fn host_ports(ports: &[PortConfig]) -> Vec<HostPort> {
    let on_host = ports.iter().filter(|port| {
        port.publish_mode == i32::from(PublishMode::Host) && port.published_port != 0
    });
    let mut ports: Vec<_> = on_host.map(|port| (port.protocol, port.published_port)).collect();
    ports.sort_unstable();
    ports.dedup();
    ports
}

fn mounts(container: Option<&ContainerSpec>, kind: Type) -> impl Iterator<Item = &Mount> {
    let mounts = container.map_or(&[][..], |container| &container.mounts);
    mounts.iter().filter(move |mount| mount.r#type == i32::from(kind))
}

fn plugins(
    spec: Option<&TaskSpec>,
    container: Option<&ContainerSpec>,
    networks: &[NetworkAttachment],
) -> Vec<RequiredPlugin> {
    let volumes = mounts(container, Type::Volume).filter_map(|mount| {
        let driver = mount.volume_options.as_ref()?.driver_config.as_ref()?;
        (driver.name != "local").then_some((PluginKind::Volume, &driver.name))
    });
    let networks = networks.iter().filter_map(|attachment| {
        let driver = attachment.network.as_ref()?.driver_state.as_ref()?;
        Some((PluginKind::Network, &driver.name))
    });
    let log = spec.and_then(|spec| spec.log_driver.as_ref());
    let log =
        log.filter(|driver| driver.name != "none").map(|driver| (PluginKind::Log, &driver.name));
    let mut plugins: Vec<RequiredPlugin> = Vec::new();
    for (kind, name) in volumes.chain(networks).chain(log) {
        let plugin = RequiredPlugin { kind, name: name.clone() };
        if !name.is_empty() && !plugins.contains(&plugin) {
            plugins.push(plugin);
        }
    }
    plugins
}

fn preferences(all: &[skep_proto::swarmkit::PlacementPreference]) -> Vec<String> {
    let spread = all.iter().filter_map(|preference| preference.preference.as_ref());
    let spread = spread.map(|Preference::Spread(spread)| &spread.spread_descriptor);
    // Descriptors that are not labels are ignored, as in SwarmKit.
    let nowhere = skep_proto::swarmkit::Node::default();
    let labels = spread.filter(|key| crate::placement::label(&nowhere, key).is_some());
    labels.take(PREFERENCES_MAX).cloned().collect()
}
