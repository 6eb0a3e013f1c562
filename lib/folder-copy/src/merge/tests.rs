use std::{
    fs::{self, Permissions},
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink},
    path::PathBuf,
};

use tempfile::TempDir;

use super::*;

struct Volume(TempDir);

impl Volume {
    fn with(files: &[(&str, &str)]) -> Volume {
        let volume = Volume(tempfile::tempdir().unwrap());
        fs::create_dir(volume.path("")).unwrap();
        for (path, text) in files {
            fs::create_dir_all(volume.path(path).parent().unwrap()).unwrap();
            fs::write(volume.path(path), text).unwrap();
        }
        volume
    }

    fn path(&self, path: &str) -> PathBuf {
        self.0.path().join("data").join(path)
    }

    fn text(&self, path: &str) -> Option<String> {
        fs::read_to_string(self.path(path)).ok()
    }

    fn try_merge(&self, merge: Merge) -> io::Result<Outcome> {
        merge.apply(&self.path(""), &self.0.path().join("store"))
    }

    fn merge(&self, changes: &[Change]) -> Outcome {
        self.try_merge(Merge { changes: changes.to_vec(), ..Merge::default() }).unwrap()
    }
}

/// From one content of a file to another.
fn change(path: &str, old: Option<&str>, new: Option<&str>) -> Change {
    let kind = |text: Option<&str>| text.map_or(Kind::Nothing, |_| Kind::File);
    let of = |text: Option<&str>| digest(kind(text), text.unwrap_or_default().as_bytes());
    Change {
        path: path.into(),
        kind: kind(new).into(),
        digest: of(new),
        data: new.map(Into::into),
        mode: 0o644,
        expected: vec![of(old)],
        ..Change::default()
    }
}

#[test]
fn a_file_changes_only_if_it_has_what_is_expected() {
    let states = [None, Some("old"), Some("new"), Some("theirs")];
    for found in states {
        for (old, new) in [(None, Some("new")), (Some("old"), Some("new")), (Some("old"), None)] {
            let volume = Volume::with(&Vec::from_iter(found.map(|text| ("a/b", text))));
            let outcome = volume.merge(&[change("a/b", old, new)]);
            let is_conflict = found != old && found != new;
            let expected = if is_conflict { found } else { new };
            assert_eq!(volume.text("a/b").as_deref(), expected, "{found:?}: {old:?} to {new:?}");
            assert_eq!(!outcome.conflicts.is_empty(), is_conflict);
        }
    }
}

#[test]
fn one_conflict_stops_all_changes_unless_the_merge_is_partial() {
    let volume = Volume::with(&[("a", "1"), ("b", "theirs")]);
    let changes = vec![change("a", Some("1"), Some("2")), change("b", Some("1"), Some("2"))];
    assert_eq!(volume.merge(&changes).conflicts, ["b"]);
    assert_eq!(volume.text("a").unwrap(), "1");
    volume.try_merge(Merge { changes, is_partial: true, ..Merge::default() }).unwrap();
    assert_eq!([volume.text("a").unwrap(), volume.text("b").unwrap()], ["2", "theirs"]);
}

#[test]
fn replaced_content_can_be_brought_back_without_sending_it() {
    let volume = Volume::with(&[("a", "theirs")]);
    volume.merge(&[Change { is_forced: true, ..change("a", None, Some("ours")) }]);
    let unsent = |text| Change { data: None, ..change("a", Some("ours"), Some(text)) };
    assert_eq!(volume.merge(&[unsent("unknown")]).unavailable, ["a"]);
    assert_eq!(volume.merge(&[unsent("theirs")]).written, ["a"]);
    assert_eq!(volume.text("a").unwrap(), "theirs");
}

#[test]
fn no_link_and_no_path_leads_out_of_the_folder() {
    let volume = Volume::with(&[]);
    let outside = Volume::with(&[("key", "old")]);
    symlink(outside.path(""), volume.path("folder")).unwrap();
    symlink(outside.path("key"), volume.path("file")).unwrap();
    symlink(outside.path("key"), volume.path(".skep-new")).unwrap();
    let forced = |path| Change { is_forced: true, ..change(path, Some("old"), Some("new")) };
    assert_eq!(volume.merge(&[forced("folder/key")]).conflicts, ["folder/key"]);
    assert_eq!(volume.merge(&[forced("file")]).written, ["file"]);
    let merge = Merge { changes: vec![forced("../key")], ..Merge::default() };
    assert!(volume.try_merge(merge).is_err());
    assert_eq!(outside.text("key").unwrap(), "old");
}

#[test]
fn a_file_keeps_its_mode_and_gets_only_the_permission_to_execute() {
    let volume = Volume::with(&[("run", "1")]);
    fs::set_permissions(volume.path("run"), Permissions::from_mode(0o640)).unwrap();
    let setuid = |change| Change { mode: 0o4755, ..change };
    volume
        .merge(&[change("new", None, Some("1")), change("run", Some("1"), Some("1"))].map(setuid));
    let mode = |path| volume.path(path).metadata().unwrap().mode() & 0o7777;
    assert_eq!([mode("run"), mode("new")], [0o750, 0o755]);
}

#[test]
fn a_file_becomes_a_folder_and_a_folder_with_other_files_stays() {
    let volume = Volume::with(&[("a", "1"), ("old/ours", "1"), ("old/theirs", "1")]);
    let of_folder = digest(Kind::Folder, &[]);
    let folder = Change { kind: Kind::Folder.into(), mode: 0o755, ..change("a", Some("1"), None) };
    let outcome = volume.merge(&[
        Change { digest: of_folder.clone(), ..folder },
        change("a/b", None, Some("2")),
        Change { expected: vec![of_folder], ..change("old", None, None) },
        change("old/ours", Some("1"), None),
    ]);
    assert_eq!((outcome.written, outcome.removed), (vec!["a/b".into()], vec!["old/ours".into()]));
    assert_eq!([volume.text("a/b").unwrap(), volume.text("old/theirs").unwrap()], ["2", "1"]);
}

#[test]
fn undoing_a_forced_change_brings_back_what_the_other_program_had_written() {
    for listed in [Some("listed"), None] {
        let volume = Volume::with(&[("a", "theirs")]);
        let undo = || {
            let changes = vec![Change { data: None, ..change("a", Some("new"), listed) }];
            volume.try_merge(Merge { changes, is_partial: true, ..Merge::default() }).unwrap();
            volume.text("a")
        };
        let forced = Change { is_forced: true, ..change("a", listed, Some("new")) };
        volume.merge(std::slice::from_ref(&forced));
        assert_eq!([undo(), undo()], [Some("theirs".into()), Some("theirs".into())]);

        volume.merge(&[Change { is_forced: true, ..change("a", Some("new"), listed) }]);
        volume.merge(&[forced]);
        assert_eq!(undo().as_deref(), listed);
    }
}

#[test]
fn a_folder_in_the_place_of_a_new_file_is_a_conflict_and_stops_all_changes() {
    let volume = Volume::with(&[("a", "1"), ("b/theirs", "1")]);
    let file = Change { expected: vec![digest(Kind::Folder, &[])], ..change("b", None, Some("2")) };
    assert_eq!(volume.merge(&[change("a", Some("1"), Some("2")), file]).conflicts, ["b"]);
    assert_eq!([volume.text("a").unwrap(), volume.text("b/theirs").unwrap()], ["1", "1"]);
}

#[test]
fn not_even_force_replaces_a_file_that_is_too_large_to_bring_back() {
    let volume = Volume::with(&[]);
    fs::File::create(volume.path("a")).unwrap().set_len(BYTES_MAX + 1).unwrap();
    let forced = Change { is_forced: true, ..change("a", None, Some("ours")) };
    assert_eq!(volume.merge(&[forced]).conflicts, ["a"]);
    assert_eq!(volume.path("a").metadata().unwrap().len(), BYTES_MAX + 1);
}

#[test]
fn a_file_that_the_other_program_writes_after_the_comparison_stays() {
    let volume = Volume::with(&[("a", "old")]);
    let folder = Folder::open(&volume.path("")).unwrap();
    let store_path = volume.0.path().join("store");
    let store = Store::new(&store_path);
    let changes = vec![change("a", Some("old"), Some("new"))];
    let (mut steps, _) = Merge { changes, ..Merge::default() }.compare(&folder, &store).unwrap();
    fs::write(volume.path("a"), "theirs").unwrap();
    make(&mut steps[0], &folder, &store).unwrap_err();
    assert_eq!(volume.text("a").unwrap(), "theirs");
}

#[test]
fn a_private_file_with_an_invalid_owner_is_not_written() {
    for (uid, gid) in [(u32::MAX, 0), (0, u32::MAX)] {
        let volume = Volume::with(&[]);
        let changes = vec![Change { uid, gid, mode: 0o600, ..change("a", None, Some("1")) }];
        let error = volume.try_merge(Merge { changes, ..Merge::default() }).unwrap_err();
        assert!(error.to_string().contains("invalid owner"), "{error}");
        assert_eq!(volume.path("").read_dir().unwrap().count(), 0);
    }
}

#[test]
fn a_database_with_writes_in_its_log_is_not_replaced_even_by_force() {
    for (log, expected) in [("", "new"), ("rows", "old")] {
        let volume = Volume::with(&[("db", "old"), ("db-wal", log)]);

        volume.merge(&[Change { is_forced: true, ..change("db", Some("old"), Some("new")) }]);

        assert_eq!(volume.text("db").unwrap(), expected);
    }
}

#[test]
fn the_store_keeps_more_of_recent_content_than_of_old() {
    let folder = tempfile::tempdir().unwrap();
    let now = std::time::SystemTime::now();
    for (name, hours) in [("staged", 0), ("replaced", 1), ("old", 24)] {
        let file = fs::File::create(folder.path().join(name)).unwrap();
        file.set_len(2 * BYTES_MAX).unwrap();
        file.set_modified(now - std::time::Duration::from_secs(hours * 3600)).unwrap();
    }

    Store::new(folder.path()).trim().unwrap();

    let is_kept = ["staged", "replaced", "old"].map(|name| folder.path().join(name).exists());
    assert_eq!(is_kept, [true, true, false]);
}
