//! The dependencies between crates are those that ARCHITECTURE.md allows.

use std::collections::{BTreeMap, BTreeSet};

use crate::workspace::{Crate, cargo, crates, read};

/// Returns the position of each folder in the tables of crates, whose rows start with
/// ``| `folder/` | skep``.
fn documented_order() -> BTreeMap<String, usize> {
    let folder = |line: &str| Some(line.strip_prefix("| `")?.split_once("/` | skep")?.0.to_owned());
    read("ARCHITECTURE.md").lines().filter_map(folder).zip(0..).collect()
}

/// Each direct dependency for which `is_wrong(user, used)` holds.
fn dependencies_where(is_wrong: impl Fn(&Crate, &Crate) -> bool) -> Vec<String> {
    let crates = crates();
    let mut found = Vec::new();
    for user in &crates {
        let used = crates.iter().filter(|used| user.dependencies.contains(&used.name));
        let wrong = used.filter(|used| is_wrong(user, used));
        found.extend(wrong.map(|used| format!("{} uses {}", user.folder, used.folder)));
    }
    found
}

#[test]
fn the_table_has_every_crate() {
    let folders: BTreeSet<String> = crates().into_iter().map(|one| one.folder).collect();
    assert_eq!(documented_order().into_keys().collect::<BTreeSet<_>>(), folders);
}

#[test]
fn a_crate_uses_only_those_in_earlier_rows() {
    let order = documented_order();
    let upward = dependencies_where(|user, used| order[&used.folder] >= order[&user.folder]);
    assert_eq!(upward, [""; 0]);
}

#[test]
fn what_is_shipped_uses_nothing_that_is_not() {
    assert_eq!(dependencies_where(|user, used| user.is_shipped() && !used.is_shipped()), [""; 0]);
}

#[test]
fn nothing_shipped_reaches_into_the_daemon_or_the_command_line() {
    for program in ["manager", "ctl"] {
        let from_outside = dependencies_where(|user, used| {
            used.is_in(program) && user.is_shipped() && !user.is_in(program)
        });
        assert_eq!(from_outside, [""; 0]);
    }
}

#[test]
fn the_shipped_programs_have_no_test_features() {
    let tree =
        cargo("tree --offline --no-default-features --edges normal --prefix none --format {p}:{f}");
    let is_for_tests = |feature| ["test-util", "testing", "sim"].contains(&feature);
    let found: BTreeSet<&str> =
        tree.lines().filter(|line| line.split([':', ',', ' ']).any(is_for_tests)).collect();
    assert!(tree.contains("tokio v") && found.is_empty(), "{found:#?}");
}

/// A crate is compiled on one core, and again after each change in it.
#[test]
fn no_crate_is_too_large_to_build_quickly() {
    const LINES_MAX: usize = 15_000;
    for one in crates() {
        let sources = one.product_sources();
        let lines: usize = sources.iter().map(|source| source.text.lines().count()).sum();
        assert!(lines <= LINES_MAX, "{} has {lines} lines without tests; split it", one.folder);
    }
}
