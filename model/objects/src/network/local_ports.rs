//! Ports that are open on one address only. An engine cannot limit the port of a task, so the
//! `skepd` of the task's node has the kernel forward the traffic to it.

use std::{collections::BTreeSet, fmt, net::SocketAddr, str::FromStr};

use skep_input::InvalidValue;
use skep_proto::swarmkit::{Service, ServiceSpec, Task, TaskState, port_config::Protocol};
use skep_store::Tables;

use crate::{
    labels::{self, LOCAL_PORTS},
    task::{self, containers::tasks_of, created_at, has_ended, is_wanted},
};

/// The most ports of a service. Each takes a socket of the daemon.
pub const PORTS_MAX: usize = 1_000;

/// One entry of the label, such as `127.0.0.1:8080:80` or `[::1]:53:53/udp`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LocalPort {
    /// The address and the port on the node.
    pub address: SocketAddr,
    /// The port in the container.
    pub target: u16,
    /// Otherwise it is TCP.
    pub is_udp: bool,
}

impl LocalPort {
    /// Whether only programs on its machine reach it.
    pub fn is_on_loopback(&self) -> bool {
        self.address.ip().to_canonical().is_loopback()
    }

    /// Returns the address on the node and whether it is UDP. Only one port can have these.
    pub fn socket(&self) -> (SocketAddr, bool) {
        let mut address = self.address;
        address.set_ip(address.ip().to_canonical());
        (address, self.is_udp)
    }

    /// Returns the protocol and number of the host-mode port that conflicts with it.
    pub fn key(&self) -> (i32, u32) {
        let protocol = if self.is_udp { Protocol::Udp } else { Protocol::Tcp };
        (protocol.into(), self.address.port().into())
    }
}

impl FromStr for LocalPort {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<LocalPort, InvalidValue> {
        let parse = || {
            let (ports, protocol) = text.trim().split_once('/').unwrap_or((text.trim(), "tcp"));
            let is_udp = protocol.eq_ignore_ascii_case("udp");
            let (address, target) = ports.rsplit_once(':')?;
            let (address, target): (SocketAddr, u16) =
                (address.parse().ok()?, target.parse().ok()?);
            let is_valid = (is_udp || protocol.eq_ignore_ascii_case("tcp"))
                && !address.ip().is_unspecified()
                && address.port().min(target) > 0;
            is_valid.then_some(LocalPort { address, target, is_udp })
        };
        parse().ok_or_else(|| {
            InvalidValue::new("write ADDRESS:PORT:TARGET, as in 127.0.0.1:8080:80,[::1]:53:53/udp")
        })
    }
}

impl fmt::Display for LocalPort {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}:{}{}", self.address, self.target, if self.is_udp { "/udp" } else { "" })
    }
}

/// Parses the value of the label.
pub(crate) fn parse(text: &str) -> Result<Vec<LocalPort>, InvalidValue> {
    if text.split(',').count() > PORTS_MAX {
        return Err(InvalidValue::new(format!("write at most {PORTS_MAX} ports")));
    }
    text.split(',').map(str::parse).collect()
}

/// Returns the ports of a spec. A label that is invalid has none.
pub fn of(spec: &ServiceSpec) -> Vec<LocalPort> {
    labels::text(spec, LOCAL_PORTS).and_then(|text| parse(text).ok()).unwrap_or_default()
}

/// Returns the ports of a stored service.
pub fn of_service(service: &Service) -> Vec<LocalPort> {
    service.spec.as_ref().map(of).unwrap_or_default()
}

/// Returns the IDs of the nodes on which a service holds its ports. It holds them also while a task
/// is replaced, so that no other service gets them then. A stopped service holds none.
pub fn nodes_of<'t>(tables: &'t Tables, service: &Service) -> BTreeSet<&'t str> {
    let is_assigned = |task: &&Task| task::state(task) >= TaskState::Assigned as i32;
    let (assigned, waiting): (Vec<_>, Vec<_>) = tasks_of(tables, service).partition(is_assigned);
    if !assigned.iter().chain(&waiting).copied().any(is_wanted) {
        return BTreeSet::new();
    }
    let will_restart = |task: &Task| task.desired_state == TaskState::Running as i32;
    let present = assigned.iter().filter(|task| !has_ended(task) || will_restart(task));
    let replaced = waiting.iter().filter(|task| is_wanted(task)).filter_map(|next| {
        let precedes = |task: &&&Task| {
            task.slot == next.slot
                && !task.node_id.is_empty()
                && (next.node_id.is_empty() || next.node_id == task.node_id)
        };
        assigned.iter().filter(precedes).max_by_key(|task| created_at(task))
    });
    present.chain(replaced).map(|task| task.node_id.as_str()).filter(|id| !id.is_empty()).collect()
}

/// Replaces the ports of a spec.
pub fn set(spec: &mut ServiceSpec, ports: &[LocalPort]) {
    let labels = &mut spec.annotations.get_or_insert_default().labels;
    if ports.is_empty() {
        labels.remove(LOCAL_PORTS);
    } else {
        let text = Vec::from_iter(ports.iter().map(LocalPort::to_string)).join(",");
        labels.insert(LOCAL_PORTS.to_owned(), text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_needs_one_address_and_two_numbers() {
        for (text, expected) in [
            (" 127.0.0.1:8080:80/TCP", Some("127.0.0.1:8080:80")),
            ("[::1]:53:53/udp", Some("[::1]:53:53/udp")),
            ("0.0.0.0:80:80", None),
            ("127.0.0.1:0:80", None),
            ("127.0.0.1:80", None),
            ("127.0.0.1:80:80/sctp", None),
        ] {
            let read = text.parse::<LocalPort>().ok().map(|port| port.to_string());
            assert_eq!(read.as_deref(), expected, "{text}");
        }
    }
}
