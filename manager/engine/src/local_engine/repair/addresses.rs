//! The addresses that an engine has stored, and those that it should have. Pure.

use std::net::{IpAddr, SocketAddr};

use serde_json::{Map, Value};
use skep_agent::Remote;
use skep_docker_client::{RemoteManager, SwarmInfo};
use skep_node::{address::AddressState, config::ip_of, node::Node};

/// The fields of `docker-state.json` that have an IP address, with or without a port.
const FIELDS: [&str; 5] = ["LocalAddr", "RemoteAddr", "ListenAddr", ADVERTISED, "DataPathAddr"];
const ADVERTISED: &str = "AdvertiseAddr";

/// The addresses as the daemon knows them.
pub struct Addresses {
    own: AddressState,
    daemon_id: String,
    managers: Vec<Remote>,
}

impl Addresses {
    pub fn of(node: &Node, own: &AddressState) -> Addresses {
        let daemon_id = node.identity().node_id.to_string();
        let mut managers = node.watch_known_managers().borrow().clone();
        if node.manager().is_some() {
            // The list of its agent may still have the former address.
            managers.retain(|manager| manager.node_id != daemon_id);
            managers.push(Remote { node_id: daemon_id.clone(), addr: node.intended_addr() });
        }
        Addresses { own: own.clone(), daemon_id, managers }
    }

    /// Whether the running engine has to restart to get them. Its list of managers differs for a
    /// moment after every change, so that counts only `with_managers`.
    pub fn differ(&self, engine: &SwarmInfo, with_managers: bool) -> bool {
        let is_known = |remote: &RemoteManager| {
            self.is_local(&remote.node_id, &remote.addr)
                || self.managers.iter().any(|manager| manager.addr == remote.addr)
        };
        let mut remotes = engine.remote_managers.iter().peekable();
        let knows_no_manager = remotes.peek().is_some() && !remotes.any(is_known);
        self.is_former(&engine.node_addr) || (with_managers && knows_no_manager)
    }

    /// Replaces the former addresses in `docker-state.json`.
    pub fn update_state(&self, state: &mut Map<String, Value>) {
        let Some(current) = self.own.current else { return };
        for field in FIELDS {
            let Some(Value::String(addr)) = state.get_mut(field) else { continue };
            if self.is_former(addr) {
                *addr = with_ip(addr, current);
            }
        }
        // The engine would take the address of a route, which may still be the former one.
        let listen = state.get("ListenAddr").and_then(Value::as_str).unwrap_or_default();
        let advertised = state.get(ADVERTISED).and_then(Value::as_str).unwrap_or_default();
        if advertised.is_empty() && !self.own.former.is_empty() {
            state.insert(ADVERTISED.to_owned(), with_ip(listen, current).into());
        }
    }

    /// Returns the manager addresses to give to an engine that has `stored` now. A stored address
    /// of the local manager is kept.
    pub fn managers_after(&self, stored: &[Remote]) -> Vec<Remote> {
        let local = stored.iter().find(|remote| self.is_local(&remote.node_id, &remote.addr));
        let choose = |manager: &Remote| {
            local.filter(|local| local.node_id == manager.node_id).unwrap_or(manager).clone()
        };
        self.managers.iter().map(choose).collect()
    }

    fn is_former(&self, addr: &str) -> bool {
        ip_of(addr).is_some_and(|ip| self.own.former.contains(&ip))
    }

    /// Returns whether this is the local daemon at a loopback address, which is how the engine
    /// reaches it behind NAT.
    fn is_local(&self, node_id: &str, addr: &str) -> bool {
        node_id == self.daemon_id && ip_of(addr).is_some_and(|ip| ip.is_loopback())
    }
}

/// Keeps the port, if there is one.
fn with_ip(addr: &str, ip: IpAddr) -> String {
    match addr.parse::<SocketAddr>() {
        Ok(addr) => SocketAddr::new(ip, addr.port()).to_string(),
        Err(_) => ip.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn remote(node_id: &str, addr: &str) -> Remote {
        Remote { node_id: node_id.into(), addr: addr.into() }
    }

    /// Returns the addresses of the manager m1, which has moved from 192.0.2.1 to 192.0.2.9.
    fn moved() -> Addresses {
        let own = AddressState {
            current: Some([192, 0, 2, 9].into()),
            former: vec![[192, 0, 2, 1].into()],
            ..Default::default()
        };
        let managers = vec![remote("m1", "192.0.2.9:2377"), remote("m2", "192.0.2.2:2377")];
        Addresses { own, daemon_id: "m1".into(), managers }
    }

    #[test]
    fn only_former_addresses_are_replaced() {
        let state = |ip: &str| {
            json!({
                "LocalAddr": "", "RemoteAddr": format!("{ip}:2377"), "ListenAddr": "0.0.0.0:2378",
                "AdvertiseAddr": format!("{ip}:2378"), "DataPathAddr": "192.0.2.10",
                "JoinInProgress": false,
            })
        };
        let mut stored = state("192.0.2.1");
        moved().update_state(stored.as_object_mut().unwrap());
        assert_eq!(stored, state("192.0.2.9"));
    }

    #[test]
    fn an_engine_behind_nat_keeps_loopback_for_its_own_daemon() {
        let stored = [remote("m1", "127.0.0.1:2377"), remote("m2", "192.0.2.7:2377")];
        let expected = [remote("m1", "127.0.0.1:2377"), remote("m2", "192.0.2.2:2377")];
        assert_eq!(moved().managers_after(&stored), expected);
    }

    #[test]
    fn unknown_managers_are_a_reason_to_restart_only_on_request() {
        for (node_addr, manager, with_managers, expected) in [
            ("192.0.2.1", "192.0.2.2:2377", false, true),
            ("192.0.2.9", "192.0.2.7:2377", false, false),
            ("192.0.2.9", "192.0.2.7:2377", true, true),
            ("192.0.2.9", "192.0.2.2:2377", true, false),
        ] {
            let info = json!({ "NodeAddr": node_addr, "RemoteManagers": [{ "Addr": manager }] });
            let engine = serde_json::from_value(info).unwrap();
            assert_eq!(moved().differ(&engine, with_managers), expected, "{engine:?}");
        }
    }
}
