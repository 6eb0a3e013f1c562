//! Edits of a project without its folder.

use std::collections::BTreeMap;

use skep_compose::{Context, Edited, Selection, load_project, load_selection};

use super::binds::project;
use crate::{Files, edits::edit, file};

const COMPOSE: &str = "
services:
  web:
    image: app
    volumes: ['./conf:/conf:ro', '${PWD}/site.conf:/site.conf:ro', ./data:/data, ./logs:/logs]
";

#[test]
fn mounted_paths_stay_what_they_were_and_no_new_one_is_read() {
    let files = Files::new(&[
        ("compose.yaml", COMPOSE),
        ("conf/a.conf", "a"),
        ("conf/empty", ""),
        ("conf/tls", "PRIVATE KEY-----hunter2"),
        ("site.conf", "site"),
        ("data/first", "seeded"),
        ("other.conf", "other"),
    ]);
    let project = load_project(&files.search()).unwrap();
    project.translate(&Context::default()).unwrap();
    let (kept, up) = (project.files().kept_files(), files.up());
    assert!(kept.variables.is_empty() && !format!("{kept:?}").contains("hunter2"), "{kept:?}");
    let edited = |files: &[(&str, &str)]| match edit(&kept, files, "").unwrap() {
        Edited::Compose(project) => project,
        Edited::Stack(_) => panic!("a stack"),
    };

    let project = edited(&[("conf/a.conf", "new")]);
    let objects = project.translate(&up.deployed()).unwrap().objects;
    assert!(objects.services == up.objects.services && objects.seeds.is_empty());
    let sent = objects.configs.iter().map(|spec| &spec.data).filter(|data| !data.is_empty());
    assert_eq!(Vec::from_iter(sent), ["new"]);
    let reused = project.files().reused_payloads().unwrap();
    assert_eq!((reused.secrets.len(), reused.configs.len()), (1, 2));

    let refusal = |compose: &str, context: &Context| {
        edited(&[("compose.yaml", compose)]).translate(context).err().unwrap().remove(0).cause
    };
    let other = refusal(&COMPOSE.replace("site.conf:/", "other.conf:/"), &up.deployed());
    assert!(other.contains("the swarm does not have ./other.conf"), "{other}");
    let without_volume = refusal(COMPOSE, &Context::default());
    assert!(without_volume.contains("the swarm does not have ./data"), "{without_volume}");
}

/// Translates an edit that changes no file.
fn unchanged(files: &Files, context: &Context) -> Option<skep_compose::Objects> {
    let project = load_project(&files.search()).unwrap();
    project.translate(&Context::default()).unwrap();
    let Edited::Compose(edited) = edit(&project.files().kept_files(), &[], "").unwrap() else {
        panic!("a stack")
    };
    edited.translate(context).ok().map(|translation| translation.objects)
}

#[test]
fn an_edit_does_not_send_an_empty_file_in_place_of_a_key() {
    let files = project("./a.key:/a:ro", &[("a.key", "a")]);
    let objects = unchanged(&files, &files.up().deployed()).unwrap();
    // An empty file would be sent as a template. No data and no template mean that the swarm reuses
    // the stored key.
    let key = &objects.secrets[0];
    assert!(key.data.is_empty(), "the key is sent with data");
    assert!(key.templating.is_none(), "the key is sent as an empty file");
}

#[test]
fn an_edit_keeps_the_volume_of_a_path_with_or_without_data() {
    let files = project("./d:/d", &[]);
    let up = files.up();
    for context in [Context::default(), up.deployed()] {
        assert!(unchanged(&files, &context).unwrap().services == up.objects.services);
    }
}

#[test]
fn an_edit_copies_no_local_folder_into_a_volume() {
    let files = project("./d:/d, ./d/a.conf:/d/a.conf:ro", &[("d/a.conf", "a")]);
    assert!(unchanged(&files, &Context::default()).is_none());
    assert!(unchanged(&files, &files.up().deployed()).is_some());
}

#[test]
fn a_service_that_was_left_out_can_be_edited_only_if_it_has_no_undeployed_changes() {
    const FIRST: &str = "
services: {web: {image: 'web:1'}, db: {image: 'db:1', volumes: ['data:/data']}}
volumes: {data: {name: first}}";
    let deploy = |compose: &str, services: Vec<String>| {
        let (files, selection) = (file(compose), Selection { services, ..Selection::default() });
        let project = load_selection(&files.search(), &selection).unwrap();
        project.translate(&Context::default()).unwrap();
        project
    };
    let first = deploy(FIRST, Vec::new()).files().kept_files();

    for (case, compose, earlier, is_held) in [
        ("only web has changed", FIRST.replace("web:1", "web:2"), vec![first.clone()], false),
        ("db has changed", FIRST.replace("db:1", "db:2"), vec![first.clone()], true),
        ("its volume has changed", FIRST.replace("first", "second"), vec![first.clone()], true),
        ("db was never deployed", FIRST.to_owned(), Vec::new(), true),
    ] {
        let project = deploy(&compose, vec!["web".into()]);
        let mut kept = project.files().kept_files();

        project.revision_unchanged(&mut kept, earlier, &BTreeMap::new());

        assert_eq!(kept.held_services, Vec::from_iter(is_held.then_some("db")), "{case}");
    }
}
