//! Tests the handling of a deployed file when the checkout differs from the volume.

use skep_proto::skep::MountedPath;

use super::*;
use crate::translation::binds::scan::Unknown;

const PATH: &str = "app/part/file";

/// The file has come from `git`, from this origin (`own`), or from an `other` one. Its path is
/// `code` or `data`. The checkout lacks it, uses Git and has further files, unless the case says
/// otherwise.
fn outcome(case: &str) -> &'static str {
    let has = |word| case.split(' ').any(|found| found == word);
    let file = |path: &str, content: &str| VolumeFile {
        path: path.into(),
        digest: digest(merge::Kind::File, content.as_bytes()).into(),
        ..Default::default()
    };
    let mut old = VolumeFile {
        checkout: ["git", "own", "other"].into_iter().position(has).unwrap() as u64,
        kind: if has("database") { Kind::Database } else { Kind::File }.into(),
        may_be_missing: has("kept-before"),
        ..file(PATH, "text")
    };
    if has("directory") {
        old.set_kind(Kind::Folder);
    }
    if has("never-sent") {
        old.declined_digest = std::mem::take(&mut old.digest);
    }
    let current = VolumeFiles {
        files: vec![old.clone()],
        paths: [("app".into(), MountedPath { is_data: has("data"), ..Default::default() })].into(),
        is_replaced: has("restored"),
        ..Default::default()
    };
    let mut scan = Scan::default();
    let further = file("app/further", if has("no-content") { "" } else { "text" });
    scan.files.insert(further.path.clone(), further);
    // Neither of these is content of the mounted folder.
    let folder = VolumeFile { kind: Kind::Folder.into(), ..file("app/folder", "folder") };
    scan.files.extend([folder, file("other/file", "text")].map(|new| (new.path.clone(), new)));
    for (word, content) in [("emptied", ""), ("changed", "new"), ("same", "text")] {
        if has(word) {
            scan.files.insert(PATH.into(), file(PATH, content));
        }
    }
    if has("unreadable") {
        scan.unknown.insert(PATH.into(), Unknown::TooLarge);
    }
    let choice = match case.split_once("--").map(|(_, option)| option) {
        Some("keep") => (Some(Side::Swarm), true),
        Some(option) => (Some(Side::Checkout), option == "replace file"),
        None => (None, false),
    };
    let request = Request {
        roots: &[if has("unmounted") { "app/further" } else { "app" }],
        has_git: !has("no-git"),
        origin: 1,
        lacks_submodule_of: &|_| has("no-submodule"),
        choice: &|_| choice,
    };
    let result = compare(&current, &scan, &request);
    let is_told = result.withheld.iter().any(|file| file.path == PATH);
    match result.files.get(PATH) {
        _ if result.missing == [PATH] => "ask",
        _ if result.of_others == [PATH] => "needs consent",
        None => "delete",
        Some(new) if new.digest != old.digest || result.forced.contains(&new.path) => "overwrite",
        Some(_) if is_told => "keep and tell",
        Some(_) => "keep",
    }
}

#[test]
fn code_loses_a_file_only_if_somebody_has_meant_that() {
    for (case, expected) in [
        ("git code", "delete"),
        ("own code", "delete"),
        ("own code no-git", "delete"),
        ("git code no-git", "delete"),
        // A fresh clone lacks the files that Git ignores.
        ("other code", "needs consent"),
        ("other code emptied", "needs consent"),
        ("own code no-content", "ask"),
        ("git code no-content directory", "keep"),
        ("git code no-git never-sent", "delete"),
        ("git code no-submodule", "ask"),
        ("git code no-content", "ask"),
        ("git code emptied", "overwrite"),
        ("git code kept-before", "keep"),
        ("git code unreadable", "keep"),
        ("git code unmounted", "keep"),
        ("git code database", "keep"),
        ("git code --keep", "keep"),
        ("git code no-content --replace folder", "delete"),
        ("other code no-content --replace file", "delete"),
    ] {
        assert_eq!(outcome(case), expected, "{case}");
    }
}

#[test]
fn data_changes_only_with_an_option() {
    for (case, expected) in [
        ("git data", "keep"),
        ("own data", "keep"),
        ("git data emptied", "keep"),
        ("git data changed", "keep and tell"),
        ("git data changed --keep", "keep"),
        ("git data changed --replace folder", "overwrite"),
        ("git data same --replace folder", "keep"),
        ("git data same --replace file", "overwrite"),
        ("other data --replace folder", "keep"),
        ("other data --replace file", "delete"),
    ] {
        assert_eq!(outcome(case), expected, "{case}");
    }
}

#[test]
fn after_a_restore_replace_writes_all_code_and_no_unchanged_data() {
    assert_eq!(outcome("git code same --replace folder"), "keep");
    assert_eq!(outcome("git code same restored --replace folder"), "overwrite");
    assert_eq!(outcome("git data same restored --replace folder"), "keep");
}
