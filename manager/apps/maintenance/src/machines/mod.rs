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

use crate::Maintenance;

/// Runs the loops for returning machines and for reboot rounds. Never returns, and is safe to drop.
pub async fn run(maintenance: &Maintenance) {
    tokio::join!(returns::run(maintenance), round::run(maintenance));
}
