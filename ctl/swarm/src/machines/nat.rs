//! Machines behind 1:1 NAT, as in most clouds. Such a machine has only a private address, which
//! machines in other networks cannot reach whatever ports are open.
//!
//! Advertising the public address is no remedy: traffic between public addresses must be encrypted,
//! and the engine's IPsec does not pass NAT. So the advice is a VPN.

use std::net::IpAddr;

use skep_ctl_base::remote::ssh::SshHost;
use skep_objects::network::encryption::is_public;
use tokio::net::lookup_host;

const VPN: &str = "connect the machines through a VPN such as WireGuard or Tailscale";
const MANUAL: &str = "see 'Machines behind NAT' in docs/guides/networks.md";

/// Returns the addresses of an SSH host, except `own`. There are none for an alias of `ssh`.
pub async fn other_addresses(host: &SshHost, own: IpAddr) -> Vec<IpAddr> {
    let found = lookup_host((host.host.trim_matches(['[', ']']), 0)).await;
    let addresses = found.into_iter().flatten().map(|address| address.ip());
    addresses.filter(|address| *address != own && !address.is_loopback()).collect()
}

/// Explains why a manager does not answer on any port of its private address. `outer` is
/// another address at which it does answer.
pub fn of_manager(name: &str, private: IpAddr, outer: Option<IpAddr>, ports: &str) -> String {
    let remedy = format!(
        "{VPN}, run 'skep swarm set-address VPN_ADDRESS' on {name}, which restarts its containers, \
         and repeat this command; {MANUAL}"
    );
    match outer {
        Some(outer) => format!(
            "it reaches {name} at {outer}, but not at its address in the swarm, {private}. That \
             address is behind NAT or in another private network, so {remedy}"
        ),
        None => format!(
            "it gets no answer from {name} at its private address {private}. If both are in one \
             private network, open {ports} for it. If {name} is behind NAT in another one, {remedy}"
        ),
    }
}

/// Explains why a manager with a public address cannot reach a new machine's private one.
pub fn of_new_machine(manager: &str, private: IpAddr) -> String {
    format!(
        "it is behind NAT, so the manager {manager} cannot reach it at {private}; {VPN}, run \
         'skep swarm set-address VPN_ADDRESS' on the manager, which restarts its containers, and \
         repeat this command; {MANUAL}"
    )
}

/// Returns a note if a first manager is reached at a public address, and advertises a private one.
pub async fn note_for_first_manager(host: &SshHost, advertised: IpAddr) -> Option<String> {
    let others = other_addresses(host, advertised).await;
    let public =
        others.into_iter().find(|address| is_public(*address) && !is_public(advertised))?;
    Some(format!(
        "its address in the swarm is {advertised}, not {public}, so machines outside its private \
         network can join only through a VPN; {MANUAL}"
    ))
}
