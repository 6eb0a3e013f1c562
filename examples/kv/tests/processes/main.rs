//! Tests with real processes, disks and failures.
//!
//! `SKEP_TEST_FAULT_SECONDS=60` runs the test with faults for a minute.

mod client;
mod cluster;
mod proxies;

#[path = "."]
mod slow {
    mod documented;
    mod faults;
    mod forming;
    mod serving;
    mod wrong;
}
