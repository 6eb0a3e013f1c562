//! A project of uploaded files reads nothing of this machine.

use skep_compose::{Error, Objects, Source, load_uploaded, load_uploaded_project};

fn objects(compose: &str, others: &[(&str, &str)]) -> Result<Objects, Error> {
    let files = [&[("compose.yaml", compose)], others].concat();
    let files = files.iter().map(|(name, text)| (name.to_string(), text.to_string().into()));
    let source = Source { files: vec!["compose.yaml".into()], ..Source::default() };
    load_uploaded(&source, files.collect())?.objects("shop")
}

#[test]
fn every_field_that_names_a_file_reads_only_uploads() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("local");
    let other = "services: {b: {image: b}}";
    for (compose, content) in [
        ("secrets: {s: {file: PATH}}", "x"),
        ("configs: {c: {file: PATH}}", "x"),
        ("include: [PATH]", other),
        ("include: [{path: other.yaml, env_file: PATH}]", "A=1"),
        ("services: {a: {extends: {file: PATH, service: b}}}", other),
        ("services: {a: {image: a, env_file: PATH}}", "A=1"),
        ("services: {a: {image: a, env_file: [{path: PATH}]}}", "A=1"),
        ("services: {a: {image: a, label_file: PATH}}", "A=1"),
        ("services: {a: {image: a, security_opt: [seccomp=PATH]}}", "{}"),
    ] {
        std::fs::write(&path, content).unwrap();
        let mut compose = compose.replace("PATH", path.to_str().unwrap());
        if !compose.starts_with("services") {
            compose.push_str("\nservices: {a: {image: a}}");
        }
        let error = objects(&compose, &[("other.yaml", other)]).err().unwrap().to_string();
        assert!(error.contains("upload this file too"), "{error}");
        objects(&compose, &[("other.yaml", other), ("local", content)]).unwrap();
    }
}

#[test]
fn what_depends_on_a_folder_is_refused() {
    for (fields, expected) in [
        ("volumes: ['./data:/data']", "'./data' is relative"),
        ("volumes: ['~/data:/data']", "is relative"),
        ("volumes: [{type: bind, source: data, target: /data}]", "is relative"),
        ("env_file: [a/x.env, b/x.env]", "two files have this name"),
    ] {
        let compose = format!("services: {{a: {{image: a, {fields}}}}}");
        let error = objects(&compose, &[("x.env", "")]).err().unwrap().to_string();
        assert!(error.contains(expected), "{error}");
    }
    objects("services: {a: {image: '${I?}', env_file: ./.env}}", &[(".env", "I=a")]).unwrap();
}

#[test]
fn a_project_needs_its_name_and_that_of_its_compose_file() {
    for (name, files) in [("", vec!["compose.yaml".into()]), ("shop", Vec::new())] {
        let uploads = [("compose.yaml".to_owned(), "services: {a: {image: a}}".into())].into();
        let loaded = load_uploaded_project(&Source { files, ..Source::default() }, name, uploads);
        let error = loaded.err().unwrap().to_string();
        assert!(error.contains("name the project and its Compose file"), "{error}");
    }
}
