//! Compatibility with released versions: their state folders, command line and managers.
//!
//! Skipped unless `SKEP_TEST_RELEASED` is the folder with released versions.

mod joins;
mod rolling;
mod state;

use skep_testkit::released;
