//! Compatibility with released versions: their state folders, command line and managers.
//!
//! The tests that run their programs are skipped without `SKEP_TEST_RELEASED`.

mod joins;
mod refusals;
mod rolling;
mod state;
mod stopped;

use skep_testkit::released;
