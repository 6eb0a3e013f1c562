//! Checks whether the machine meets a test's requirements, and whether to skip the test.

use std::io::{self, Write as _};

/// Returns why `what` cannot run as root with these programs, or `None` if it can.
pub fn missing(what: &str, programs: &[&str]) -> Option<String> {
    if !rustix::process::geteuid().is_root() {
        return Some(format!("skipped: {what} need root"));
    }
    missing_programs(what, programs)
}

/// Returns why `what` cannot run with these programs, or `None` if it can.
pub fn missing_programs(what: &str, programs: &[&str]) -> Option<String> {
    let found = |program: &str| {
        let path = std::env::var_os("PATH").unwrap_or_default();
        std::env::split_paths(&path).any(|dir| dir.join(program).is_file())
    };
    let absent: Vec<&str> = programs.iter().copied().filter(|p| !found(p)).collect();
    (!absent.is_empty()).then(|| format!("skipped: {what} need {}", absent.join(", ")))
}

/// Whether to skip a test because something is missing; prints the test and the reason. Panics
/// instead if `SKEP_TEST_REQUIRE_ALL` is set, so that no test is skipped where all should run.
pub fn skipped(missing: Option<String>) -> bool {
    let Some(skipped) = missing else { return false };
    assert!(std::env::var_os("SKEP_TEST_REQUIRE_ALL").is_none(), "{skipped}");
    report_skipped(&skipped);
    true
}

/// Prints why the running test is skipped, in whole or in part.
pub fn report_skipped(reason: &str) {
    // `eprintln!` would be captured, and the output of a test that passes is not shown.
    let test = std::thread::current().name().unwrap_or_default().to_owned();
    let _ = io::stderr().write_all(format!("{reason} ({test})\n").as_bytes());
}
