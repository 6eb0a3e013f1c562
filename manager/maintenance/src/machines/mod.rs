//! Orderly stops of machines, and rounds of reboots.
//!
//! A `stop` drains a machine, and lets it take tasks again when it is back (`returns`). The
//! machine's own daemon asks for that before a shutdown. A `round` does the same for one machine
//! after the other while there are no `obstacles`, and then tells it to reboot. `start` makes a
//! round from a request or from the windows of nodes.
//!
//! Running work, the health of the swarm and the window count only when a machine's turn begins
//! (`first_obstacle` in `round`). Whether the swarm can do without the machine is asked again until
//! it gets its command.

mod obstacles;
mod returns;
mod round;
mod start;
mod stop;
#[cfg(test)]
mod tests;

use skep_objects::node::{has_no_engine, manager_before};
use skep_proto::swarmkit::{Node, NodeRole};
use skep_store::{By, Tables};

use crate::Maintenance;

/// The first version whose leader lets a stopped machine return.
const SINCE: (u32, u32) = (0, 6);

/// Never returns; safe to drop.
pub async fn run(maintenance: &Maintenance) {
    tokio::join!(returns::run(maintenance), round::run(maintenance));
}

/// A manager that would leave a stopped machine drained if it became the leader.
pub fn older_manager(tables: &Tables) -> Option<&Node> {
    let is_stock =
        |node: &&Node| node.description.is_some() && !has_no_engine(node.description.as_ref());
    let mut managers = tables.find::<Node>(By::Role(NodeRole::Manager)).map(|node| &**node);
    manager_before(tables, SINCE).or_else(|| managers.find(is_stock))
}
