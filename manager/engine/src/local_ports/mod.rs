//! Opens the ports on one address that the leader names, for the tasks of this node.
//!
//! `sockets` reserves each port. The kernel forwards its IPv4 traffic by rules that outlive the
//! daemon; `skep-firewall` writes them, and keeps them in place. `tcp` and `udp` relay what
//! the kernel cannot forward. The list is stored, so the ports also open while there is no leader.

mod sockets;
mod stored;
mod targets;
mod tcp;
#[cfg(test)]
mod tests;
mod udp;

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use skep_docker_client::Engine;
use skep_firewall::local_ports::{Forward, Forwarding, has_table};
use skep_objects::network::local_ports::LocalPort;
use skep_proto::skep::{self, LocalPorts, NodeReport};
use tokio::{sync::watch, time::sleep};

use self::{
    sockets::Sockets,
    targets::{Found, Search},
};

/// The interval between checks of the rules, and between attempts to open a port that is taken.
/// A check runs no program unless something has changed.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Keeps the `wanted` ports open, and the report current. The kernel's rules stay if it is dropped.
pub async fn run(
    engine: Engine,
    state_dir: PathBuf,
    mut wanted: watch::Receiver<LocalPorts>,
    report: watch::Sender<NodeReport>,
) {
    let mut current = stored::read(&state_dir).await;
    let (mut search, mut sockets) = (Search::new(engine), Sockets::default());
    let (found, mut forwarding) = (search.found(), Forwarding::default());
    // The rules of the previous daemon stay until the engine or the leader says what has changed.
    let (mut may_change_rules, mut saved) = (current.ports.is_empty(), current.clone());

    loop {
        let mut states = sockets.update(&current, &found).await;
        if states != saved {
            stored::write(&state_dir, &states).await;
            saved = states.clone();
        }
        may_change_rules |= search.update(&current).await;
        if may_change_rules || !has_table() {
            let forwards = states.ports.iter().filter_map(|state| forward(state, &found));
            if let Some(error) = forwarding.update(forwards.collect()).await {
                let needs_rules = |state: &&mut skep::LocalPort| {
                    forward(state, &found).is_some_and(|it| !it.address.ip().is_loopback())
                };
                for state in states.ports.iter_mut().filter(needs_rules) {
                    state.error.clone_from(&error);
                }
            }
        }
        report.send_if_modified(|report| report.local_ports.replace(states) != report.local_ports);

        tokio::select! {
            () = sleep(CHECK_INTERVAL), if !current.ports.is_empty() || forwarding.is_used() => {}
            () = search.changed() => {}
            changed = wanted.changed() => {
                if changed.is_err() {
                    return;
                }
                current = wanted.borrow_and_update().clone();
                may_change_rules = true;
            }
        }
    }
}

/// Closes all ports of a node that is in no swarm.
pub async fn close_all(state_dir: &Path) {
    stored::remove(state_dir).await;
    // The failure is logged, and the rules lead nowhere once the tasks have ended.
    let _ = Forwarding::default().update(Vec::new()).await;
}

/// Returns what the kernel is to forward for a port, if that is reserved and has an IPv4 address.
fn forward(state: &skep::LocalPort, found: &Found) -> Option<Forward> {
    let port: LocalPort = state.port.parse().ok().filter(|_| state.error.is_empty())?;
    let (SocketAddr::V4(address), is_udp) = port.socket() else { return None };
    let targets = found.of(&state.service_id).current();
    Some(Forward { address, is_udp, target_port: port.target, targets })
}
