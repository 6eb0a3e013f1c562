//! Deployments with the real store, allocator, orchestrator and scheduler, in virtual time. A loop
//! plays the workers.

mod crash_loops;
mod deployers;
mod faults;
mod files;
mod history;
mod images;
mod kinds;
mod local_ports;
mod losses;
mod networks;
mod one_offs;
mod outcomes;
mod projects;
mod protection;
mod random;
mod revisions;
mod steps;
mod writers;

use crate::testing as world;
