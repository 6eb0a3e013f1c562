//! The rules of the pages, which Node.js runs without a browser.

use std::process::Command;

use skep_testkit::{
    command::run,
    requirements::{missing_programs, skipped},
};

#[test]
fn the_rules_of_the_pages_hold() {
    if skipped(missing_programs("tests of scripts", &["node"])) {
        return;
    }
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/rules.test.js");
    run(Command::new("node").args(["--test", script])).unwrap();
}
