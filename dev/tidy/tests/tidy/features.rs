//! The demo and the tests share one build.

use std::collections::{BTreeMap, BTreeSet};

use crate::workspace::{cargo, crates, read};

/// The sets of features with which a selection builds each package. Build scripts have their own.
fn features(selection: &str) -> BTreeMap<String, BTreeSet<String>> {
    let tree = cargo(&format!(
        "tree --offline --prefix none --format {{p}}|{{f}} \
         --no-default-features --features skep-features/tests {selection}"
    ));
    let mut found: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (package, features) in tree.lines().filter_map(|line| line.split_once('|')) {
        found.entry(package.into()).or_default().insert(features.trim_end_matches(" (*)").into());
    }
    found
}

/// The options with which `cargo quick-test` selects packages. Others may not be downloaded.
fn tested_packages() -> String {
    let config = read(".cargo/config.toml");
    let alias = config.split_once("quick-test =").unwrap().1.split_whitespace();
    let options = alias.skip_while(|word| *word != "--workspace").take_while(|word| *word != "--");
    options.collect::<Vec<_>>().join(" ")
}

#[test]
fn the_tests_turn_on_no_feature_that_the_demo_lacks() {
    let (demo, tests) = (features("--edges normal"), features(&tested_packages()));
    let built_twice: Vec<_> = demo
        .iter()
        .filter(|(package, features)| !features.is_subset(&tests[*package]))
        .map(|(package, _)| (package, &tests[package]))
        .collect();
    assert!(!demo.is_empty());
    assert!(built_twice.is_empty(), "add these to dev/features/Cargo.toml: {built_twice:#?}");
}

#[test]
fn each_crate_with_a_debug_assertion_is_built_with_them() {
    let manifest = read("Cargo.toml");
    let is_enabled = |name: &str| {
        let mut settings =
            manifest.lines().filter(|line| line.split(['.', ' ']).next() == Some(name));
        settings.any(|line| line.contains("debug-assertions = true"))
    };
    let macros = ["debug_assert!", "debug_assert_eq!", "debug_assert_ne!"];
    let mut missing = Vec::new();
    for package in crates().iter().filter(|package| !is_enabled(&package.name)) {
        for source in package.product_sources() {
            missing.extend(source.find(|line| macros.iter().any(|name| line.contains(name))));
        }
    }
    assert!(missing.is_empty(), "add their crates to [profile.dev.package]: {missing:#?}");
}
