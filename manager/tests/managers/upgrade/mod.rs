//! Compatibility with released versions: their state folders, command line and managers.
//!
//! The tests that run their programs are skipped without `SKEP_TEST_RELEASED`.

mod joins;
mod rolling;
mod state;

use skep_testkit::released;
