//! Compares the allocation cache with the store.

use skep_store::Tables;

use super::{
    Finding,
    networks::Networks,
    objects::{Assignees, is_same_assignee},
};
use crate::{ipam::Ipam, vxlan::VxlanIds};

/// Allocations that only the cache has, and allocations that only the objects have. The cache must
/// be in sync with these tables.
pub fn compare(tables: &Tables, ipam: &Ipam, vxlan: &VxlanIds) -> Vec<Finding> {
    // Inconsistencies within the tables are reported by the audit.
    let mut ignored = Vec::new();
    let networks = Networks::of(tables, &mut ignored);
    let held = Assignees::of(tables, &networks, &mut ignored);
    let mut findings = Vec::new();
    for network in ipam.networks() {
        for (address, assignee) in ipam.held(&network) {
            if held
                .get(&(network, address))
                .is_none_or(|it| !is_same_assignee(tables, assignee, *it))
            {
                findings.push(Finding::AddressLeaked { network, address, assignee });
            }
        }
    }
    for ((network, address), assignee) in held {
        let known = ipam.owner(&network, address);
        // Services and nodes are about to lose addresses of a removed network.
        if known.is_none_or(|it| !is_same_assignee(tables, it, assignee))
            && networks.0.contains_key(&network)
        {
            findings.push(Finding::AddressForgotten { network, address, assignee, known });
        }
    }
    for (vxlan_id, network) in vxlan.held() {
        let has = networks.0.get(&network).is_some_and(|known| known.vxlan_ids.contains(&vxlan_id));
        if !has {
            findings.push(Finding::VxlanIdLeaked { vxlan_id, network });
        }
    }
    for (network, known) in &networks.0 {
        for vxlan_id in known.vxlan_ids.iter().copied() {
            if vxlan.owner(vxlan_id) != Some(*network) {
                findings.push(Finding::VxlanIdForgotten { vxlan_id, network: *network });
            }
        }
    }
    findings
}
