//! Bind mounts neither lose data nor show files that should be hidden.

use skep_compose::Context;

use super::{
    assert_lines,
    binds::{project, seeding, set_mode},
};

#[test]
fn a_path_that_would_arrive_incomplete_or_changed_is_refused() {
    let large = "x".repeat(600 * 1024);
    let required = "{type: bind, source: ./d, target: /d, bind: {create_host_path: false}}";
    for (mounts, file, cause) in [
        ("./c:/c:ro", ("c/{{.Node.ID}}", "a"), "rename it"),
        ("./c:/c:ro", ("c/a.key", &large), "too large for a secret"),
        (required, ("c", "a"), "'create_host_path' is false"),
    ] {
        assert_lines(&project(mounts, &[file]).refusals(&Context::default()), &[cause]);
    }
}

#[test]
fn data_below_a_volume_is_copied_only_on_request() {
    let project = project("./d:/all, ./d/db:/db", &[("d/db/PG_VERSION", "17")]);
    assert_lines(&project.refusals(&Context::default()), &["./d/db is a database"]);
    assert_eq!(project.up_with(&seeding("d")).objects.seeds.len(), 1);
}

#[test]
fn a_volume_that_exists_stays_mounted_and_is_not_filled_again() {
    for (mounts, files) in
        [("./a.log:/a.log", &[("a.log", "a")][..]), ("./d:/all, ./d/db:/db", &[])]
    {
        let first = project(mounts, files).up();
        assert_eq!(first.objects.seeds.len(), 1);
        let second = project(mounts, &[]).up_with(&first.deployed());
        assert!(second.objects.services == first.objects.services, "{mounts}");
        assert_eq!(second.objects.seeds, []);
    }
}

#[test]
fn a_new_volume_gets_the_files_of_the_paths_below_it() {
    let project = project("./d:/all, ./d/logs:/logs", &[("d/logs/a.log", "a")]);
    assert_eq!(project.up().objects.seeds[0].source, Some(project.path("d")));
}

#[test]
fn an_empty_folder_gives_its_volume_its_mode() {
    let project = project("./d:/d:ro", &[("d/.gitignore", "*")]);
    set_mode(&project, "d", 0o777);
    assert_eq!(project.up().objects.seeds[0].source, Some(project.path("d")));
}

#[test]
fn an_empty_folder_gives_its_volume_its_owner() {
    use std::os::unix::fs::{MetadataExt as _, chown};

    let project = project("./d:/d", &[("d/.keep", "")]);
    set_mode(&project, "d", 0o700);
    if project.path("d").metadata().unwrap().uid() == 0 {
        assert_eq!(project.up().objects.seeds, []);
        chown(project.path("d"), Some(1000), None).unwrap();
    }
    assert_eq!(project.up().objects.seeds[0].source, Some(project.path("d")));
}

#[test]
fn a_covered_path_is_hidden_only_in_the_mount_that_covers_it() {
    let files = [("c/a", "a"), ("c/p/b", "b"), ("c/p/e/.keep", "")];
    let mounts = "./c:/1:ro, {type: tmpfs, target: /1/p}, ./c:/2:ro, ./c/p/v:/v, ./c/a:/a:ro";
    let expected =
        ["/1 ", "/1/a ", "/1/p ", "/2 ", "/2/a ", "/2/p/b ", "/2/p/e ", "/2/p/v ", "/a ", "/v "];
    assert_lines(&project(mounts, &files).up().mounts("web"), &expected);
}

#[test]
fn a_missing_key_does_not_become_an_empty_volume() {
    let before = project("./a.key:/a:ro", &[("a.key", "a")]).up().deployed();
    assert_lines(
        &project("./a.key:/a:ro, ./new:/0", &[]).refusals(&before),
        &["./a.key is missing"],
    );
}

#[test]
fn deployed_files_do_not_become_a_volume_when_they_are_emptied() {
    let before = project("./c:/c", &[("c/a", "a")]).up().deployed();
    let before = Context { may_overwrite: true, ..before };
    for file in ["c/a", "c/.keep"] {
        assert_eq!(
            project("./c:/c", &[(file, "")]).up_with(&before).mounts("web")[0],
            "/c tmpfs ro"
        );
    }
}

#[test]
fn data_that_stays_behind_on_the_node_is_named() {
    let before = project("/srv/z:/z, /srv/d:/d", &[]).up().deployed();
    let left = "without the data in /srv/d on the node";
    assert_lines(&project("./d:/d", &[]).refusals(&before), &[left]);
    assert_lines(&project("./d:/d", &[("d/a.log", "a")]).up_with(&before).warnings, &[left]);
}

#[test]
fn a_path_beside_the_project_is_no_part_of_its_volume() {
    let before = project(".:/all", &[]).up_with(&seeding(".")).deployed();
    let beside = tempfile::tempdir().unwrap();
    let mount = format!("../{}:/d", beside.path().file_name().unwrap().display());
    let mounts = project(&format!(".:/all, {mount}"), &[]).up_with(&before).mounts("web");
    assert!(!mounts[1].contains(".."), "{mounts:?}");
}

#[test]
fn a_database_that_cannot_be_read_is_refused_without_advice_to_remove_a_part() {
    let project = project("./d:/d", &[("d/PG_VERSION", "17")]);
    std::os::unix::fs::symlink("/gone/wal", project.path("d/pg_wal")).unwrap();
    assert_lines(&project.refusals(&Context::default()), &["./d is a database"]);
}

#[test]
fn a_path_within_a_renamed_folder_keeps_its_data_too() {
    let before = project("./old:/all, ./old/db:/db", &[]).up();
    let context = Context { renamed: vec!["new".into()], ..before.deployed() };
    let after = project("./new:/all, ./new/db:/db", &[]).up_with(&context);
    assert_eq!(after.mounts("web"), before.mounts("web"));
}

#[test]
fn a_path_with_its_own_data_is_not_taken_for_a_removed_one_when_its_target_changes() {
    let before = project("./a:/a, ./b:/b", &[]).up().deployed();
    assert_eq!(project("./a:/c", &[]).up_with(&before).mounts("web"), ["/c volume shop_a"]);
}

#[test]
fn the_new_path_of_a_running_service_is_not_taken_for_that_of_a_removed_service() {
    let both = crate::file("services: {web: {image: a}, old: {image: a, volumes: [./a:/data]}}");
    let up = project("./b:/data", &[]).up_with(&both.up().deployed());
    assert_eq!(up.mounts("web"), ["/data volume shop_b"]);
}

#[test]
fn a_read_only_folder_becomes_configs_even_if_it_looks_like_data() {
    for (name, content) in [("d/a.sqlite", "SQLite format 3\0"), ("d/a.log", "a")] {
        let up = project("./d:/d:ro", &[(name, content)]).up();
        assert_lines(&up.mounts("web"), &["/d tmpfs ro", &format!("/{name} config")]);
    }
}
