//! Tests which files a checkout lists for a volume, and which content it sends.

use std::{fs, os::unix::fs::symlink};

use skep_compose::{Context, FileMerge, load_project};
use skep_folder_copy::merge::BYTES_MAX;
use skep_objects::labels::FILES_DIGEST;
use skep_proto::skep::{VolumeFile, volume_file::Kind};
use skep_records::volume_files::FILES_MAX;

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

/// Adds this many files to the folder `d/vendor`.
fn add_files(files: &Files, count: usize) {
    fs::create_dir_all(files.path("d/vendor")).unwrap();
    for number in 0..count {
        fs::hard_link(files.path("d/main.js"), files.path(&format!("d/vendor/{number}"))).unwrap();
    }
}

fn add_large_file(files: &Files, path: &str, bytes: u64) {
    fs::File::create(files.path(path)).unwrap().set_len(bytes).unwrap();
}

#[test]
fn a_folder_that_is_too_large_for_configs_is_code_with_all_its_files() {
    for mount in [MOUNT, "./d:/app:ro"] {
        let files = project(mount, &[("d/main.js", "a")]);
        add_files(&files, 6_000);

        let up = files.up_with(&first());

        assert_eq!(paths(&up.lists[0]).len(), 6_002);
        assert!(files.up_with(&after(&up)).objects.services == up.objects.services, "{mount}");
    }
}

#[test]
fn a_file_that_outgrows_a_config_gets_a_volume_and_may_be_renamed() {
    let small = project("./app-1.jar:/app.jar:ro", &[("app-1.jar", "a")]);
    let deployed = after(&small.up_with(&first()));
    add_large_file(&small, "app-1.jar", 20 << 20);

    let large = small.up_with(&deployed);
    assert_eq!(large.mounts("web"), ["/app.jar volume shop_app-1-jar app-1.jar ro"]);

    // Each version would otherwise leave a volume behind.
    let mut deployed = after(&large);
    for name in ["app-2.jar", "app-3.jar", "app-1.jar"] {
        let next = project(&format!("./{name}:/app.jar:ro"), &[(name, name)]);
        let up = next.up_with(&deployed);
        assert_eq!(up.mounts("web"), large.mounts("web"));
        assert_lines(&up.warnings, &[]);
        assert_eq!(merge(&next, &deployed).read("app-1.jar").unwrap(), name.as_bytes());
        deployed = after(&up);
    }
}

#[test]
fn code_above_the_limit_is_refused_and_each_advice_helps() {
    let deployed = after(&project(MOUNT, &[("d/main.js", "a")]).up_with(&first()));
    let [many, large] =
        [(); 2].map(|()| project(MOUNT, &[("d/main.js", "a"), ("d/vendor/a", "a")]));
    add_files(&many, FILES_MAX);
    add_large_file(&large, "d/vendor/video.mp4", BYTES_MAX + 1);

    for (files, cause, data) in [
        (many, "./d has more than 30000 files", "./d is data"),
        (large, "./d/vendor/video.mp4 has more than 128 MiB", "video.mp4 is data"),
    ] {
        assert_lines(&files.refusals(&deployed), &[cause]);
        for context in [
            Context { data: vec!["d/vendor".into()], ..deployed.clone() },
            Context { kept: vec!["d".into()], ..deployed.clone() },
        ] {
            assert_eq!(paths(&files.up_with(&context).lists[0])[0], "main.js");
        }
        assert_lines(&files.up_with(&seeded()).notes, &[data]);
    }
}

#[test]
fn a_tracked_file_follows_git_also_within_much_data() {
    let deployed = after(&project("./d:/data", &[]).up_with(&first()));
    let files = project("./d:/data", &[("d/main.js", "a")]);
    add_files(&files, 6_000);

    let checkout = files.checkout(1, Some(&["d/main.js"]));

    assert_eq!(paths(&merge(&files, &Context { checkout, ..deployed }).wanted), ["main.js"]);
}

#[test]
fn a_database_among_code_is_deployed_only_if_git_tracks_it_or_it_is_declared() {
    let deployed = after(&project(MOUNT, &[("d/main.py", "a")]).up_with(&first()));
    let files = project(MOUNT, &[("d/main.py", "a"), ("d/geo", "SQLite format 3\0")]);
    let local = files.up_with(&deployed);
    assert_eq!(paths(&local.lists[0]), ["main.py"]);
    assert_lines(&local.notes, &["./d/geo is a database, which gets no changes"]);

    for context in [
        Context { checkout: files.checkout(1, Some(&["d/geo"])), ..deployed.clone() },
        Context { code: vec!["d/geo".into()], ..deployed },
    ] {
        assert_eq!(paths(&files.up_with(&context).lists[0]), ["geo", "main.py"]);
    }
}

#[test]
fn a_large_folder_or_file_in_a_list_of_0_7_restarts_nothing() {
    for (context, is_code) in [(first(), true), (seeded(), false)] {
        let mut up = project(MOUNT, &[("d/main.js", "a")]).up_with(&context);
        let (kind, digest) = (Kind::Large.into(), "of size and time".into());
        let large = VolumeFile { kind, digest, ..Default::default() };
        let entries =
            ["server.jar", "vendor"].map(|it| VolumeFile { path: it.into(), ..large.clone() });
        up.lists[0].files.extend(entries);
        let files =
            project(MOUNT, &[("d/main.js", "a"), ("d/server.jar", "a"), ("d/vendor/a.js", "a")]);

        let upgraded = files.up_with(&after(&up));
        let again = files.up_with(&after(&upgraded));

        for next in [&upgraded, &again] {
            assert!(next.objects.services == up.objects.services);
            assert_lines(&next.warnings, &[]);
        }
        assert_eq!(paths(&again.lists[0]).contains(&"vendor/a.js"), is_code);
        fs::write(files.path("d/vendor/a.js"), "b").unwrap();
        assert_eq!(files.up_with(&after(&again)).objects.services != up.objects.services, is_code);
    }
}

#[test]
fn a_link_in_place_of_a_declared_file_is_not_followed() {
    let files = project(MOUNT, &[("d/main.py", "a"), ("private", "secret")]);
    let deployed = after(&files.up_with(&first()));
    symlink("../private", files.path("d/link")).unwrap();

    let merge = merge(&files, &Context { code: vec!["d/link".into()], ..deployed });

    assert_eq!(merge.read("link").unwrap(), b"../private");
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
fn code_that_cannot_be_looked_up_does_not_count_as_deleted() {
    let readable = project(MOUNT, &[("d/index.html", "1"), ("d/lib/a.js", "1")]);
    let up = readable.up_with(&first());
    let unreadable = project(MOUNT, &[]);
    // Unlike a mode, a loop of links also stops root.
    symlink("d", unreadable.path("d")).unwrap();

    assert_lines(&unreadable.refusals(&after(&up)), &["cannot be read"]);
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
