//! Notices that the machine has lost its address, and moves the node to another one. See
//! [`crate::address`] for the order of the steps.

use std::{net::IpAddr, sync::Arc, time::Duration};

use skep_agent::{Remote, remembered};
use skep_ca::Role;
use skep_objects::node::machines;
use skep_proto::{
    pairing::partner_id,
    skep::{LostAddress, lost_address::Cure},
    swarmkit,
};
use tokio::time::Instant;
use tracing::{debug, info, warn};

use super::Actor;
use crate::{
    address::{AddressRecord, AddressState, Interfaces, Origin, default_route},
    config::{Config, ip_of},
    daemon::{DaemonError, SetAddressOptions, State},
    node::{Node, NodeError},
};

const CHECK_INTERVAL: Duration = Duration::from_secs(15);
/// The interval of address checks after the start of the node, and while the address is lost.
const SHORT_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// How long the daemon waits for a lost address to return before it moves to the replacement. Nodes
/// need about as long to connect after a start.
const SETTLE_DELAY: Duration = Duration::from_secs(30);

/// Schedules the address checks, and tracks how long a replacement has been stable.
pub(super) struct AddressTimer {
    pub next_check: Instant,
    node_started: Instant,
    /// The replacement of the lost address, and when it was first seen.
    replacement: Option<(IpAddr, Instant)>,
}

impl AddressTimer {
    pub fn new() -> AddressTimer {
        let now = Instant::now();
        AddressTimer { next_check: now, node_started: now, replacement: None }
    }

    fn is_node_settled(&self) -> bool {
        self.node_started.elapsed() >= SETTLE_DELAY
    }

    /// Notes the result of a check. Returns the replacement once it has stayed the same for long
    /// enough.
    fn stable(&mut self, replacement: Option<IpAddr>) -> Option<IpAddr> {
        let known = self.replacement.filter(|(ip, _)| Some(*ip) == replacement);
        self.replacement = known.or(replacement.map(|ip| (ip, Instant::now())));
        known.filter(|(_, since)| since.elapsed() >= SETTLE_DELAY).map(|(ip, _)| ip)
    }
}

impl Actor {
    /// Records the address of a node that has just entered its swarm.
    pub(super) fn record_first_address(&self, node: &Node, config: &Config, named: Origin) {
        let origin = match config.advertise {
            _ if !config.listen_ip().is_unspecified() => Origin::Fixed,
            Some(_) => named,
            None => Origin::Automatic,
        };
        if let (Advertised::Ip(ip), Ok(interfaces)) = (advertised(node, config), Interfaces::read())
        {
            self.save_address(Some(&AddressRecord::new(ip, origin, &interfaces)));
        }
    }

    /// Checks the address, and moves the only machine of a swarm if its address has changed.
    pub(super) async fn follow_address(&mut self) {
        let automatic = self.check_address().await;
        let is_idle = self.address_timer.is_node_settled() && automatic.is_none();
        let interval = if is_idle { CHECK_INTERVAL } else { SHORT_CHECK_INTERVAL };
        self.address_timer.next_check = Instant::now() + interval;

        let Some(ip) = self.address_timer.stable(automatic) else { return };
        let Some(record) = self.files.read_address() else { return };
        warn!(lost = %record.ip, present = %ip, "this machine has another address; following it");
        let saved = self.save_move(ip, record.origin, None);
        let moved = match saved {
            Ok(()) => self.restart_node(&[]).await.map(drop),
            Err(error) => Err(error),
        };
        if let Err(error) = moved {
            warn!(%error, "changing the advertised address failed");
            self.address_timer.replacement = None;
        }
    }

    /// Updates the record and the published state. Returns the address that the daemon may follow
    /// by itself.
    pub(super) async fn check_address(&self) -> Option<IpAddr> {
        let interfaces = Interfaces::read()
            .inspect_err(|error| debug!(%error, "cannot list the addresses of this machine"))
            .ok()?;
        let Some(record) = self.current_record(&interfaces) else {
            self.config.address.set(AddressState::default());
            return None;
        };
        let mut state = AddressState {
            current: Some(record.ip),
            former: record.former.clone(),
            lost: None,
            awaits_nodes: record.awaits_nodes,
        };
        let mut automatic = None;
        if record.is_lost(&interfaces) {
            let present = record.replacement(&interfaces, default_route(record.ip).await.ok());
            let cure = self.cure(&record, present);
            automatic = present.filter(|_| cure == Cure::Automatic);
            state.lost = Some(LostAddress {
                lost: record.ip.to_string(),
                present: present.map(|ip| ip.to_string()).unwrap_or_default(),
                cure: cure.into(),
            });
        }
        self.config.address.set(state);
        automatic
    }

    fn cure(&self, record: &AddressRecord, present: Option<IpAddr>) -> Cure {
        let is_only_machine = |node: &Arc<Node>| {
            node.manager().is_some_and(|manager| machines(&manager.view()).count() == 1)
        };
        let may_follow = record.origin != Origin::Fixed && self.node().is_some_and(is_only_machine);
        if self.has_address_option() {
            Cure::ChangeOptions
        } else if may_follow && present.is_some() {
            Cure::Automatic
        } else {
            Cure::SetAddress
        }
    }

    /// Brings the stored record up to date with the running node, and returns it.
    fn current_record(&self, interfaces: &Interfaces) -> Option<AddressRecord> {
        let stored = self.files.read_address();
        let Some(node) = self.node() else { return stored };
        let is_settled = self.address_timer.is_node_settled();
        let mut record = match (advertised(node, &self.config), stored.clone()) {
            (Advertised::Name, _) => None,
            (Advertised::Unknown, stored) => stored,
            (Advertised::Ip(ip), Some(stored)) => Some(stored.observed(ip, interfaces)),
            (Advertised::Ip(ip), None) => {
                let record = AddressRecord::new(ip, Origin::Fixed, interfaces);
                // Without a record, only the engine can tell a lost address from one behind NAT.
                if record.interface.is_none() && !is_settled {
                    return None;
                }
                if record.interface.is_none() && is_engine_lost_at(node, ip) {
                    // A guess is not saved: the engine may only be stopped.
                    return Some(AddressRecord { interface: Some(String::new()), ..record });
                }
                Some(record)
            }
        };

        if let Some(record) = record.as_mut().filter(|record| record.awaits_nodes && is_settled) {
            let manager = node.manager();
            record.awaits_nodes = manager
                .is_some_and(|manager| !machines(&manager.view()).all(|node| node.is_ready()));
        }
        if record != stored {
            self.save_address(record.as_ref());
        }
        record
    }

    /// Saves the record, and only logs a failure: a full disk must not stop the node. The next
    /// check tries again.
    fn save_address(&self, record: Option<&AddressRecord>) {
        if let Err(error) = self.files.write_address(record) {
            debug!(%error, "cannot save the advertised address");
        }
    }

    /// Implements `skep swarm set-address`. `engine_ip` is what the paired engine advertises.
    pub(super) async fn set_address(
        &mut self,
        options: SetAddressOptions,
        engine_ip: Option<IpAddr>,
    ) -> Result<Arc<Node>, DaemonError> {
        match &*self.state.borrow() {
            State::Inactive { .. } => return Err(DaemonError::NotInSwarm),
            State::Locked => return Err(DaemonError::Locked),
            state => state.refuse_clone()?,
        }
        let is_manager = self.node().is_some_and(|node| node.identity().role == Role::Manager);
        if is_manager && !options.remotes.is_empty() {
            return Err(DaemonError::InvalidArgument(
                "a manager takes the addresses of the others from its raft group; leave out --manager"
                    .to_owned(),
            ));
        }
        if let Some(ip) = options.advertise {
            let origin =
                if options.advertises_interface { Origin::Interface } else { Origin::Fixed };
            self.save_move(ip, origin, engine_ip)?;
        }
        self.restart_node(&options.remotes).await
    }

    /// Saves the address that the next start of the node advertises.
    fn save_move(
        &self,
        ip: IpAddr,
        origin: Origin,
        engine_ip: Option<IpAddr>,
    ) -> Result<(), DaemonError> {
        if self.has_address_option() {
            return Err(DaemonError::InvalidArgument(
                "skepd has its address from --advertise or --listen; change that option, and restart skepd"
                    .to_owned(),
            ));
        }

        let interfaces = Interfaces::read().map_err(|error| NodeError::Advertise {
            reason: format!("cannot list the addresses of this machine: {error}"),
        })?;
        let old = self.current_record(&interfaces);
        let new = AddressRecord::new(ip, origin, &interfaces);
        let is_behind_nat = old.as_ref().is_some_and(|old| old.interface.is_none());
        if new.interface.is_none() && !is_behind_nat {
            return Err(DaemonError::InvalidArgument(format!(
                "this machine does not have the address {ip}; see 'ip address'"
            )));
        }

        let mut former = Vec::from_iter(engine_ip);
        if let Some(old) = old {
            former.extend(old.former.into_iter().chain([old.ip]));
        }

        // A saved listen address moves too, if the machine has lost it or is moving away from it.
        let is_replaced = |listen: IpAddr| {
            let is_missing = !listen.is_unspecified() && interfaces.name_of(listen).is_none();
            is_missing || former.contains(&listen)
        };
        let listen = self.files.read_listen_ip().filter(|listen| is_replaced(*listen));
        former.extend(listen);

        let record = AddressRecord { overrides_group: true, ..new.after(former) };
        self.files.write_address(Some(&record))?;
        if listen.is_some() {
            self.files.write_listen_ip(ip)?;
        }
        Ok(())
    }

    /// Restarts the node from its state folder, with `remotes` as additional managers to try.
    async fn restart_node(&mut self, remotes: &[String]) -> Result<Arc<Node>, DaemonError> {
        // A running manager is unlocked, and must stay so across the restart.
        let unlock_key = self.node().and_then(|node| node.unlock_key());
        self.state.send_replace(State::Pending);
        self.stop_node().await;
        let remembered = self.remember_managers(remotes);
        let opened = self.open(unlock_key.clone(), false).await;
        let state = match &opened {
            Ok(state) => state.clone(),
            Err(error) => self.failed_to_open(error, unlock_key, false),
        };
        self.check_address().await;
        self.state.send_replace(state);
        remembered?;
        let opened = opened?;
        opened.refuse_clone()?;
        let State::Active(node) = opened else { return Err(DaemonError::Locked) };
        info!("the node has restarted with its new addresses");
        Ok(node)
    }

    /// Adds these managers to the saved ones. The old ones are kept until the first session, in
    /// case the new addresses are wrong.
    fn remember_managers(&self, addrs: &[String]) -> Result<(), NodeError> {
        if addrs.is_empty() {
            return Ok(());
        }
        let path = self.files.remotes();
        let new = addrs.iter().map(|addr| Remote { node_id: String::new(), addr: addr.clone() });
        let all: Vec<Remote> = new.chain(remembered::load(&path).unwrap_or_default()).collect();
        remembered::save(&path, &all).map_err(|error| NodeError::Files {
            path: path.display().to_string(),
            reason: error.to_string(),
        })
    }

    fn has_address_option(&self) -> bool {
        let listens_on_one = self.config.listen.is_some_and(|addr| !addr.ip().is_unspecified());
        self.config.advertise.is_some() || listens_on_one
    }

    /// Returns the running node, unless it is a clone's, whose address must not be followed.
    fn node(&self) -> Option<&Arc<Node>> {
        let node = &self.running.as_ref()?.node;
        node.original().is_none().then_some(node)
    }
}

/// The host that a node advertises.
enum Advertised {
    Ip(IpAddr),
    Name,
    /// The node is a worker without an advertise option, or a manager that has not loaded its raft
    /// group yet.
    Unknown,
}

fn advertised(node: &Node, config: &Config) -> Advertised {
    let addr = match node.identity().role {
        Role::Manager => node.intended_addr(),
        Role::Worker => config.configured_advertise().unwrap_or_default(),
    };
    match ip_of(&addr) {
        Some(ip) if !ip.is_unspecified() => Advertised::Ip(ip),
        None if !addr.is_empty() => Advertised::Name,
        _ => Advertised::Unknown,
    }
}

/// Returns whether the paired engine last connected from this address, and is not connected now.
fn is_engine_lost_at(node: &Node, ip: IpAddr) -> bool {
    let Some(view) = node.manager().map(|manager| manager.view()) else { return false };
    let own = view.get::<swarmkit::Node>(&node.identity().node_id);
    let engine = own.and_then(|daemon| view.get_text::<swarmkit::Node>(partner_id(daemon)?));
    engine.is_some_and(|engine| {
        let last_ip = engine.status.as_ref().and_then(|status| ip_of(&status.addr));
        !engine.is_ready() && last_ip == Some(ip)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_replacement_is_followed_only_if_the_address_stays_lost() {
        let new = Some(IpAddr::from([192, 0, 2, 9]));
        let mut timer = AddressTimer::new();
        let mut results = Vec::new();
        // The lost address is back at the third check.
        for replacement in [new, new, None, new, new, new] {
            results.push(timer.stable(replacement));
            tokio::time::advance(SETTLE_DELAY / 2).await;
        }
        assert_eq!(results, [None, None, None, None, None, new]);
    }
}
