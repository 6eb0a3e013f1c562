//! Networks: labels, driver options, and the ingress network.

pub mod dns_names;
pub mod encryption;
pub mod fixed_addresses;
pub mod local_ports;
pub mod overlay;
pub mod ports;
pub mod subnets;

use std::sync::Arc;

pub use skep_proto::network::{INTERNAL_LABEL, PREDEFINED_LABEL, is_ingress};
use skep_proto::swarmkit::Network;
use skep_store::Tables;

/// Driver option with the VXLAN ids, comma-separated in the order of the subnets.
pub const VXLAN_IDS_OPTION: &str = "com.docker.network.driver.overlay.vxlanid_list";

/// Finds the cluster's ingress network.
pub fn ingress(tables: &Tables) -> Option<&Arc<Network>> {
    tables.all::<Network>().find(|network| is_ingress(network))
}
