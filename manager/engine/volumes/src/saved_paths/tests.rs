//! Restores of host paths in a temporary folder.

use tempfile::TempDir;

use super::*;

fn restore(path: &Path) -> io::Result<()> {
    download_and_commit(Staged::new(path.to_owned())?)
}

fn download_and_commit(mut staged: Staged) -> io::Result<()> {
    let data = staged.data.insert(staged.folder.join("_data"));
    fs::create_dir(&data)?;
    fs::write(data.join("file"), "restored")?;
    commit(staged, 0xab << 32, &[])
}

/// The state folder is a new one.
fn commit(staged: Staged, transfer_id: u64, mounts: &[PathBuf]) -> io::Result<()> {
    let state_folder = tempfile::tempdir()?;
    staged.commit(transfer_id, mounts, &IncompletePaths::new(state_folder.path()))
}

fn empty_folder() -> (TempDir, PathBuf) {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().canonicalize().unwrap().join("media");
    fs::create_dir(&path).unwrap();
    (root, path)
}

fn names(folder: &Path) -> Vec<String> {
    let entries = folder.read_dir().unwrap().map(|entry| entry.unwrap().file_name());
    let mut names = Vec::from_iter(entries.map(|name| name.into_string().unwrap()));
    names.sort();
    names
}

#[test]
fn a_restore_creates_the_parents_and_keeps_the_former_files() {
    let root = tempfile::tempdir().unwrap();
    let parent = root.path().canonicalize().unwrap().join("srv");
    let path = parent.join("media");
    restore(&path).unwrap();
    assert_eq!(names(&parent), ["media"]);
    fs::write(path.join("file"), "newer").unwrap();
    for left in [".skep-restore-media-00000000/a", ".skep-restore-media-2-00000000/a"] {
        fs::create_dir_all(parent.join(left)).unwrap();
    }
    restore(&path).unwrap();
    let expected = [".skep-restore-media-2-00000000", "media", "media.replaced-000000ab"];
    assert_eq!(names(&parent), expected);
    let content = |name: &str| fs::read_to_string(parent.join(name).join("file")).unwrap();
    assert_eq!([content(expected[1]), content(expected[2])], ["restored", "newer"]);
}

#[test]
fn a_restore_follows_no_link() {
    let root = tempfile::tempdir().unwrap();
    let at = |path: &str| root.path().canonicalize().unwrap().join(path);
    fs::create_dir_all(at("private/keys")).unwrap();
    std::os::unix::fs::symlink(at("private"), at("link")).unwrap();
    for path in ["link", "link/keys"] {
        let error = restore(&at(path)).unwrap_err().to_string();
        assert!(error.contains("behind a symbolic link"), "{error}");
    }
    assert_eq!(names(&at("private")), ["keys"]);
}

#[test]
fn only_an_empty_mount_point_is_filled() {
    for (present, expected) in [
        ("lost+found", Some("file lost+found")),
        (".skep-restore-media-00000000", Some("file")),
        ("photos", None),
        (".hidden", None),
    ] {
        let (_root, path) = empty_folder();
        fs::create_dir(path.join(present)).unwrap();
        let filled = Staged::inside(&path, path.clone()).ok().map(|staged| {
            download_and_commit(staged).unwrap();
            names(&path).join(" ")
        });
        assert_eq!(filled.as_deref(), expected, "{present}");
    }
}

#[test]
fn a_restore_fails_if_a_file_appears_in_the_mount_point_during_the_download() {
    let (_root, path) = empty_folder();
    let staged = Staged::inside(&path, path.clone()).unwrap();
    fs::write(path.join("file"), "newer").unwrap();
    download_and_commit(staged).unwrap_err();
    assert_eq!(fs::read_to_string(path.join("file")).unwrap(), "newer");
}

#[test]
fn a_mount_point_keeps_its_own_lost_and_found() {
    let (_root, path) = empty_folder();
    fs::create_dir_all(path.join("lost+found/present")).unwrap();
    let mut staged = Staged::inside(&path, path.clone()).unwrap();
    let data = staged.data.insert(staged.folder.join("_data"));
    fs::create_dir_all(data.join("lost+found/saved")).unwrap();
    commit(staged, 0, &[]).unwrap();
    assert_eq!(names(&path.join(LOST_AND_FOUND)), ["present"]);
}

#[test]
fn a_download_that_is_incomplete_or_gone_leaves_the_former_files() {
    for data in [None, Some("gone")] {
        let (_root, path) = empty_folder();
        fs::write(path.join("former"), "").unwrap();
        let mut staged = Staged::new(path.clone()).unwrap();
        staged.data = data.map(|name| staged.folder.join(name));
        commit(staged, 0, &[]).unwrap_err();
        assert_eq!(names(&path), ["former"], "{data:?}");
    }
}

/// Writes files with this content.
fn write_all(folder: &Path, files: &[&str], content: &str) {
    for file in files {
        fs::create_dir_all(folder.join(file).parent().unwrap()).unwrap();
        fs::write(folder.join(file), content).unwrap();
    }
}

#[test]
fn a_mount_below_the_path_stays_with_its_files() {
    let (root, path) = empty_folder();
    write_all(&path, &["both", "new", "sub/both", "sub/disk/photo"], "present");
    let mut staged = Staged::new(path.clone()).unwrap();
    let data = staged.data.insert(staged.folder.join("_data"));
    write_all(data, &["both", "old", "sub/both", "sub/disk/photo"], "saved");
    commit(staged, 0, &[path.join("sub/disk")]).unwrap();

    assert_eq!(names(&path), ["both", "old", "sub"]);
    for (file, content) in [
        ("media/both", "saved"),
        ("media/sub/both", "saved"),
        ("media/sub/disk/photo", "present"),
        ("media.replaced-00000000/new", "present"),
        ("media.replaced-00000000/sub/both", "present"),
        ("media.unrestored-00000000/sub/disk/photo", "saved"),
    ] {
        assert_eq!(fs::read_to_string(root.path().join(file)).unwrap(), content, "{file}");
    }
}

#[test]
fn a_saved_link_on_the_way_to_a_mount_is_not_followed() {
    let (root, path) = empty_folder();
    write_all(&path, &["a/b/disk/photo"], "present");
    write_all(root.path(), &["private/key", "private/b/key"], "secret");
    let mut staged = Staged::new(path.clone()).unwrap();
    let data = staged.data.insert(staged.folder.join("_data"));
    fs::create_dir(&data).unwrap();
    std::os::unix::fs::symlink(root.path().join("private"), data.join("a")).unwrap();
    commit(staged, 0, &[path.join("a/b/disk")]).unwrap();
    assert_eq!([names(&path.join("a")), names(&path.join("a/b"))], [["b"], ["disk"]]);
}

#[test]
fn a_failed_exchange_is_undone() {
    let (_root, path) = empty_folder();
    write_all(&path, &["a", "z"], "present");
    let mut staged = Staged::new(path.clone()).unwrap();
    write_all(staged.data.insert(staged.folder.join("_data")), &["a", "b"], "saved");
    // The last entry cannot be opened as the folder that leads to a mount.
    commit(staged, 0, &[path.join("z/disk")]).unwrap_err();
    assert_eq!(names(&path), ["a", "z"]);
    assert_eq!(fs::read_to_string(path.join("a")).unwrap(), "present");
}

#[test]
fn a_path_stays_incomplete_after_a_power_cut_until_a_restore_succeeds() {
    let (root, path) = empty_folder();
    write_all(&path, &["disk/photo", "z"], "");
    let incomplete = IncompletePaths::new(root.path());
    incomplete.add(&path).unwrap();

    for (id, mount, is_complete) in [(0, "z/disk", false), (1 << 32, "disk", true)] {
        let mut staged = Staged::new(path.clone()).unwrap();
        write_all(staged.data.insert(staged.folder.join("_data")), &["file"], "saved");
        assert_eq!(staged.commit(id, &[path.join(mount)], &incomplete).is_ok(), is_complete);
        assert_eq!(incomplete.contains(&path.join("disk")), !is_complete);
    }
}

#[test]
fn a_saved_file_does_not_replace_a_folder_that_has_a_mount() {
    let (_root, path) = empty_folder();
    write_all(&path, &["a", "disk/photo"], "present");
    let mut staged = Staged::new(path.clone()).unwrap();
    fs::write(staged.data.insert(staged.folder.join("media")), "saved").unwrap();
    let error = commit(staged, 0, &[path.join("disk")]).unwrap_err();
    assert_eq!(error.to_string(), "the backup is a file; restore it with --as");
    assert_eq!(names(&path), ["a", "disk"]);
}
