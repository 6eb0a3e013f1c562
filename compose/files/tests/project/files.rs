//! Several files: merged, included and extended.

use std::{collections::BTreeMap, fs, path::Path};

use skep_compose::{Source, load};

use super::{Files, container, file};

#[test]
fn later_files_change_earlier_ones() {
    let files = Files::new(&[
        (
            "compose.yaml",
            "services:\n  web:\n    image: a\n    ports: [\"80:80\"]\n    volumes: [\"./x:/data\"]\n    environment: {A: 1, B: 2}\n",
        ),
        (
            "deploy/production.yaml",
            "services:\n  web:\n    image: b\n    ports: !override [\"81:80\"]\n    volumes: [\"./y:/data:ro\"]\n    environment: [B=3]\n  db:\n    image: c\n",
        ),
    ]);
    let files = files.and("deploy/production.yaml");
    let services = files.services();
    let web = container(&services["web"]);
    assert_eq!(
        (web.image.as_str(), web.env.as_slice()),
        ("b:latest", ["A=1".to_owned(), "B=3".into()].as_slice())
    );
    assert_eq!(services["web"].endpoint.as_ref().unwrap().ports[0].published_port, 81);
    // Paths start at the folder of the first file.
    assert_eq!(
        (files.short(&web.mounts[0].source), web.mounts[0].readonly, web.mounts.len()),
        ("y".into(), true, 1)
    );
    assert!(services.contains_key("db"));
}

#[test]
fn a_service_extends_others() {
    let files = Files::new(&[
        (
            "compose.yaml",
            "services:\n  web:\n    extends: {file: common/base.yaml, service: app}\n    command: serve\n  job:\n    extends: web\n    command: work\n    environment: {C: 3}\n",
        ),
        (
            "common/base.yaml",
            "services:\n  app:\n    extends: {service: root}\n    environment: {A: 1}\n    volumes: [\"./data:/data\"]\n  root:\n    image: base\n    user: root\n    environment: {A: 0, B: 2}\n",
        ),
    ]);
    let services = files.services();
    let job = container(&services["job"]);
    assert_eq!(
        (job.image.as_str(), job.user.as_str(), job.args.as_slice()),
        ("base:latest", "root", ["work".to_owned()].as_slice())
    );
    assert_eq!(job.env, ["A=1", "B=2", "C=3"]);
    assert_eq!(files.short(&job.mounts[0].source), "common/data");
}

#[test]
fn other_applications_are_included() {
    let files = Files::new(&[
        (
            "compose.yaml",
            "include:\n  - db/compose.yaml\n  - path: [mail/a.yaml, mail/b.yaml]\n    env_file: mail.env\nservices:\n  web:\n    image: web\n    depends_on: [db]\n",
        ),
        (
            "db/compose.yaml",
            "services:\n  db:\n    image: postgres:${VERSION}\n    environment: [VERSION]\n    volumes: [\"data:/data\", \"./init:/init\"]\nvolumes: {data: }\n",
        ),
        ("db/.env", "VERSION=16\n"),
        ("mail/a.yaml", "services:\n  mail: {image: a}\n"),
        ("mail/b.yaml", "services:\n  mail: {image: \"b:$VERSION\"}\n"),
        ("mail.env", "VERSION=2\n"),
    ]);
    let services = files.services();
    let (db, mail) = (container(&services["db"]), container(&services["mail"]));
    assert_eq!((db.image.as_str(), mail.image.as_str()), ("postgres:16", "b:2"));
    assert_eq!(db.env, ["VERSION=16"]);
    assert_eq!(
        (db.mounts[0].source.as_str(), files.short(&db.mounts[1].source)),
        ("shop_data", "db/init".into())
    );
}

#[test]
fn cycles_are_refused() {
    let include = Files::new(&[
        ("compose.yaml", "include: [a.yaml]\nservices: {}\n"),
        ("a.yaml", "include: [b.yaml]\n"),
        ("b.yaml", "include: [a.yaml]\n"),
    ]);
    assert_eq!(include.error(), "b.yaml:1: include: files include each other in a cycle");
    assert_eq!(
        file("services:\n  a: {extends: b}\n  b: {extends: a}\n").error(),
        "compose.yaml:2: services.a.extends: services extend each other in a cycle"
    );
}

#[test]
fn errors_name_missing_files_and_services() {
    for (text, error) in [
        (
            "services:\n  a: {extends: {service: b, file: none.yaml}}",
            "compose.yaml:2: services.a.extends.file: none.yaml: ",
        ),
        (
            "services:\n  a: {extends: b}",
            "compose.yaml:2: services.a.extends: there is no service 'b' in this file",
        ),
        ("include: [none.yaml]", "compose.yaml:1: include: none.yaml: "),
        (
            "include: [\"https://example.com/a.yaml\"]",
            "compose.yaml:1: include: 'https://example.com/a.yaml' is not a local file",
        ),
    ] {
        let found = file(text).error();
        assert!(found.starts_with(error), "{found}\n{error}");
    }
}

#[test]
fn profiles_decide_which_services_there_are() {
    let text = "services:\n  web: {image: a}\n  debug: {image: b, profiles: [dev, test]}\n  seed: {image: c, profiles: [dev], depends_on: [debug]}\n";
    let names = |files: Files| files.services().into_keys().collect::<Vec<_>>().join(" ");
    assert_eq!(names(file(text)), "web");
    assert_eq!(names(file(text).profile("test")), "debug web");
    assert_eq!(names(file(text).profile("*")), "debug seed web");
    assert_eq!(names(file(text).variable("COMPOSE_PROFILES", "test,dev")), "debug seed web");
    let text = text.replace("image: a", "image: a, depends_on: [debug]");
    assert_eq!(
        file(&text).error(),
        "compose.yaml:2: services.web.depends_on: the profile of 'debug' is not active: activate it, or write 'required: false'"
    );
}

#[test]
fn merged_files_are_written_so_that_they_mean_the_same() {
    let variables = [("HOME", "/home/me"), ("DB_PASSWORD", "a: \"b\" # $c")];
    let env: BTreeMap<_, _> = variables.map(|(name, value)| (name.into(), value.into())).into();
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/files");
    for file in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if file.extension().is_none_or(|extension| extension != "yaml") {
            continue;
        }
        let source = Source { files: vec![file.clone()], env: env.clone(), ..Source::default() };
        let project = load(&source).unwrap();
        let mut written = Files::new(&[("compose.yaml", project.to_yaml())]);
        written.source.env = env.clone();
        let expected = project.objects("shop").unwrap();
        assert!(written.objects().unwrap() == expected, "{}", project.to_yaml());
    }
}

#[test]
fn the_merged_file_is_the_same_project() {
    let files = Files::new(&[
        (
            "a/compose.yaml",
            "x-common: &common {user: \"7\"}\nservices:\n  web:\n    <<: *common\n    image: nginx\n    command: echo $$HOME\n    env_file: web.env\n    volumes: [\"./data:/data\"]\n    depends_on: [db]\n  db: {image: db}\nsecrets:\n  key: {file: key}\n",
        ),
        ("a/web.env", "A=1\n"),
        ("a/key", "secret"),
    ]);
    let merged = files.load().unwrap().to_yaml();
    let again = Files::new(&[("compose.yaml", merged)]);
    assert_eq!(again.services(), files.services());
    assert_eq!(again.objects().unwrap().secrets, files.objects().unwrap().secrets);
}
