//! How a service is reached: published ports and virtual addresses.

use serde::{Deserialize, Serialize};
use skep_proto::swarmkit::{
    self,
    endpoint_spec::ResolutionMode,
    port_config::{Protocol, PublishMode},
};

use super::{
    SpecError, Text, is_empty,
    words::{self, meaning},
};

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Endpoint<'a> {
    pub spec: EndpointSpec<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub ports: Vec<PortConfig<'a>>,
    #[serde(rename = "VirtualIPs", skip_serializing_if = "is_empty")]
    pub virtual_ips: Vec<EndpointVirtualIP<'a>>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct EndpointSpec<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub mode: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub ports: Vec<PortConfig<'a>>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct PortConfig<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub name: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub protocol: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub target_port: u32,
    #[serde(skip_serializing_if = "is_empty")]
    pub published_port: u32,
    #[serde(skip_serializing_if = "is_empty")]
    pub publish_mode: Text<'a>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct EndpointVirtualIP<'a> {
    #[serde(rename = "NetworkID", skip_serializing_if = "is_empty")]
    pub network_id: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub addr: Text<'a>,
}

impl<'a> From<&'a swarmkit::Endpoint> for Endpoint<'a> {
    fn from(endpoint: &'a swarmkit::Endpoint) -> Endpoint<'a> {
        let virtual_ip = |ip: &'a swarmkit::endpoint::VirtualIp| EndpointVirtualIP {
            network_id: (&ip.network_id).into(),
            addr: (&ip.addr).into(),
        };
        Endpoint {
            spec: endpoint.spec.as_ref().map(EndpointSpec::from).unwrap_or_default(),
            ports: endpoint.ports.iter().map(PortConfig::from).collect(),
            virtual_ips: endpoint.virtual_ips.iter().map(virtual_ip).collect(),
        }
    }
}

impl<'a> From<&'a swarmkit::EndpointSpec> for EndpointSpec<'a> {
    fn from(spec: &'a swarmkit::EndpointSpec) -> EndpointSpec<'a> {
        EndpointSpec {
            mode: words::resolution_mode(spec.mode()).into(),
            ports: spec.ports.iter().map(PortConfig::from).collect(),
        }
    }
}

impl<'a> From<&'a swarmkit::PortConfig> for PortConfig<'a> {
    fn from(port: &'a swarmkit::PortConfig) -> PortConfig<'a> {
        PortConfig {
            name: (&port.name).into(),
            protocol: words::protocol(port.protocol()).into(),
            target_port: port.target_port,
            published_port: port.published_port,
            publish_mode: words::publish_mode(port.publish_mode()).into(),
        }
    }
}

impl TryFrom<EndpointSpec<'_>> for swarmkit::EndpointSpec {
    type Error = SpecError;

    fn try_from(spec: EndpointSpec) -> Result<swarmkit::EndpointSpec, SpecError> {
        let all = [ResolutionMode::Vip, ResolutionMode::Dnsrr];
        let mode = match meaning(&spec.mode, all, words::resolution_mode) {
            None if !spec.mode.is_empty() => {
                return Err(SpecError::ResolutionMode(spec.mode.into()));
            }
            mode => mode.unwrap_or_default(),
        };
        Ok(swarmkit::EndpointSpec {
            mode: mode.into(),
            ports: spec.ports.into_iter().map(Into::into).collect(),
        })
    }
}

impl From<PortConfig<'_>> for swarmkit::PortConfig {
    fn from(port: PortConfig) -> swarmkit::PortConfig {
        // An unknown word is the default, as for the stock engine.
        let protocol = Protocol::from_str_name(&port.protocol.to_ascii_uppercase());
        let publish_mode = PublishMode::from_str_name(&port.publish_mode.to_ascii_uppercase());
        swarmkit::PortConfig {
            name: port.name.into(),
            protocol: protocol.unwrap_or_default().into(),
            target_port: port.target_port,
            published_port: port.published_port,
            publish_mode: publish_mode.unwrap_or_default().into(),
        }
    }
}
