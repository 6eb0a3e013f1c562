//! Networks, in three forms: as listed, as attached to tasks, and as requested by clients.

use std::{borrow::Cow, collections::BTreeMap};

use serde::{Deserialize, Serialize, Serializer};
use skep_proto::{
    network::is_ingress,
    swarmkit::{self, network_spec},
};

use super::{
    Driver, Empty, Meta, Pairs, Text, annotated, annotations, is_empty, pairs, time::Time,
};

/// Marks a new network whose driver is a plugin with local scope. Managers have no plugins to ask.
/// The label is not stored.
pub const LOCAL_PLUGIN_LABEL: &str = "skep.network.local-plugin";

const SCOPE: &str = "swarm";
/// The built-in IPAM driver of engines.
const IPAM_DRIVER: &str = "default";

/// A network as `GET /networks` has it.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Network<'a> {
    pub name: Text<'a>,
    #[serde(rename = "Id")]
    pub id: Text<'a>,
    pub created: Time,
    pub scope: Text<'a>,
    pub driver: Text<'a>,
    /// Since 1.48.
    #[serde(rename = "EnableIPv4", skip_serializing_if = "is_empty")]
    pub enable_ipv4: Option<bool>,
    #[serde(rename = "EnableIPv6")]
    pub enable_ipv6: bool,
    #[serde(rename = "IPAM")]
    pub ipam: IPAM<'a>,
    pub internal: bool,
    pub attachable: bool,
    pub ingress: bool,
    pub config_from: ConfigReferenceOfNetwork<'a>,
    pub config_only: bool,
    /// The containers of one engine, by ID. A manager knows none.
    pub containers: Option<BTreeMap<String, Empty>>,
    #[serde(serialize_with = "or_null")]
    pub options: Pairs<'a>,
    #[serde(serialize_with = "or_null")]
    pub labels: Pairs<'a>,
}

/// Docker's ConfigReference of networks: the name of the network that another takes its
/// configuration from.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename = "network.ConfigReference", rename_all = "PascalCase")]
pub struct ConfigReferenceOfNetwork<'a> {
    pub network: Text<'a>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename = "network.IPAM", rename_all = "PascalCase")]
pub struct IPAM<'a> {
    pub driver: Text<'a>,
    #[serde(serialize_with = "or_null")]
    pub options: Pairs<'a>,
    pub config: Vec<SubnetConfig<'a>>,
}

/// Docker's IPAMConfig in a listed network.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename = "network.IPAMConfig", rename_all = "PascalCase")]
pub struct SubnetConfig<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub subnet: Text<'a>,
    #[serde(rename = "IPRange", skip_serializing_if = "is_empty")]
    pub range: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub gateway: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub auxiliary_addresses: Pairs<'a>,
}

/// A network in a task, with separate fields for the requested and the allocated state.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct AttachedNetwork<'a> {
    #[serde(rename = "ID")]
    pub id: Text<'a>,
    #[serde(flatten)]
    pub meta: Meta,
    pub spec: NetworkSpec<'a>,
    pub driver_state: Driver<'a>,
    #[serde(rename = "IPAMOptions", skip_serializing_if = "is_empty")]
    pub ipam_options: Option<IPAMOptions<'a>>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct NetworkSpec<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub name: Text<'a>,
    pub labels: Pairs<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub driver_configuration: Option<Driver<'a>>,
    #[serde(rename = "IPv6Enabled", skip_serializing_if = "is_empty")]
    pub ipv6_enabled: bool,
    #[serde(skip_serializing_if = "is_empty")]
    pub internal: bool,
    #[serde(skip_serializing_if = "is_empty")]
    pub attachable: bool,
    #[serde(skip_serializing_if = "is_empty")]
    pub ingress: bool,
    #[serde(rename = "IPAMOptions", skip_serializing_if = "is_empty")]
    pub ipam_options: Option<IPAMOptions<'a>>,
    #[serde(skip_serializing_if = "is_empty")]
    pub config_from: Option<ConfigReferenceOfNetwork<'a>>,
    #[serde(skip_serializing_if = "is_empty")]
    pub scope: Text<'a>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct IPAMOptions<'a> {
    pub driver: Driver<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub configs: Vec<IPAMConfig<'a>>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct IPAMConfig<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub subnet: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub range: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub gateway: Text<'a>,
}

/// The body of `POST /networks/create`.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename = "network.CreateRequest", rename_all = "PascalCase")]
pub struct NetworkCreate<'a> {
    pub name: Text<'a>,
    pub driver: Text<'a>,
    pub scope: Text<'a>,
    /// Since 1.48.
    #[serde(rename = "EnableIPv4")]
    pub enable_ipv4: Option<bool>,
    #[serde(rename = "EnableIPv6")]
    pub enable_ipv6: Option<bool>,
    #[serde(rename = "IPAM")]
    pub ipam: Option<IPAM<'a>>,
    pub internal: bool,
    pub attachable: bool,
    pub ingress: bool,
    /// Whether the network only holds a configuration. This applies only to networks of one engine.
    pub config_only: bool,
    pub config_from: Option<ConfigReferenceOfNetwork<'a>>,
    pub options: Pairs<'a>,
    pub labels: Pairs<'a>,
}

/// An empty map is `null`, like a nil map in Go.
fn or_null<S: Serializer>(pairs: &Pairs, serializer: S) -> Result<S::Ok, S::Error> {
    Some(pairs).filter(|pairs| !pairs.is_empty()).serialize(serializer)
}

impl<'a> From<&'a swarmkit::Network> for Network<'a> {
    fn from(network: &'a swarmkit::Network) -> Network<'a> {
        let spec = network.spec.as_ref();
        let (name, labels) = annotated(spec.and_then(|spec| spec.annotations.as_ref()));
        // Prefer the allocated state to the requested one.
        let driver = network.driver_state.as_ref();
        let driver = driver.or_else(|| spec.and_then(|spec| spec.driver_config.as_ref()));
        let driver = driver.map(Driver::from).unwrap_or_default();
        let ipam = network.ipam.as_ref().or_else(|| spec.and_then(|spec| spec.ipam.as_ref()));
        Network {
            name,
            id: (&network.id).into(),
            created: network.meta.unwrap_or_default().created_at.into(),
            scope: SCOPE.into(),
            driver: driver.name,
            enable_ipv4: Some(ipam.is_none_or(has_ipv4)),
            enable_ipv6: spec.is_some_and(|spec| spec.ipv6_enabled),
            ipam: ipam
                .map(IPAM::from)
                .unwrap_or_else(|| IPAM { driver: IPAM_DRIVER.into(), ..IPAM::default() }),
            internal: spec.is_some_and(|spec| spec.internal),
            attachable: spec.is_some_and(|spec| spec.attachable),
            ingress: is_ingress(network),
            config_from: spec.and_then(config_from).unwrap_or_default(),
            config_only: false,
            containers: None,
            options: driver.options,
            labels,
        }
    }
}

impl Network<'_> {
    /// Drops what version `1.minor` of the API does not have.
    pub fn for_version(&mut self, minor: u32) {
        if minor < 48 {
            self.enable_ipv4 = None;
        }
    }
}

impl<'a> From<&'a swarmkit::IpamOptions> for IPAM<'a> {
    fn from(ipam: &'a swarmkit::IpamOptions) -> IPAM<'a> {
        let subnet = |config: &'a swarmkit::IpamConfig| SubnetConfig {
            subnet: (&config.subnet).into(),
            range: (&config.range).into(),
            gateway: (&config.gateway).into(),
            auxiliary_addresses: pairs(&config.reserved),
        };
        let driver = ipam.driver.as_ref().map(Driver::from).unwrap_or_default();
        IPAM {
            driver: if driver.name.is_empty() { IPAM_DRIVER.into() } else { driver.name },
            options: driver.options,
            config: ipam.configs.iter().map(subnet).collect(),
        }
    }
}

fn config_from(spec: &swarmkit::NetworkSpec) -> Option<ConfigReferenceOfNetwork<'_>> {
    match &spec.config_from {
        Some(network_spec::ConfigFrom::Network(name)) if !name.is_empty() => {
            Some(ConfigReferenceOfNetwork { network: name.into() })
        }
        _ => None,
    }
}

/// Whether the network has IPv4 subnets. Without a subnet it uses the default pools, which are
/// assumed to be IPv4.
pub fn has_ipv4(ipam: &swarmkit::IpamOptions) -> bool {
    let is_ipv4 = |config: &swarmkit::IpamConfig| !config.subnet.contains(':');
    ipam.configs.is_empty() || ipam.configs.iter().any(is_ipv4)
}

impl<'a> From<&'a swarmkit::Network> for AttachedNetwork<'a> {
    fn from(network: &'a swarmkit::Network) -> AttachedNetwork<'a> {
        let spec = network.spec.as_ref().map(NetworkSpec::from).unwrap_or_default();
        AttachedNetwork {
            id: (&network.id).into(),
            meta: network.meta.into(),
            spec: NetworkSpec { ingress: is_ingress(network), scope: SCOPE.into(), ..spec },
            driver_state: network.driver_state.as_ref().map(Driver::from).unwrap_or_default(),
            ipam_options: network.ipam.as_ref().map(IPAMOptions::from),
        }
    }
}

impl<'a> From<&'a swarmkit::NetworkSpec> for NetworkSpec<'a> {
    fn from(spec: &'a swarmkit::NetworkSpec) -> NetworkSpec<'a> {
        let (name, labels) = annotated(spec.annotations.as_ref());
        NetworkSpec {
            name,
            labels,
            driver_configuration: spec.driver_config.as_ref().map(Driver::from),
            ipv6_enabled: spec.ipv6_enabled,
            internal: spec.internal,
            attachable: spec.attachable,
            ingress: spec.ingress,
            ipam_options: spec.ipam.as_ref().map(IPAMOptions::from),
            config_from: config_from(spec),
            scope: SCOPE.into(),
        }
    }
}

impl<'a> From<&'a swarmkit::IpamOptions> for IPAMOptions<'a> {
    fn from(ipam: &'a swarmkit::IpamOptions) -> IPAMOptions<'a> {
        let config = |config: &'a swarmkit::IpamConfig| IPAMConfig {
            subnet: (&config.subnet).into(),
            range: (&config.range).into(),
            gateway: (&config.gateway).into(),
        };
        IPAMOptions {
            driver: ipam.driver.as_ref().map(Driver::from).unwrap_or_default(),
            configs: ipam.configs.iter().map(config).collect(),
        }
    }
}

impl From<NetworkCreate<'_>> for swarmkit::NetworkSpec {
    fn from(create: NetworkCreate) -> swarmkit::NetworkSpec {
        let driver = Driver { name: create.driver, options: create.options };
        let config_from = create.config_from.filter(|from| !from.network.is_empty());
        swarmkit::NetworkSpec {
            annotations: Some(annotations(create.name, create.labels)),
            driver_config: Some(driver.into()),
            ipv6_enabled: create.enable_ipv6.unwrap_or_default(),
            internal: create.internal,
            ipam: create.ipam.map(Into::into),
            attachable: create.attachable,
            ingress: create.ingress,
            config_from: config_from
                .map(|from| network_spec::ConfigFrom::Network(from.network.into())),
        }
    }
}

impl From<IPAM<'_>> for swarmkit::IpamOptions {
    fn from(ipam: IPAM) -> swarmkit::IpamOptions {
        let name = if ipam.driver.is_empty() { Cow::Borrowed(IPAM_DRIVER) } else { ipam.driver };
        let config = |config: SubnetConfig| swarmkit::IpamConfig {
            subnet: config.subnet.into(),
            range: config.range.into(),
            gateway: config.gateway.into(),
            reserved: config.auxiliary_addresses.into_owned(),
            ..Default::default()
        };
        swarmkit::IpamOptions {
            driver: Some(Driver { name, options: ipam.options }.into()),
            configs: ipam.config.into_iter().map(config).collect(),
        }
    }
}
