//! Tests with real processes and disks: the commands of examples/orderer/README.md, refused
//! requests, and a chain under faults.
//!
//! `SKEP_TEST_FAULT_SECONDS=60 cargo test -p skep-orderer --test processes faults -- --nocapture`
//! runs the faults for a minute.

mod chain;
mod cluster;
mod load;
#[allow(
    dead_code,
    reason = "shared with the key/value store, which cuts single directions as well"
)]
#[path = "../../../kv/tests/processes/proxies.rs"]
mod proxies;

#[path = "."]
mod slow {
    mod documented;
    mod faults;
    mod wrong;
}
