//! Variables in files and in containers.

use super::{Files, file, service};

#[test]
fn variables_come_from_the_environment_and_from_the_file_beside() {
    let compose = "services:\n  web:\n    image: nginx:${TAG}\n    hostname: ${NAME:-none}\n    user: $USER_ID\n";
    let files = Files::new(&[
        ("compose.yaml", compose),
        (".env", "TAG=1.26\nNAME=\"from file\"\n"),
        ("other.env", "TAG=1.25\nUSER_ID=7\n"),
    ]);
    let files = files.variable("TAG", "1.27");
    let container = files.container();
    assert_eq!(
        (&*container.image, &*container.hostname, &*container.user),
        ("nginx:1.27", "from file", "")
    );
    let mut files = files;
    files.source.env.clear();
    files.source.env_files = vec![files.path("other.env")];
    let container = files.container();
    assert_eq!(
        (&*container.image, &*container.hostname, &*container.user),
        ("nginx:1.25", "none", "7")
    );
}

#[test]
fn a_missing_variable_is_an_error_only_if_the_file_says_so() {
    assert_eq!(
        service("user: ${WHO:?set WHO}").error(),
        "compose.yaml:4: services.web.user: the variable WHO has no value: set WHO"
    );
    let project = service("user: ${WHO}").load().unwrap();
    let note = &project.notes()[0];
    assert_eq!((note.line, note.field.as_str()), (4, "services.web.user"));
}

#[test]
fn unset_variables_in_env_files_have_one_note_each() {
    let service = "{image: a, hostname: $P, env_file: [{path: a.env}]}";
    let files = Files::new(&[
        ("compose.yaml", format!("services:\n  a: {service}\n  b: {service}").as_str()),
        (".env", "# comment\nP=a$bc\n"),
        ("a.env", "Q=$de\n"),
    ]);
    assert_eq!(files.container().hostname, "a");
    let project = files.load().unwrap();
    let notes: Vec<_> = project.notes().iter().map(|note| files.short(&note.to_string())).collect();
    assert_eq!(
        notes,
        [
            ".env:2: P: the variable bc is not set, so it is replaced by an empty string; set it, or write ${bc:-}, or $$ for a dollar sign",
            "a.env:1: Q: the variable de is not set, so it is replaced by an empty string; set it, or write ${de:-}, or $$ for a dollar sign",
        ]
    );
}

#[test]
fn an_env_file_can_use_the_service_environment_and_earlier_files() {
    let compose = "services:\n  web: {image: a, environment: [A=1], env_file: [{path: b.env}, {path: c.env}]}";
    let files =
        Files::new(&[("compose.yaml", compose), ("b.env", "B=2\nNONE\n"), ("c.env", "C=$A$B")]);
    assert_eq!(files.container().env, ["A=1", "B=2", "C=12"]);
}

#[test]
fn variables_of_a_container_come_from_several_places() {
    let compose = "\
services:
  web:
    image: nginx
    env_file:
      - a.env
      - path: b.env
      - path: raw.env
        format: raw
      - path: missing.env
        required: false
    environment:
      - LAST=service
      - HERE
      - NOWHERE
";
    let files = Files::new(&[
        ("compose.yaml", compose),
        ("a.env", "QUOTED=\"a\"\nLAST=a\n"),
        ("b.env", "export PLAIN=\"b $HERE\"\nLAST=b\n"),
        ("raw.env", "RAW='c $HERE'\n"),
    ]);
    assert_eq!(
        files.variable("HERE", "x").container().env,
        ["HERE=x", "LAST=service", "NOWHERE", "PLAIN=b x", "QUOTED=\"a\"", "RAW='c $HERE'"]
    );
}

#[test]
fn errors_in_files_of_variables_name_both_lines() {
    let files = Files::new(&[
        ("compose.yaml", "services:\n  web:\n    image: a\n    env_file: a.env\n"),
        ("a.env", "A=1\nmy name=2\n"),
    ]);
    assert_eq!(
        files.error(),
        "compose.yaml:4: services.web.env_file: a.env:2: whitespace in the name 'my name': write NAME=VALUE"
    );
    let missing = service("env_file: none.env").error();
    assert!(missing.starts_with("compose.yaml:4: services.web.env_file: none.env: "), "{missing}");
}

#[test]
fn secrets_and_configs_have_their_content_from_several_places() {
    let compose = "\
services: {web: {image: a}}
secrets:
  file: {file: ./data/key}
  variable: {environment: KEY}
configs:
  text: {content: \"port $PORT\\n\"}
  outside: {external: true}
";
    let files = Files::new(&[("compose.yaml", compose), ("data/key", "from file\n")]);
    let files = files.variable("KEY", "from here").variable("PORT", "80");
    let objects = files.objects().unwrap();
    let secrets: Vec<&[u8]> = objects.secrets.iter().map(|secret| &*secret.data).collect();
    assert_eq!(secrets, [b"from file\n".as_slice(), b"from here"]);
    assert_eq!(&*objects.configs[0].data, b"port 80\n");
    assert_eq!(objects.external_configs, ["outside"]);
    assert_eq!(
        file("secrets:\n  a: {environment: NONE}").error(),
        "compose.yaml:2: secrets.a.environment: the variable NONE has no value"
    );
}
