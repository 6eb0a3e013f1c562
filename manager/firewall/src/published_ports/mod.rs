//! Finds the settings of this machine that keep other machines from its published ports. It changes
//! none of them.
//!
//! A request from the machine itself cannot show them: it passes the chain OUTPUT, while that of a
//! visitor is forwarded. So `forwarding` and `rules` read the settings, `dockerd` reads which of
//! them the engine relies on, and `obstacle` decides.

mod dockerd;
mod forwarding;
mod interfaces;
mod obstacle;
mod rules;
mod sysctl_files;

use std::time::Duration;

use skep_host::spawn_blocking;
use skep_proto::skep::{NodeReport, PortObstacle};
use tokio::{sync::watch, time::sleep};

pub use self::{dockerd::Dockerd, interfaces::Uplink};
use self::{forwarding::Forwarding, interfaces::Routes, obstacle::Machine, rules::Rules};

/// The interval between checks. Each runs `iptables-save` once, which takes a few milliseconds.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// The delay before the second check that confirms an obstacle. A starting engine or a reloading
/// firewall replaces its rules in less time.
const RECHECK_INTERVAL: Duration = Duration::from_secs(8);

/// Keeps the obstacle in the node's report current. Never returns; safe to drop.
pub async fn run(report: watch::Sender<NodeReport>) {
    let mut dockerd = None;
    let mut previous = None;
    loop {
        let check = move || {
            let dockerd = dockerd.filter(Dockerd::is_here).or_else(Dockerd::find);
            (dockerd, dockerd.and_then(find_obstacle))
        };
        let found;
        (dockerd, found) = spawn_blocking(check).await.unwrap_or_default();
        let confirmed = found.clone().filter(|_| previous.is_some());
        previous = found;
        report.send_if_modified(|report| {
            std::mem::replace(&mut report.port_obstacle, confirmed) != report.port_obstacle
        });
        sleep(if previous.is_some() { RECHECK_INTERVAL } else { CHECK_INTERVAL }).await;
    }
}

/// Finds what blocks the published ports, using blocking I/O. Also returns `None` if the engine's
/// options or the machine's interfaces cannot be read.
fn find_obstacle(dockerd: Dockerd) -> Option<PortObstacle> {
    let routes = Routes::read();
    let machine = Machine {
        options: dockerd.options()?,
        uplink: Uplink::find_in(&routes)?.interface,
        forwarding: Forwarding::read(),
        rules: Rules::read(),
        routes,
    };
    let mut obstacle = machine.obstacle()?;
    if !obstacle.sysctl.is_empty() {
        obstacle.sysctl_file = sysctl_files::turning_off(&obstacle.sysctl).unwrap_or_default();
    }
    Some(obstacle)
}
