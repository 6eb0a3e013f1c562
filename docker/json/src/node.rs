//! Nodes.

use prost::bytes::Bytes;
use serde::{Deserialize, Serialize};
use skep_proto::swarmkit::{
    self, NodeRole,
    node_spec::{Availability, Membership},
};

use super::{
    Meta, Pairs, Platform, Resources, SpecError, Text, annotated, annotations, is_empty, pairs,
    words,
};

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Node<'a> {
    #[serde(rename = "ID")]
    pub id: Text<'a>,
    #[serde(flatten)]
    pub meta: Meta,
    pub spec: NodeSpec<'a>,
    pub description: NodeDescription<'a>,
    pub status: NodeStatus<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub manager_status: Option<ManagerStatus<'a>>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct NodeSpec<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub name: Text<'a>,
    pub labels: Pairs<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub role: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub availability: Text<'a>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct NodeDescription<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub hostname: Text<'a>,
    pub platform: Platform<'a>,
    pub resources: Resources<'a>,
    pub engine: EngineDescription<'a>,
    #[serde(rename = "TLSInfo")]
    pub tls_info: TLSInfo<'a>,
    /// Since 1.42.
    #[serde(rename = "CSIInfo", skip_serializing_if = "is_empty")]
    pub csi_info: Vec<NodeCSIInfo<'a>>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct EngineDescription<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub engine_version: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub labels: Pairs<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub plugins: Vec<PluginDescription<'a>>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct PluginDescription<'a> {
    #[serde(rename = "Type", skip_serializing_if = "is_empty")]
    pub kind: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub name: Text<'a>,
}

/// Which root a node trusts, and who issued its certificate.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct TLSInfo<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub trust_root: Text<'a>,
    #[serde(serialize_with = "super::base64::serialize", skip_serializing_if = "is_empty")]
    pub cert_issuer_subject: Bytes,
    #[serde(serialize_with = "super::base64::serialize", skip_serializing_if = "is_empty")]
    pub cert_issuer_public_key: Bytes,
}

/// A storage plugin of the node.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct NodeCSIInfo<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub plugin_name: Text<'a>,
    #[serde(rename = "NodeID", skip_serializing_if = "is_empty")]
    pub node_id: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub max_volumes_per_node: i64,
    #[serde(skip_serializing_if = "is_empty")]
    pub accessible_topology: Option<Topology<'a>>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Topology<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub segments: Pairs<'a>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct NodeStatus<'a> {
    pub state: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub message: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub addr: Text<'a>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct ManagerStatus<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub leader: bool,
    pub reachability: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub addr: Text<'a>,
}

impl<'a> From<&'a swarmkit::Node> for Node<'a> {
    fn from(node: &'a swarmkit::Node) -> Node<'a> {
        let status = node.status.as_ref();
        let description = node.description.as_ref();
        Node {
            id: (&node.id).into(),
            meta: node.meta.into(),
            spec: node.spec.as_ref().map(NodeSpec::from).unwrap_or_default(),
            description: description.map(NodeDescription::from).unwrap_or_default(),
            status: NodeStatus {
                state: words::node_state(node).into(),
                message: status.map(|status| (&status.message).into()).unwrap_or_default(),
                addr: status.map(|status| (&status.addr).into()).unwrap_or_default(),
            },
            manager_status: node.manager_status.as_ref().map(|manager| ManagerStatus {
                leader: manager.leader,
                reachability: words::reachability(node).into(),
                addr: (&manager.addr).into(),
            }),
        }
    }
}

impl<'a> From<&'a swarmkit::NodeSpec> for NodeSpec<'a> {
    fn from(spec: &'a swarmkit::NodeSpec) -> NodeSpec<'a> {
        let (name, labels) = annotated(spec.annotations.as_ref());
        NodeSpec {
            name,
            labels,
            role: words::role(spec.desired_role()).into(),
            availability: words::availability_word(spec.availability()).into(),
        }
    }
}

impl<'a> From<&'a swarmkit::NodeDescription> for NodeDescription<'a> {
    fn from(description: &'a swarmkit::NodeDescription) -> NodeDescription<'a> {
        let engine = description.engine.as_ref();
        NodeDescription {
            hostname: (&description.hostname).into(),
            platform: description.platform.as_ref().map(Platform::from).unwrap_or_default(),
            resources: description.resources.as_ref().map(Resources::from).unwrap_or_default(),
            engine: engine.map(EngineDescription::from).unwrap_or_default(),
            tls_info: description.tls_info.as_ref().map(TLSInfo::from).unwrap_or_default(),
            csi_info: description.csi_info.iter().map(NodeCSIInfo::from).collect(),
        }
    }
}

impl<'a> From<&'a swarmkit::EngineDescription> for EngineDescription<'a> {
    fn from(engine: &'a swarmkit::EngineDescription) -> EngineDescription<'a> {
        let plugin = |plugin: &'a swarmkit::PluginDescription| PluginDescription {
            kind: (&plugin.r#type).into(),
            name: (&plugin.name).into(),
        };
        EngineDescription {
            engine_version: (&engine.engine_version).into(),
            labels: pairs(&engine.labels),
            plugins: engine.plugins.iter().map(plugin).collect(),
        }
    }
}

impl<'a> From<&'a swarmkit::NodeTlsInfo> for TLSInfo<'a> {
    fn from(tls: &'a swarmkit::NodeTlsInfo) -> TLSInfo<'a> {
        TLSInfo {
            trust_root: String::from_utf8_lossy(&tls.trust_root),
            cert_issuer_subject: tls.cert_issuer_subject.clone(),
            cert_issuer_public_key: tls.cert_issuer_public_key.clone(),
        }
    }
}

impl<'a> From<&'a swarmkit::NodeCsiInfo> for NodeCSIInfo<'a> {
    fn from(info: &'a swarmkit::NodeCsiInfo) -> NodeCSIInfo<'a> {
        let topology = info.accessible_topology.as_ref();
        NodeCSIInfo {
            plugin_name: (&info.plugin_name).into(),
            node_id: (&info.node_id).into(),
            max_volumes_per_node: info.max_volumes_per_node,
            accessible_topology: topology
                .map(|topology| Topology { segments: pairs(&topology.segments) }),
        }
    }
}

impl TryFrom<NodeSpec<'_>> for swarmkit::NodeSpec {
    type Error = SpecError;

    fn try_from(spec: NodeSpec) -> Result<swarmkit::NodeSpec, SpecError> {
        let Some(role) = NodeRole::from_str_name(&spec.role.to_ascii_uppercase()) else {
            return Err(SpecError::Role(spec.role.into()));
        };
        let availability = Availability::from_str_name(&spec.availability.to_ascii_uppercase());
        let Some(availability) = availability else {
            return Err(SpecError::Availability(spec.availability.into()));
        };
        Ok(swarmkit::NodeSpec {
            annotations: Some(annotations(spec.name, spec.labels)),
            desired_role: role.into(),
            availability: availability.into(),
            // Every node that has a certificate is accepted.
            membership: Membership::Accepted.into(),
        })
    }
}
