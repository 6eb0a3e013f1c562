//! Whether a mounted path is code or data, and what each gets from a checkout.

use std::fs;

use skep_compose::Context;
use skep_proto::skep::VolumeFiles;

use super::{
    Up, assert_lines,
    binds::{project, seeding},
};

pub fn first() -> Context {
    Context { volume_files: Some(Default::default()), ..Context::default() }
}

pub fn after(up: &Up) -> Context {
    let lists = up.lists.iter().map(|list| (list.volume.clone(), list.clone()));
    Context { volume_files: Some(lists.collect()), ..up.deployed() }
}

pub fn paths(list: &VolumeFiles) -> Vec<&str> {
    list.files
        .iter()
        .filter(|file| !file.digest.is_empty())
        .map(|file| file.path.as_str())
        .collect()
}

#[test]
fn the_first_deployment_says_whether_a_path_is_code_or_data() {
    for (mount, files, expected) in [
        ("./d:/app", &[("d/main.py", "a")][..], "./d is code"),
        ("./d:/config", &[("d/app.yml", "a")], "./d is code"),
        ("./d:/data", &[("d/run.sh", "a")], "./d is code"),
        ("./d:/data", &[("d/users.json", "a")], "./d is data"),
        ("./d:/app", &[], "./d is data"),
        ("./d:/acme.json", &[("d", "")], "./d is data"),
    ] {
        let files = project(mount, files);
        let up = files.up_with(&first());
        assert!(up.notes.iter().any(|note| note.contains(expected)), "{mount}: {:?}", up.notes);
        assert_lines(&files.up_with(&after(&up)).notes, &[]);
    }
}

#[test]
fn data_gets_a_file_of_a_checkout_only_with_an_option() {
    let deployed = after(&project("./d:/data", &[]).up_with(&first()));
    let laptop = project("./d:/data", &[("d/users/test.json", "a")]);
    let up = laptop.up_with(&deployed);
    assert_eq!(paths(&up.lists[0]), [""; 0]);
    assert_lines(
        &up.warnings,
        &["--replace ./d/users/test.json overwrites what containers have written"],
    );

    let ignoring =
        Context { checkout: laptop.checkout(2, Some(&["compose.yaml"])), ..deployed.clone() };
    assert_lines(&laptop.up_with(&ignoring).warnings, &[]);
    let kept = laptop.up_with(&Context { kept: vec!["d".into()], ..deployed.clone() });
    assert_lines(&laptop.up_with(&after(&kept)).warnings, &[]);
    for context in [
        Context { replaced: vec!["d/users/test.json".into()], ..deployed.clone() },
        Context { code: vec!["d".into()], ..deployed },
    ] {
        assert!(paths(&laptop.up_with(&context).lists[0]).contains(&"users/test.json"));
    }
}

#[test]
fn a_part_of_a_folder_of_code_stays_data() {
    let files = project("./html:/www", &[("html/index.php", "a"), ("html/uploads/a.txt", "a")]);
    let up = files.up_with(&Context { data: vec!["html/uploads".into()], ..first() });
    for name in ["html/new.php", "html/uploads/test.txt"] {
        fs::write(files.path(name), "b").unwrap();
    }
    let list = files.up_with(&after(&up)).lists.remove(0);
    assert_eq!(paths(&list), ["index.php", "new.php", "uploads", "uploads/a.txt"]);
}

#[test]
fn a_list_of_0_6_gets_its_kinds_from_what_was_deployed_and_restarts_nothing() {
    let mut up = project("./d:/app", &[]).up_with(&first());
    up.lists[0].paths.clear();
    let laptop = project("./d:/app", &[("d/test.json", "a")]).up_with(&after(&up));
    assert_lines(&laptop.notes, &["./d is data"]);
    assert!(laptop.objects.services == up.objects.services);
}

#[test]
fn a_seed_of_0_5_is_never_advised_in_place_of_its_data() {
    let files = project("./d:/data", &[("d/orders.txt", "seed")]);
    let deployed = Context {
        volume_files: Some(Default::default()),
        ..files.up_with(&seeding("d")).deployed()
    };
    let up = files.up_with(&deployed);
    assert_lines(&up.warnings, &[]);
    assert_eq!(paths(&up.lists[0]), [""; 0]);
    assert_lines(&files.up_with(&after(&up)).warnings, &[]);
}

#[test]
fn replacing_a_folder_of_code_spares_the_data_within_it() {
    let with_uploads = Context {
        data: vec!["d/uploads".into()],
        ..after(&project("./d:/app", &[("d/main.py", "a")]).up_with(&first()))
    };
    let up = project("./d:/app", &[("d/main.py", "a")]).up_with(&with_uploads);
    assert_lines(&up.warnings, &["this checkout has no ./d/uploads"]);
    let laptop = project("./d:/app", &[("d/main.py", "b"), ("d/uploads/logo.png", "test")]);
    for (replaced, gets_logo) in [("d", false), ("d/uploads", true)] {
        let lists =
            laptop.up_with(&Context { replaced: vec![replaced.into()], ..after(&up) }).lists;
        assert_eq!(paths(&lists[0]).contains(&"uploads/logo.png"), gets_logo, "{replaced}");
    }
}

#[test]
fn a_database_file_is_data_wherever_it_is_mounted() {
    let files = project("./d:/app/d", &[("d", "SQLite format 3\0")]);
    let up = files.up_with(&Context { seeded: vec!["d".into()], ..first() });
    assert!(up.notes.iter().any(|note| note.contains("./d is data")), "{:?}", up.notes);
}
