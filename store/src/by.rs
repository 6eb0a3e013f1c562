//! Conditions for queries and watches. The same [`By`] queries an index and tests a single object,
//! so that a list and the events after it agree.

use skep_proto::{
    ids::{ConfigId, Id, NetworkId, NodeId, SecretId, ServiceId, VolumeId},
    swarmkit::{NodeRole, TaskState, node_spec::Membership},
};

use crate::Kind;

/// A condition on an object. A condition without meaning for a kind, such as the slot of a network,
/// matches none of its objects; use [`By::applies_to`] to reject such a query instead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum By {
    /// Every object.
    All,
    /// Any of these conditions. An empty list matches nothing.
    Or(Vec<By>),
    /// Exactly this id.
    Id(Id),
    /// Ids that begin with this text.
    IdPrefix(String),
    /// Exactly this name, ignoring case. A node's name is its hostname, a task's is
    /// `service.slot.id` (`service.node.id` for a global service).
    Name(String),
    /// Names that begin with this text, ignoring case.
    NamePrefix(String),
    /// An entry of the object's `indices` with this key and this value.
    Custom { key: String, value: String },
    /// An entry of the object's `indices` with this key and a value that begins with this text.
    CustomPrefix { key: String, value_prefix: String },
    /// Nodes with this desired role.
    Role(NodeRole),
    /// Nodes with this membership.
    Membership(Membership),
    /// Tasks of this service.
    Service(ServiceId),
    /// Tasks assigned to this node.
    Node(NodeId),
    /// Tasks in this slot of this service.
    Slot(ServiceId, u64),
    /// Tasks with this desired state.
    DesiredState(TaskState),
    /// Tasks with this observed state.
    TaskState(TaskState),
    /// Services and tasks with this runtime: `container`, `attachment`, or a generic runtime's kind
    /// in lower case.
    Runtime(String),
    /// Services and tasks with this network in their spec.
    ReferencedNetwork(NetworkId),
    /// Services and tasks whose container uses this secret.
    ReferencedSecret(SecretId),
    /// Services and tasks whose container uses this config.
    ReferencedConfig(ConfigId),
    /// Resources of this kind: the name of its extension, case-sensitive.
    Kind(String),
    /// Volumes of this group.
    VolumeGroup(String),
    /// Volumes of this driver.
    Driver(String),
    /// Tasks that this volume is attached to.
    VolumeAttachment(VolumeId),
}

impl By {
    /// Returns whether objects of this kind can be queried by this condition.
    pub fn applies_to(&self, kind: Kind) -> bool {
        match self {
            By::All
            | By::Id(_)
            | By::IdPrefix(_)
            | By::Name(_)
            | By::NamePrefix(_)
            | By::Custom { .. }
            | By::CustomPrefix { .. } => true,
            By::Or(any) => any.iter().all(|by| by.applies_to(kind)),
            By::Role(_) | By::Membership(_) => kind == Kind::Node,
            By::Service(_)
            | By::Node(_)
            | By::Slot(..)
            | By::DesiredState(_)
            | By::TaskState(_)
            | By::VolumeAttachment(_) => kind == Kind::Task,
            By::Runtime(_)
            | By::ReferencedNetwork(_)
            | By::ReferencedSecret(_)
            | By::ReferencedConfig(_) => matches!(kind, Kind::Service | Kind::Task),
            By::Kind(_) => kind == Kind::Resource,
            By::VolumeGroup(_) | By::Driver(_) => kind == Kind::Volume,
        }
    }
}
