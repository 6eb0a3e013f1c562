//! Checksums and top folders of archives.

use std::{
    fs::{self, Permissions},
    os::unix::fs::{PermissionsExt as _, symlink},
};

use tempfile::{TempDir, tempdir};

use super::{gnu_tar, packed, trees::describe, unpacked, unpacked_as};
use crate::archive::{Layout, ambiguity, pack_only};

fn four_files(bytes_each: usize) -> TempDir {
    let folder = tempdir().unwrap();
    for name in ["a", "b", "c", "d"] {
        fs::write(folder.path().join(name), vec![7; bytes_each]).unwrap();
    }
    folder
}

/// Has `var/data`, with a file and links to it, and `var/database`.
fn nested() -> TempDir {
    let root = tempdir().unwrap();
    let data = root.path().join("var/data");
    fs::create_dir_all(data.join("base")).unwrap();
    fs::write(data.join("base/file"), "rows").unwrap();
    fs::hard_link(data.join("base/file"), data.join("base/hard")).unwrap();
    symlink("var/data/base/file", data.join("base/link")).unwrap();
    fs::set_permissions(&data, Permissions::from_mode(0o710)).unwrap();
    fs::write(root.path().join("var/database"), "other").unwrap();
    root
}

fn from_folder(folder: &str) -> Layout {
    Layout::FromFolder(folder.to_owned())
}

#[track_caller]
fn assert_refused(archive: &[u8], layout: &Layout, reason: &str) {
    let error = unpacked_as(archive, layout).unwrap_err().to_string();
    assert!(error.contains(reason), "{error}");
}

#[test]
fn an_export_with_a_changed_byte_or_a_tail_of_zeros_is_refused() {
    let archive = packed(four_files(10_000).path());
    let middle = archive.len() * 3 / 5;
    assert_eq!(archive[middle], 7);
    let mut changed = archive.clone();
    changed[middle] = 8;
    assert_refused(&changed, &Layout::AsIs, "does not match its checksum");
    changed[middle..].fill(0);
    assert_refused(&changed, &Layout::AsIs, "checksum at the end of the archive is missing");
}

#[test]
fn a_damaged_announcement_does_not_turn_the_checksum_off() {
    let mut archive = packed(four_files(10).path());
    archive[512 + 15] ^= 1;
    assert_refused(&archive, &Layout::AsIs, "does not match its checksum");
}

#[test]
fn an_export_with_appended_files_is_refused_and_can_be_created_again() {
    let (folder, scratch) = (four_files(10), tempdir().unwrap());
    let archive = packed(folder.path());
    assert_refused(&archive.repeat(2), &Layout::AsIs, "more data after its checksum");
    fs::write(scratch.path().join("export"), archive).unwrap();
    fs::write(scratch.path().join("more"), "text").unwrap();
    gnu_tar(scratch.path(), "-rf export more");
    let appended = fs::read(scratch.path().join("export")).unwrap();
    assert_refused(&appended, &Layout::AsIs, "create a new archive with 'tar -C");

    fs::create_dir(scratch.path().join("out")).unwrap();
    gnu_tar(scratch.path(), "-C out -xf export");
    let again = unpacked(&gnu_tar(scratch.path(), "-C out -cf - .")).unwrap();
    assert_eq!(again.path().read_dir().unwrap().count(), 5);
}

#[test]
fn tar_unpacks_an_export_without_a_warning_or_another_file() {
    let (folder, scratch) = (nested(), tempdir().unwrap());
    fs::write(scratch.path().join("export"), packed(folder.path())).unwrap();
    fs::create_dir(scratch.path().join("out")).unwrap();
    let mut tar = std::process::Command::new("tar");
    let output = tar.current_dir(&scratch).args(["-C", "out", "-xpf", "export"]).output().unwrap();
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    assert_eq!(describe(&scratch.path().join("out")), describe(folder.path()));
}

#[test]
fn another_archive_may_end_with_padding_but_not_with_megabytes_of_zeros() {
    let folder = four_files(1 << 20);
    unpacked(&gnu_tar(folder.path(), "--blocking-factor 2048 -cf - .")).unwrap();
    let mut archive = gnu_tar(folder.path(), "-cf - .");
    archive[3 << 19..].fill(0);
    assert_refused(&archive, &Layout::AsIs, "MiB of zeros");
}

#[test]
fn an_archive_with_one_top_folder_is_ambiguous() {
    let root = nested();
    for (arguments, top_folder) in [
        ("-C var data", Some("data")),
        ("-C var ./data", Some("data")),
        ("-C var -P --transform s,^,/, data", Some("data")),
        ("var/data", Some("var/data")),
        ("var/data/base/file var/database", Some("var")),
        (".", None),
        ("-C var data database", None),
        ("-C var database", None),
    ] {
        let archive = gnu_tar(root.path(), &format!("-cf - {arguments}"));
        let refusal = unpacked(&archive).err().map(|error| error.to_string());
        assert_eq!(ambiguity(&mut &archive[..]).unwrap(), refusal, "{arguments}");
        assert_eq!(refusal.as_ref().and_then(|why| why.split('"').nth(1)), top_folder);
        unpacked_as(&archive, &Layout::AsIs).unwrap();
    }
    assert_eq!(ambiguity(&mut &packed(root.path())[..]).unwrap(), None);
}

#[test]
fn a_folder_of_an_archive_becomes_the_target_with_its_mode_and_its_links() {
    let root = nested();
    let expected = describe(&root.path().join("var/data"));
    for archive in [gnu_tar(root.path(), "--format=pax -cf - var"), packed(root.path())] {
        for folder in ["var/data", "/var/data/", "./var/data"] {
            let target = unpacked_as(&archive, &from_folder(folder)).unwrap();
            assert_eq!(describe(target.path()), expected);
        }
        for folder in ["data", "var/dat", "var/database"] {
            assert_refused(&archive, &from_folder(folder), "has no folder");
        }
    }
}

#[test]
fn a_hard_link_to_a_file_that_is_left_out_is_refused() {
    let root = nested();
    fs::hard_link(root.path().join("var/database"), root.path().join("var/data/same")).unwrap();
    let archive = gnu_tar(root.path(), "-cf - var/database var/data");
    assert_refused(&archive, &from_folder("var/data"), "hard link to a file outside");
}

#[test]
fn an_archive_of_some_paths_has_no_others() {
    let mut archive = Vec::new();
    pack_only(four_files(1).path(), &|path| path == b"b", &mut archive).unwrap();
    let copy = unpacked(&archive).unwrap();
    let names = copy.path().read_dir().unwrap().map(|entry| entry.unwrap().file_name());
    assert_eq!(Vec::from_iter(names), ["b"]);
}
