//! The IP address that this machine advertises, and what happens when the machine loses it.
//!
//! 1. The daemon records the address, who chose it, and whether an interface ever had it. An
//!    address behind NAT was never on the machine, so it cannot be lost.
//! 2. A lost address is published in [`AddressStatus`], for `skep status` and `skep doctor`.
//! 3. A move changes the record and restarts the node. The operator requests it, or the only
//!    machine of a swarm makes it by itself.
//! 4. The paired engine replaces the former addresses in its own state (see `skep-engine`).

mod interfaces;
mod record;

use std::{net::IpAddr, sync::Arc};

use skep_proto::skep::LostAddress;
use tokio::sync::watch;

pub(crate) use self::{
    interfaces::{Interfaces, default_route},
    record::{AddressRecord, Origin},
};

/// What the daemon knows about its address. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct AddressStatus(Arc<watch::Sender<AddressState>>);

/// See [`AddressStatus`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AddressState {
    /// The advertised address, if it is an IP address.
    pub current: Option<IpAddr>,
    /// The addresses from which the machine has moved.
    pub former: Vec<IpAddr>,
    /// Set while the machine does not have the advertised address.
    pub lost: Option<LostAddress>,
    /// Whether some node has not connected since the last move.
    pub awaits_nodes: bool,
}

impl AddressStatus {
    /// The present state.
    pub fn get(&self) -> AddressState {
        self.0.borrow().clone()
    }

    /// Subscribes to changes of the state.
    pub fn watch(&self) -> watch::Receiver<AddressState> {
        self.0.subscribe()
    }

    pub(crate) fn set(&self, state: AddressState) {
        if *self.0.borrow() != state {
            self.0.send_replace(state);
        }
    }
}
