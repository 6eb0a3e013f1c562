//! A bridge in its own namespace that connects the hosts, with an address for this process.

use std::{ffi::OsStr, net::Ipv4Addr, path::Path, process::Command};

use rand::RngExt as _;

use super::{NetworkError, janitor::Janitor};
use crate::command::run;

/// The subnets are 10.77.1.0/24 to 10.77.250.0/24. A set claims one by creating its first
/// namespace.
const SUBNETS: u8 = 250;
/// The last byte of the bridge's address.
const BRIDGE_HOST: u8 = 1;
/// The last byte of this process's address.
const LOCAL_HOST: u8 = 254;

/// A subnet with its bridge. It is removed with all its processes when this is dropped, and when
/// this process ends in any way.
pub struct Subnet {
    number: u8,
    name: String,
    next_host: u8,
    janitor: Janitor,
}

/// A network namespace with an address on the bridge.
#[derive(Clone, Debug)]
pub struct NetworkHost {
    /// The name of the namespace for `ip netns`.
    pub namespace: String,
    /// The host's address.
    pub addr: Ipv4Addr,
    /// The namespace of the bridge.
    pub(super) bridge: String,
    /// The interface of the host's connection there.
    pub(super) port: String,
}

impl Subnet {
    /// Claims a free subnet, and creates its bridge.
    pub fn claim() -> Result<Subnet, NetworkError> {
        Subnet::claim_with(None)
    }

    /// Like [`claim`](Self::claim); this folder is deleted with the subnet.
    pub(crate) fn claim_with(dir: Option<&Path>) -> Result<Subnet, NetworkError> {
        let first = rand::rng().random_range(0..SUBNETS);
        for number in (0..SUBNETS).map(|n| (first + n) % SUBNETS + 1) {
            let name = format!("skt{number}");
            // The kernel removes the interface some time after the namespace of an earlier set.
            if ip(&["link", "show", &name]).is_ok() {
                continue;
            }
            // Creating a namespace fails if it exists, so this claims the subnet.
            if ip(&["netns", "add", &format!("{name}-br")]).is_err() {
                continue;
            }
            let janitor = Janitor::hire(&name, dir)?;
            let subnet = Subnet { number, name, next_host: BRIDGE_HOST + 1, janitor };
            subnet.make_bridge()?;
            return Ok(subnet);
        }
        Err(NetworkError::NoSubnet)
    }

    /// The prefix of all its namespaces.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The address of this process, and of all others in its namespace.
    pub fn local_addr(&self) -> Ipv4Addr {
        self.addr(LOCAL_HOST)
    }

    /// Adds a namespace with an address on the bridge, which is its default route.
    pub fn add_host(&mut self) -> Result<NetworkHost, NetworkError> {
        let number = self.next_host;
        self.next_host += 1;
        let (bridge, namespace) = (self.bridge_namespace(), format!("{}-{number}", self.name));
        let (plug, addr) = (format!("port{number}"), self.addr(number));
        let inside = |arguments: &[&str]| ip(&[&["-n", &namespace], arguments].concat());
        ip(&["netns", "add", &namespace])?;
        inside(&["link", "add", "eth0", "type", "veth", "peer", "name", &plug, "netns", &bridge])?;
        ip(&["-n", &bridge, "link", "set", &plug, "master", "bridge0", "up"])?;
        inside(&["link", "set", "lo", "up"])?;
        inside(&["address", "add", &format!("{addr}/24"), "dev", "eth0"])?;
        inside(&["link", "set", "eth0", "up"])?;
        inside(&["route", "add", "default", "via", &self.addr(BRIDGE_HOST).to_string()])?;
        Ok(NetworkHost { namespace, addr, bridge, port: plug })
    }

    /// Removes everything and returns errors, which dropping cannot do.
    pub fn remove(mut self) -> Result<(), NetworkError> {
        self.janitor.finish()
    }

    fn make_bridge(&self) -> Result<(), NetworkError> {
        let (bridge, local) = (self.bridge_namespace(), self.name.as_str());
        let inside = |arguments: &[&str]| ip(&[&["-n", &bridge], arguments].concat());
        inside(&["link", "set", "lo", "up"])?;
        inside(&["link", "add", "bridge0", "type", "bridge"])?;
        let addr = format!("{}/24", self.addr(BRIDGE_HOST));
        inside(&["address", "add", &addr, "dev", "bridge0"])?;
        inside(&["link", "set", "bridge0", "up"])?;
        // The outer end is removed with the inner one.
        ip(&["link", "add", local, "type", "veth", "peer", "name", "local", "netns", &bridge])?;
        inside(&["link", "set", "local", "master", "bridge0", "up"])?;
        let addr = format!("{}/24", self.local_addr());
        ip(&["address", "add", &addr, "dev", local])?;
        ip(&["link", "set", local, "up"])
    }

    fn bridge_namespace(&self) -> String {
        format!("{}-br", self.name)
    }

    fn addr(&self, host: u8) -> Ipv4Addr {
        Ipv4Addr::new(10, 77, self.number, host)
    }
}

impl NetworkHost {
    /// A command that runs `program` in the namespace.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/run/netns/{}", self.namespace)).arg("--").arg(program);
        command
    }
}

/// Runs `ip`.
pub(super) fn ip(arguments: &[&str]) -> Result<(), NetworkError> {
    run(Command::new("ip").args(arguments))?;
    Ok(())
}
