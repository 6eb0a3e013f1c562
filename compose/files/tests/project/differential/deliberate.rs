//! The complete list of known differences from Compose. The generators avoid these spellings.

use super::{case::Case, compose::Compose, view};

/// The reason for a difference, and fields of a service that show it. `.env` has `A="a"`.
const DIFFERENCES: &[(&str, &[&str])] = &[
    (
        "`docker stack deploy` reads it this way, and changing the tool must not change a running service",
        &["env_file: .env", "command: a && b", "command: 'a #b'", r"command: a\nb"],
    ),
    (
        "Compose silently makes something of it that the author cannot have meant, so Skep rejects it",
        &["hostname: !secret a", "hostname: “a”", "labels: {\"a\u{a0}\": b}"],
    ),
    (
        "Compose miscounts `{{` and `{}` in a default, and ignores a size that is a float",
        &["hostname: ${A:-{{.Node.ID}}}", "hostname: ${NONE:-{}} ${A}", "mem_limit: 1e9"],
    ),
    (
        "Compose rejects the type or the unit, but the meaning is clear",
        &[
            "hostname: 1",
            "labels:",
            "command: [sleep, 1]",
            "labels: {1: a}",
            "labels: {a: .inf}",
            "tty: 1",
            "cpus: 1/2",
            "stop_grace_period: 1 min",
            "secrets: [{source: key, mode: '0o440'}]",
            "labels: {<<: {a: b}, <<: {c: d}}",
        ],
    ),
    (
        "Compose's parser rejects it, but it is valid YAML or JSON, or differs from that only in tabs",
        &[
            "command:\n-\ta",
            "tty: true\n\t\n\t# comment",
            "command: [a ? b]",
            "labels: {a: :b}",
            "hostname: &a:b c",
            "labels:\n  \ta: b",
            "hostname: |\n  \ta",
            r#"hostname: "\ud83d\ude00""#,
        ],
    ),
    (
        "In an `env_file`, Compose makes `=a` or an unterminated last line `a` a variable without a name, which engines reject",
        &[],
    ),
    (
        "A secret or config in an included file reads `environment` from the main project, so that printing the merged file reveals no payload",
        &[],
    ),
    ("`label_file` may also use the project's variables, like every other env file", &[]),
    ("A swarm has no such value", &["mem_limit: -1", "secrets: [{source: key, mode: 0o10000}]"]),
    (
        "One letter before `:/` is a volume; write a Windows drive with a backslash",
        &["volumes: ['C:/a:/b']"],
    ),
    ("The files are read before the stack has a name", &["hostname: ${COMPOSE_PROJECT_NAME}"]),
];

#[test]
fn listed_differences_exist() {
    let Some(compose) = Compose::find() else { return };
    let folder = tempfile::tempdir().unwrap();
    let examples = DIFFERENCES
        .iter()
        .flat_map(|(reason, examples)| examples.iter().map(move |fields| (reason, fields)));
    let mut same = Vec::new();
    for (number, (reason, fields)) in examples.enumerate() {
        let case =
            Case { env: "A=\"a\"\n".into(), ..Case::service(fields) }.save(folder.path(), number);
        if view::of_skep(&case).ok() == compose.read(&[&case]).remove(0).ok() {
            same.push((fields, reason));
        }
    }
    assert!(same.is_empty(), "these are no longer differences: {same:#?}");
}
