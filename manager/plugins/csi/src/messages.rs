//! The part of the package `csi.v1` that a manager uses. Where SwarmKit has a message with the same
//! fields, that is used. Requests have secrets, and so no `Debug`.

use std::collections::BTreeMap;

use prost::{Enumeration, Message};
use skep_proto::swarmkit::{
    CapacityRange, Topology, TopologyRequirement,
    volume_access_mode::{BlockVolume, MountVolume},
};

pub const PLUGIN_CAPABILITIES: &str = "/csi.v1.Identity/GetPluginCapabilities";
pub const CONTROLLER_CAPABILITIES: &str = "/csi.v1.Controller/ControllerGetCapabilities";
pub const CREATE: &str = "/csi.v1.Controller/CreateVolume";
pub const DELETE: &str = "/csi.v1.Controller/DeleteVolume";
pub const PUBLISH: &str = "/csi.v1.Controller/ControllerPublishVolume";
pub const UNPUBLISH: &str = "/csi.v1.Controller/ControllerUnpublishVolume";

/// A capability of a plugin.
pub const CONTROLLER_SERVICE: i32 = 1;

/// Capabilities of a controller.
pub const CREATE_DELETE_VOLUME: i32 = 1;
pub const PUBLISH_UNPUBLISH_VOLUME: i32 = 2;

pub type Strings = BTreeMap<String, String>;

/// The capabilities of a plugin, a controller or a node. The three responses have one encoding.
#[derive(Message)]
pub struct Capabilities {
    #[prost(message, repeated, tag = "1")]
    pub capabilities: Vec<Capability>,
}

#[derive(Message)]
pub struct Capability {
    #[prost(message, tag = "1")]
    pub service: Option<CapabilityType>,
}

#[derive(Message)]
pub struct CapabilityType {
    #[prost(int32, tag = "1")]
    pub number: i32,
}

/// Exactly one of `block` and `mount` is set.
#[derive(Clone, PartialEq, Message)]
pub struct VolumeCapability {
    #[prost(message, tag = "1")]
    pub block: Option<BlockVolume>,
    #[prost(message, tag = "2")]
    pub mount: Option<MountVolume>,
    #[prost(message, tag = "3")]
    pub access_mode: Option<AccessMode>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub struct AccessMode {
    #[prost(enumeration = "Mode", tag = "1")]
    pub mode: i32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub enum Mode {
    Unknown = 0,
    SingleNodeWriter = 1,
    SingleNodeReaderOnly = 2,
    MultiNodeReaderOnly = 3,
    MultiNodeSingleWriter = 4,
    MultiNodeMultiWriter = 5,
}

#[derive(Message)]
#[prost(skip_debug)]
pub struct CreateVolumeRequest {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, tag = "2")]
    pub capacity_range: Option<CapacityRange>,
    #[prost(message, repeated, tag = "3")]
    pub volume_capabilities: Vec<VolumeCapability>,
    #[prost(btree_map = "string, string", tag = "4")]
    pub parameters: Strings,
    #[prost(btree_map = "string, string", tag = "5")]
    pub secrets: Strings,
    #[prost(message, tag = "7")]
    pub accessibility_requirements: Option<TopologyRequirement>,
}

#[derive(Message)]
pub struct CreateVolumeResponse {
    #[prost(message, tag = "1")]
    pub volume: Option<CreatedVolume>,
}

#[derive(Message)]
pub struct CreatedVolume {
    #[prost(int64, tag = "1")]
    pub capacity_bytes: i64,
    #[prost(string, tag = "2")]
    pub volume_id: String,
    #[prost(btree_map = "string, string", tag = "3")]
    pub volume_context: Strings,
    #[prost(message, repeated, tag = "5")]
    pub accessible_topology: Vec<Topology>,
}

#[derive(Message)]
#[prost(skip_debug)]
pub struct DeleteVolumeRequest {
    #[prost(string, tag = "1")]
    pub volume_id: String,
    #[prost(btree_map = "string, string", tag = "2")]
    pub secrets: Strings,
}

#[derive(Message)]
#[prost(skip_debug)]
pub struct PublishRequest {
    #[prost(string, tag = "1")]
    pub volume_id: String,
    #[prost(string, tag = "2")]
    pub node_id: String,
    #[prost(message, tag = "3")]
    pub volume_capability: Option<VolumeCapability>,
    #[prost(btree_map = "string, string", tag = "5")]
    pub secrets: Strings,
    #[prost(btree_map = "string, string", tag = "6")]
    pub volume_context: Strings,
}

#[derive(Message)]
pub struct PublishResponse {
    #[prost(btree_map = "string, string", tag = "1")]
    pub publish_context: Strings,
}

#[derive(Message)]
#[prost(skip_debug)]
pub struct UnpublishRequest {
    #[prost(string, tag = "1")]
    pub volume_id: String,
    #[prost(string, tag = "2")]
    pub node_id: String,
    #[prost(btree_map = "string, string", tag = "3")]
    pub secrets: Strings,
}
