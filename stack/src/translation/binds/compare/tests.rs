//! What becomes of a file that the volume has got, and that the checkout lacks or has emptied.

use super::*;
use crate::translation::binds::scan::Unknown;

const PATH: &str = "app/file";

/// The file has come from `git`, from this checkout (`own`), or from an `other` one. The volume
/// holds `code` or data. The checkout uses Git and has further files, unless the case denies that.
fn outcome(case: &str) -> &'static str {
    let has = |word| case.split(' ').any(|found| found == word);
    let file = |path: &str, content: &str| VolumeFile {
        path: path.into(),
        digest: digest(merge::Kind::File, content.as_bytes()).into(),
        ..Default::default()
    };
    let checkout = Checkout { id: 1, tracked: (!has("no-git")).then(BTreeSet::new) };
    let old = VolumeFile {
        checkout: ["git", "own", "other"].into_iter().position(has).unwrap() as u64,
        kind: if has("database") { Kind::Database } else { Kind::File }.into(),
        may_be_missing: has("kept-before"),
        ..file(PATH, "text")
    };
    let current = VolumeFiles {
        files: vec![old.clone()],
        follows_removals: has("code"),
        ..Default::default()
    };
    let mut scan = Scan::default();
    let further = file("app/further", if has("no-content") { "" } else { "text" });
    scan.files.insert(further.path.clone(), further);
    // Neither of these is content of the mounted folder.
    let folder = VolumeFile { kind: Kind::Folder.into(), ..file("app/folder", "folder") };
    scan.files.extend([folder, file("other/file", "text")].map(|new| (new.path.clone(), new)));
    if has("emptied") {
        scan.files.insert(PATH.into(), file(PATH, ""));
    }
    if has("unreadable") {
        let error = std::io::ErrorKind::PermissionDenied.into();
        scan.unknown.insert(PATH.into(), Unknown::Unreadable(error));
    }
    let choice = match case.split_once("--").map(|(_, option)| option) {
        Some("keep") => (Some(Side::Swarm), true),
        Some(option) => (Some(Side::Checkout), option == "replace file"),
        None => (None, false),
    };
    let root = if has("unmounted") { "app/further" } else { "app" };
    let result = compare(&current, &scan, &[root], &checkout, &|_| choice);
    match result.files.get(PATH) {
        _ if result.missing == [PATH] => "ask",
        _ if result.not_cloned == [PATH] => "keep and tell",
        Some(new) if new.digest == old.digest => "keep",
        Some(_) => "overwrite",
        None => "delete",
    }
}

#[test]
fn a_file_is_deleted_or_emptied_only_if_somebody_has_meant_that() {
    for (case, expected) in [
        ("git data", "delete"),
        ("own code", "delete"),
        ("own data", "ask"),
        // A fresh clone lacks the files that Git ignores.
        ("other code", "keep and tell"),
        ("other data", "keep and tell"),
        ("other code no-git", "ask"),
        ("git code no-content", "ask"),
        ("git data no-content", "keep and tell"),
        ("git code emptied", "overwrite"),
        ("git data emptied", "ask"),
        ("git code kept-before", "keep"),
        ("git code unreadable", "keep"),
        ("git code unmounted", "keep"),
        ("git code database", "keep"),
        ("git code --keep", "keep"),
        ("other data --replace folder", "delete"),
        ("other data emptied --replace folder", "overwrite"),
        ("other code no-content --replace folder", "delete"),
        ("other data no-content --replace folder", "keep and tell"),
        ("other data no-content --replace file", "delete"),
    ] {
        assert_eq!(outcome(case), expected, "{case}");
    }
}
