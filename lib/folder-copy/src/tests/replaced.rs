//! Entries that change their type between being listed and being read.

use std::{fs, os::unix::fs::symlink, path::Path};

use rustix::{
    fs::{CWD, FileType, Mode, XattrFlags, lsetxattr, mknodat},
    io::Errno,
};
use tempfile::tempdir;

use crate::walk::walk;

fn create(path: &Path, kind: FileType) {
    match kind {
        FileType::RegularFile => fs::write(path, "data").unwrap(),
        FileType::Directory => fs::create_dir(path).unwrap(),
        FileType::Symlink => symlink("missing", path).unwrap(),
        _ => mknodat(CWD, path, kind, Mode::RWXU, 0).unwrap(),
    }
}

/// Returns whether an entry is copied if `replace` puts something else in its place.
fn is_copied(kind: FileType, replace: impl Fn(&Path)) -> bool {
    let folder = tempdir().unwrap();
    let (path, mut is_copied) = (folder.path().join("entry"), None);
    create(&path, kind);
    walk(folder.path(), &mut |found| {
        if found.path == b"entry" {
            fs::remove_file(&path)?;
            replace(&path);
            is_copied = Some(found.open()?.is_some());
        }
        Ok(())
    })
    .unwrap();
    is_copied.unwrap()
}

#[test]
fn an_entry_that_changes_its_type_during_a_round_is_left_out() {
    for (before, after, expected) in [
        (FileType::RegularFile, FileType::RegularFile, true),
        (FileType::RegularFile, FileType::Directory, false),
        (FileType::RegularFile, FileType::Symlink, false),
        (FileType::RegularFile, FileType::Fifo, false),
        (FileType::Symlink, FileType::RegularFile, false),
    ] {
        assert_eq!(is_copied(before, |path| create(path, after)), expected, "{before:?} {after:?}");
    }
    assert!(!is_copied(FileType::RegularFile, |_| {}), "a file that was removed");
}

/// The receiver could not set such an attribute on a pipe, and the round would fail.
#[test]
fn a_pipe_does_not_get_the_attributes_of_a_file_that_has_replaced_it() {
    let set_attribute = |path: &Path| lsetxattr(path, "user.a", b"b", XattrFlags::empty());
    if set_attribute(tempdir().unwrap().path()) == Err(Errno::NOTSUP) {
        assert!(std::env::var_os("SKEP_TEST_REQUIRE_ALL").is_none(), "no extended attributes");
        println!("skipped: the temporary folder has no extended attributes");
        return;
    }

    assert!(!is_copied(FileType::Fifo, |path| {
        create(path, FileType::RegularFile);
        set_attribute(path).unwrap();
    }));
}
