//! The paths in ARCHITECTURE.md and in the guide to the code lead somewhere.

use regex_lite::Regex;

use crate::workspace::{read, root};

#[test]
fn every_path_from_the_top_exists() {
    let (page, quoted) = (
        read("ARCHITECTURE.md") + &read("docs/contributing/code.md"),
        Regex::new(r"[`(](\w[\w.-]*/[\w./-]*)[`)]").unwrap(),
    );
    let paths = quoted.captures_iter(&page).map(|found| found[1].to_owned());
    // Other paths are relative to one that was named before them.
    let starts_at_top = |path: &String| root().join(path.split('/').next().unwrap()).is_dir();
    let paths: Vec<String> = paths.filter(starts_at_top).collect();
    let missing: Vec<&String> = paths.iter().filter(|path| !root().join(path).exists()).collect();
    assert!(!paths.is_empty() && missing.is_empty(), "{missing:#?}");
}
