//! What a checkout lists for a volume, and which content it sends.

use std::{fs, os::unix::fs::symlink};

use skep_folder_copy::merge::BYTES_MAX;
use skep_objects::labels::FILES_DIGEST;
use skep_stack::{Context, FileMerge, load_project};

use super::{
    assert_lines,
    binds::project,
    kinds::{after, first, paths},
};
use crate::{Files, container};

const MOUNT: &str = "./d:/app";

fn merge(files: &Files, context: &Context) -> FileMerge {
    load_project(&files.search()).unwrap().translate(context).unwrap().merges.remove(0)
}

fn seeded() -> Context {
    Context { seeded: vec!["d".into()], ..first() }
}

#[test]
fn a_link_is_sent_as_a_link_and_not_with_the_content_of_its_target() {
    let files = project(MOUNT, &[("d/main.py", "code")]);
    symlink("main.py", files.path("d/link")).unwrap();
    assert_eq!(merge(&files, &seeded()).read("link").unwrap(), b"main.py");
}

#[test]
fn a_checkout_is_not_asked_for_a_file_that_only_another_one_has() {
    let server = project(MOUNT, &[("d/main.py", "a"), ("d/local.py", "a")]);
    let laptop = project(MOUNT, &[("d/main.py", "b")]);
    let in_git = Some(&["d/main.py"][..]);
    let up = server.up_with(&Context { checkout: server.checkout(1, in_git), ..first() });
    let context = Context { checkout: laptop.checkout(2, in_git), ..after(&up) };
    assert_lines(&laptop.refusals(&context), &["--keep ./d/local.py keeps them"]);

    let merge = merge(&laptop, &Context { kept: vec!["d/local.py".into()], ..context });
    assert_eq!(paths(&merge.wanted), ["local.py", "main.py"]);
    assert_eq!(["local.py", "main.py"].map(|path| merge.has_content_of(path)), [false, true]);
}

#[test]
fn a_folder_with_too_many_files_is_one_entry_and_not_merged_in_part() {
    let files = project(MOUNT, &[("d/main.js", "a")]);
    for package in ["a", "b"] {
        let folder = files.path("d/node_modules").join(package);
        fs::create_dir_all(&folder).unwrap();
        for number in 0..2_500 {
            fs::hard_link(files.path("d/main.js"), folder.join(number.to_string())).unwrap();
        }
    }
    assert_eq!(paths(&merge(&files, &seeded()).wanted), ["main.js", "node_modules"]);
}

#[test]
fn a_large_file_that_has_become_a_database_is_called_a_database() {
    let files = project(MOUNT, &[("d/main.py", "a")]);
    fs::File::create(files.path("d/map.png")).unwrap().set_len(BYTES_MAX + 1).unwrap();
    let deployed = after(&files.up_with(&seeded()));
    fs::write(files.path("d/map.png"), "SQLite format 3\0").unwrap();
    assert_lines(&files.refusals(&deployed), &["does not merge a database"]);
}

#[test]
fn only_a_container_that_sees_files_has_their_digest() {
    for (files, has_digest) in [(&[("d/main.py", "a")][..], true), (&[], false)] {
        let web = container(project(MOUNT, files).up_with(&first()).spec("web"));
        assert_eq!(web.labels.contains_key(FILES_DIGEST), has_digest);
    }
}

#[test]
fn code_gets_files_of_any_type_and_loses_those_that_a_build_has_dropped() {
    let first_build = project(MOUNT, &[("d/index.html", "1"), ("d/offer.html", "1")]);
    let up = first_build.up_with(&first());
    let next = project(MOUNT, &[("d/index.html", "2"), ("d/intro.mp4", "\0")]);
    fs::File::create(next.path("d/app.jar")).unwrap().set_len(20 << 20).unwrap();

    let merge = merge(&next, &after(&up));

    assert_eq!(paths(&merge.wanted), ["app.jar", "index.html", "intro.mp4"]);
    assert!(merge.has_content_of("app.jar") && merge.has_content_of("intro.mp4"));
}

#[test]
fn a_file_within_data_follows_git_unless_the_user_has_declared_the_data() {
    let empty = project("./d:/data", &[]);
    let next = project("./d:/data", &[("d/prices.json", "1"), ("d/test.json", "1")]);
    for (data, expected) in [(vec![], vec!["prices.json"]), (vec!["d".into()], vec![])] {
        let up = empty.up_with(&Context { data, ..first() });
        let checkout = next.checkout(1, Some(&["d/prices.json"]));
        assert_eq!(paths(&merge(&next, &Context { checkout, ..after(&up) }).wanted), expected);
    }
}

#[test]
fn a_renamed_folder_of_code_keeps_its_volume() {
    let up = project("./d:/app", &[("d/main.py", "a")]).up_with(&first());
    let renamed = project("./src:/app", &[("src/main.py", "a")]);
    assert_eq!(merge(&renamed, &after(&up)).wanted.volume, up.lists[0].volume);
}

#[test]
fn the_uploads_in_a_seeded_folder_of_code_are_not_deleted_unasked() {
    let server = project(MOUNT, &[("d/index.php", "a"), ("d/uploads/photo.jpg", "a")]);
    let again = server.up_with(&after(&server.up_with(&seeded())));

    let fresh_clone = project(MOUNT, &[("d/index.php", "a")]);

    assert_lines(&fresh_clone.refusals(&after(&again)), &["--keep ./d/uploads/photo.jpg keeps"]);
}
