//! Tests the kept copy of a stack's files, and edits of it without the project's folder.

use skep_compose::{Edit, Edited, Error, Objects, Project};
use skep_proto::skep::ProjectFiles;

use crate::Files;

const COMPOSE: &str = "
include: [db/compose.yaml]
services:
  web:
    image: app:${TAG:-1} # as written
    env_file: [{path: app.env, required: false}]
    environment: [INHERITED]
    volumes: ['./site:/site']
secrets:
  file: {file: key.txt}
  variable: {environment: KEY}
";

fn files() -> Files {
    let files = [
        ("compose.yaml", COMPOSE),
        ("db/compose.yaml", "services: {db: {extends: {file: base.yaml, service: db}}}"),
        ("db/base.yaml", "services: {db: {image: db}}"),
        (".env", "TAG=hunter0\nUNUSED=1"),
        ("app.env", "PASSWORD=hunter1"),
        ("key.txt", "hunter2"),
    ];
    Files::new(&files).variable("KEY", "hunter3").variable("INHERITED", "hunter5")
}

fn deployed(files: &Files) -> (Objects, ProjectFiles) {
    let project = files.load().unwrap();
    (project.objects("shop").unwrap(), project.kept_files())
}

pub fn edit(kept: &ProjectFiles, files: &[(&str, &str)], variables: &str) -> Result<Edited, Error> {
    let files = files.iter().map(|(path, text)| (path.to_string(), text.to_string().into()));
    let variables = Some(variables.to_owned().into());
    Edit { deployment: 1, kept: kept.clone(), files: files.collect(), variables, ..Edit::default() }
        .load("shop")
}

fn edited(kept: &ProjectFiles, files: &[(&str, &str)], variables: &str) -> Result<Project, Error> {
    let Edited::Stack(project) = edit(kept, files, variables)? else { panic!("a Compose project") };
    project.objects("shop").map(|_| *project)
}

#[test]
fn an_edit_needs_no_value_again_and_none_is_printed() {
    let (objects, kept) = deployed(&files());
    let again = edited(&kept, &[], "").unwrap();
    assert!(again.objects("shop").unwrap().services == objects.services);
    assert_eq!(again.kept_files(), kept);
    let hidden = kept.hidden.as_ref().unwrap();
    assert_eq!(Vec::from_iter(hidden.variables[""].values.keys()), ["INHERITED", "TAG"]);
    assert!(!format!("{kept:?}").contains("hunter"), "{kept:?}");
    let paths = Vec::from_iter(kept.texts.keys());
    assert_eq!(paths, ["compose.yaml", "db/base.yaml", "db/compose.yaml"]);
    assert_eq!(kept.texts["compose.yaml"], COMPOSE);
    assert_eq!(kept.variables, ["INHERITED", "TAG"]);
    assert_eq!(kept.withheld_paths, ["app.env"]);
}

#[test]
fn an_edit_names_what_it_lacks_and_reads_nothing_of_this_machine() {
    // The files stay on the disk.
    let files = files();
    let (objects, mut kept) = deployed(&files);
    // As an older leader stores them.
    kept.hidden = None;
    let (env_file, values) = (("app.env", "PASSWORD=hunter1"), "TAG=hunter0\nINHERITED=hunter5");
    let error = |files: &[(&str, &str)], values| edited(&kept, files, values).err().unwrap().cause;
    assert!(error(&[env_file], "").starts_with("these variables need values: INHERITED, TAG;"));
    assert!(error(&[], values).ends_with("supply them: app.env"));
    let other_file = kept.texts["compose.yaml"].replace("key.txt", ".env");
    let refusal = error(&[env_file, ("compose.yaml", &other_file)], values);
    assert!(refusal.ends_with("supply this file too"), "{refusal}");

    let project = edited(&kept, &[env_file, ("compose.yml", "")], values).unwrap();
    assert!(project.objects("shop").unwrap().services == objects.services);
    let reused = project.reused_payloads().unwrap().secrets;
    assert_eq!(reused, ["shop_file", "shop_variable"]);
    assert_eq!(project.unread_files(), ["compose.yml"]);
    assert_eq!(ProjectFiles { hidden: None, ..project.kept_files() }, kept);

    let project = edited(&kept, &[env_file, ("key.txt", "new")], values).unwrap();
    assert_eq!(project.reused_payloads().unwrap().secrets, ["shop_variable"]);
    let without_needs = "services: {web: {image: app}}";
    edited(&kept, &[("compose.yaml", without_needs)], "").unwrap();
}

/// Edits the files without a change while TAG and KEY have this stored value. Returns the image,
/// whether the secret of KEY is reused, and the files that the swarm then keeps.
fn with_stored(kept: ProjectFiles, value: &str) -> (String, bool, ProjectFiles) {
    let stored = ["TAG", "KEY"].map(|name| (name.to_owned(), value.to_owned())).into();
    let edit = Edit { deployment: 1, kept, stored, ..Edit::default() };
    let Edited::Stack(project) = edit.load("shop").unwrap() else { panic!("a Compose project") };
    let services = project.objects("shop").unwrap().services;
    let images = services.iter().map(|service| crate::container(&service.spec).image.clone());
    let image = images.into_iter().find(|image| image.starts_with("app:")).unwrap();
    let reused = project.reused_payloads().unwrap().secrets;
    (image, reused.iter().any(|name| name.ends_with("variable")), project.kept_files())
}

#[test]
fn a_value_that_was_stored_after_the_deployment_replaces_the_kept_one() {
    let (_, kept) = deployed(&files());

    let (image, is_secret_reused, _) = with_stored(kept, "later");

    assert_eq!((&*image, is_secret_reused), ("app:later", false));
}

#[test]
fn a_stored_value_that_the_deployment_has_overridden_stays_overridden_until_it_changes() {
    let mut files = files();
    files.source.stored = ["TAG", "KEY"].map(|name| (name.to_owned(), "old".to_owned())).into();
    let (_, mut kept) = deployed(&files);

    for _ in 0..2 {
        let (image, is_secret_reused, next) = with_stored(kept, "old");
        assert_eq!((&*image, is_secret_reused), ("app:hunter0", true));
        kept = next;
    }

    let (image, is_secret_reused, _) = with_stored(kept, "new");
    assert_eq!((&*image, is_secret_reused), ("app:new", false));
}

#[test]
fn the_files_of_an_older_release_keep_their_values() {
    let (_, mut kept) = deployed(&files());
    kept.hidden.as_mut().unwrap().overridden = None;

    let (image, is_secret_reused, _) = with_stored(kept, "of unknown age");

    assert_eq!((&*image, is_secret_reused), ("app:hunter0", true));
}
