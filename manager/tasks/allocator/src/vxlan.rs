//! VXLAN ids, which separate the traffic of subnets between nodes. Pure.
//!
//! Each subnet of an overlay network has one, in the driver option
//! `com.docker.network.driver.overlay.vxlanid_list`. Ids are allocated sequentially, as in Docker:
//! nodes may still have the tunnel of an id that was freed.

use std::collections::BTreeMap;

use skep_proto::ids::NetworkId;

use super::ipam::serial::SerialNumbers;

/// The first id that is assigned automatically. Smaller ones are left for VLANs and manual use, as
/// in Docker.
pub const VXLAN_ID_MIN: u32 = 4096;
/// The last one: an id has 24 bits (RFC 7348).
pub const VXLAN_ID_MAX: u32 = (1 << 24) - 1;

/// Why a VXLAN ID cannot be allocated.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VxlanError {
    /// All are in use.
    #[error(
        "network {network}: all VXLAN ids from {VXLAN_ID_MIN} to {VXLAN_ID_MAX} are in use; remove a network"
    )]
    Exhausted {
        /// The network that asked.
        network: NetworkId,
    },
    /// Another network holds it.
    #[error(
        "network {network}: VXLAN id {id} is in use by network {assignee}; name another, or none"
    )]
    InUse {
        /// The network that asked.
        network: NetworkId,
        /// The requested VXLAN ID.
        id: u32,
        /// The network that has it.
        assignee: NetworkId,
    },
    /// The id is outside the range.
    #[error(
        "network {network}: VXLAN id {id} is not one from 1 to {VXLAN_ID_MAX}; name another, or none"
    )]
    OutOfRange {
        /// The network that asked.
        network: NetworkId,
        /// The requested VXLAN ID.
        id: u32,
    },
}

impl VxlanError {
    /// Returns the network that the error concerns.
    pub fn network(&self) -> &NetworkId {
        match self {
            VxlanError::Exhausted { network }
            | VxlanError::InUse { network, .. }
            | VxlanError::OutOfRange { network, .. } => network,
        }
    }
}

/// The ids of all networks.
#[derive(Debug)]
pub struct VxlanIds {
    serial: SerialNumbers,
    held: BTreeMap<u32, NetworkId>,
}

impl Default for VxlanIds {
    fn default() -> VxlanIds {
        let serial = SerialNumbers::new(VXLAN_ID_MIN.into(), VXLAN_ID_MAX.into());
        VxlanIds { serial, held: BTreeMap::new() }
    }
}

impl VxlanIds {
    /// Allocates the next free id.
    pub fn assign(&mut self, network: NetworkId) -> Result<u32, VxlanError> {
        let number = self.serial.assign().ok_or(VxlanError::Exhausted { network })?;
        // Within the bounds of an id.
        let id = number as u32;
        self.held.insert(id, network);
        Ok(id)
    }

    /// Claims a given id. Succeeds if the network has it already.
    pub fn claim(&mut self, network: NetworkId, id: u32) -> Result<(), VxlanError> {
        if !(1..=VXLAN_ID_MAX).contains(&id) {
            return Err(VxlanError::OutOfRange { network, id });
        }
        match self.held.get(&id) {
            Some(assignee) if *assignee == network => Ok(()),
            Some(assignee) => Err(VxlanError::InUse { network, id, assignee: *assignee }),
            None => {
                self.serial.restore(id.into());
                self.held.insert(id, network);
                Ok(())
            }
        }
    }

    /// Releases an id, if the network has it. Returns whether it did.
    pub fn release(&mut self, network: NetworkId, id: u32) -> bool {
        self.held.get(&id) == Some(&network) && {
            self.held.remove(&id);
            self.serial.release(id.into())
        }
    }

    /// Returns the network that holds this VXLAN ID.
    pub fn owner(&self, id: u32) -> Option<NetworkId> {
        self.held.get(&id).copied()
    }

    /// Returns all allocated VXLAN IDs with their networks, in order.
    pub fn held(&self) -> impl Iterator<Item = (u32, NetworkId)> + '_ {
        self.held.iter().map(|(id, network)| (*id, *network))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(name: &str) -> NetworkId {
        name.parse().unwrap()
    }

    #[test]
    fn ids_are_given_one_after_the_other_and_held_by_one_network() {
        let mut ids = VxlanIds::default();
        let shown = |result: Result<u32, VxlanError>| match result {
            Ok(id) => id.to_string(),
            Err(error) => error.to_string(),
        };
        assert_eq!(shown(ids.assign(id("a"))), "4096");
        assert_eq!(shown(ids.assign(id("a"))), "4097");
        for (network, asked, expected) in [
            ("a", 4097, "4097"),
            ("b", 4097, "network b: VXLAN id 4097 is in use by network a; name another, or none"),
            ("b", 4098, "4098"),
            ("b", 257, "257"),
            ("b", VXLAN_ID_MAX, "16777215"),
            ("b", 0, "network b: VXLAN id 0 is not one from 1 to 16777215; name another, or none"),
            (
                "b",
                1 << 24,
                "network b: VXLAN id 16777216 is not one from 1 to 16777215; name another, or none",
            ),
        ] {
            let result = ids.claim(id(network), asked).map(|()| asked);
            assert_eq!(shown(result), expected);
        }
        // Released, and reused last.
        assert!(!ids.release(id("b"), 4096) && ids.release(id("a"), 4096));
        assert!(!ids.release(id("a"), 4096));
        assert_eq!(shown(ids.assign(id("c"))), "4099");
        assert_eq!(ids.owner(4099), Some(id("c")));
        let held: Vec<_> = ids.held().map(|(id, network)| format!("{id}{network}")).collect();
        assert_eq!(held.join(" "), "257b 4097a 4098b 4099c 16777215b");
    }

    #[test]
    fn a_new_leader_goes_on_behind_what_is_held() {
        let mut ids = VxlanIds::default();
        ids.claim(id("a"), 5000).unwrap();
        ids.claim(id("b"), 4100).unwrap();
        assert_eq!(ids.assign(id("c")), Ok(5001));
        // At the end it begins again.
        let mut ids = VxlanIds::default();
        ids.claim(id("a"), VXLAN_ID_MAX).unwrap();
        assert_eq!(ids.assign(id("b")), Ok(VXLAN_ID_MIN));
    }

    #[test]
    fn when_all_are_in_use_a_network_is_told() {
        let mut ids = VxlanIds { serial: SerialNumbers::new(4096, 4098), ..Default::default() };
        for expected in [4096, 4097, 4098] {
            assert_eq!(ids.assign(id("a")), Ok(expected));
        }
        assert_eq!(
            ids.assign(id("b")).unwrap_err().to_string(),
            "network b: all VXLAN ids from 4096 to 16777215 are in use; remove a network"
        );
        assert!(ids.release(id("a"), 4097));
        assert_eq!(ids.assign(id("b")), Ok(4097));
    }
}
