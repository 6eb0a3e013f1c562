//! The files, the name and the commands of a project, compared with `docker compose config`.

use serde_json::{Value, json};
use skep_compose::{Context, Search, load_project, project_name};

use crate::{Files, container, differential::compose::Compose};

const COMMANDS: &str = r#"
services:
  a: {image: a:1, command: 'a && b'}
  b: {image: b:1, command: 'a #b x\ny "a\tb" ''a\tb'' "" c\ d'}
  c: {image: c:1, command: 'a `b c` $$(d; e) "f|g" 2>h'}
"#;

/// The files, the folder to start in, and the options.
type Case = (&'static [(&'static str, &'static str)], &'static str, &'static [&'static str]);

const A: &str = "services: {a: {image: 'a:${COMPOSE_PROJECT_NAME}${TAG:-}'}}";
const B: &str = "services: {b: {image: 'b:1'}, c: {image: 'c:1', profiles: [more]}}";
const NAMED: &str = "name: My.${WHO:-Shop}\nservices: {n: {image: 'n:$COMPOSE_PROJECT_NAME'}}";

const CASES: &[Case] = &[
    (&[("_My.App/compose.yml", A), ("_My.App/docker-compose.yml", B)], "_My.App", &[]),
    (&[("p/docker-compose.yaml", A), ("p/compose.override.yml", B), ("p/sub/x", "")], "p/sub", &[]),
    (&[("p/compose.yaml", A), ("p/compose.override.yaml", B)], "", &["-f", "p/compose.yaml"]),
    (&[("p/compose.yaml", A), ("p/.env", "TAG=1"), ("p/sub/.env", "TAG=2")], "p/sub", &[]),
    (&[("p/compose.yaml", A), ("p/.env", "COMPOSE_PROJECT_NAME=env"), ("p/s/x", "")], "p/s", &[]),
    (&[("p/a", A), ("p/b", B), ("p/.env", "COMPOSE_FILE=a:b\nCOMPOSE_PROFILES=more")], "p", &[]),
    (&[("p/compose.yaml", A), ("p/compose.override.yml", NAMED), ("p/.env", "WHO=ann")], "p", &[]),
    (&[("p/compose.yaml", NAMED)], "p", &["-p", "given"]),
    (&[("p/compose.yaml", A), ("p/.env", "TAG=1")], "", &["--project-directory", "p"]),
    (&[("p/compose.yaml", A), ("p/.env", "TAG=1"), ("p/e", "TAG=2")], "p", &["--env-file", "e"]),
    (&[("p/compose.yaml", COMMANDS)], "p", &[]),
];

fn search(files: &Files, start: &str, options: &[&str]) -> Search {
    let mut search = Search { working_folder: files.path(start), ..Search::default() };
    match options {
        ["-f", file] => search.source.files.push(file.into()),
        ["-p", name] => search.name = Some((*name).into()),
        ["--project-directory", folder] => search.source.folder = Some(folder.into()),
        ["--env-file", file] => search.source.env_files.push(file.into()),
        _ => {}
    }
    search
}

#[test]
fn projects_are_found_and_read_as_by_compose() {
    let Some(compose) = Compose::find() else { return };
    for (files, start, options) in CASES {
        let files = Files::new(files);
        let mut command = compose.command();
        command.current_dir(files.path(start)).args(*options).args(["config", "--format", "json"]);
        let printed = String::from_utf8(command.output().unwrap().stdout).unwrap();
        let expected: Value = serde_json::from_str(&printed.replace("$$", "$")).unwrap();
        let services = expected["services"].as_object().unwrap().values();
        let services = services.map(|service| {
            json!([service["image"], service["command"].as_array().cloned().unwrap_or_default()])
        });

        let search = search(&files, start, options);
        assert_eq!(project_name(&search).unwrap(), expected["name"], "{start} {options:?}");
        let objects =
            load_project(&search).unwrap().translate(&Context::default()).unwrap().objects;
        let containers = objects.services.iter().map(|service| container(&service.spec));
        let found = containers.map(|container| json!([container.image, container.args]));
        assert_eq!(Vec::from_iter(found), Vec::from_iter(services), "{start} {options:?}");
    }
}

#[test]
fn a_name_needs_neither_files_nor_their_variables() {
    let files = Files::new(&[("p/compose.yaml", "services: {a: {image: '${I:?}'}}"), ("q/x", "")]);
    assert_eq!(project_name(&search(&files, "p", &[])).unwrap(), "p");
    assert_eq!(project_name(&search(&files, "q", &["-p", "shop"])).unwrap(), "shop");
    let error = project_name(&search(&files, "q", &["-p", "Shop"])).unwrap_err();
    assert!(error.cause.starts_with("invalid project name 'Shop'"), "{error}");
}
