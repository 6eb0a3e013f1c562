//! Encodings and spellings do not change the meaning of a file, or the error says what to change.

use super::{Files, file, service};

const TEXT: &str =
    "services:\n  web:\n    image: nginx:1.27\n    environment:\n      GRÜẞE: früh\n";

#[test]
fn the_way_in_which_a_file_is_saved_does_not_matter() {
    let expected = file(TEXT).services();
    let utf16 =
        |order: fn(u16) -> [u8; 2]| TEXT.encode_utf16().flat_map(order).collect::<Vec<u8>>();
    for (saved, bytes) in [
        ("with a byte-order mark", [b"\xEF\xBB\xBF", TEXT.as_bytes()].concat()),
        ("with CRLF", TEXT.replace('\n', "\r\n").into_bytes()),
        ("as UTF-16", [b"\xFF\xFE".to_vec(), utf16(u16::to_le_bytes)].concat()),
        ("as UTF-16, big end first", [b"\xFE\xFF".to_vec(), utf16(u16::to_be_bytes)].concat()),
        ("with a document marker", format!("---\n{TEXT}...\n").into_bytes()),
        ("with empty lines", TEXT.replace('\n', "\n\n").into_bytes()),
        ("with tabs after colons", TEXT.replace(": ", ":\t").into_bytes()),
        ("with quotes", TEXT.replace("nginx:1.27", "'nginx:1.27'").into_bytes()),
    ] {
        let files = Files::new(&[("compose.yaml", bytes)]);
        assert_eq!(files.services(), expected, "{saved}");
    }
}

#[test]
fn syntax_errors_name_the_line() {
    for (text, error) in [
        (
            "services:\n\tweb:\n\t\timage: a\n",
            "compose.yaml:2: indented with a tab: YAML allows only spaces",
        ),
        (
            "services:\n  web:\n    image: “nginx”\n",
            "compose.yaml:3: typographic quotes around “nginx”: write \"…\" with straight quotes",
        ),
        ("services:\n  web:\n\u{a0}   image: a\n", "compose.yaml:3: a non-breaking space"),
        (
            "services:\n  web: {image: a}\n  web: {image: b}\n",
            "compose.yaml:3: 'web' is already defined on line 2: remove one of them",
        ),
        ("- a\n", "compose.yaml:1: a list instead of a Compose file: begin with 'services:'"),
        ("", "compose.yaml: the file is empty"),
        ("# nothing\n", "compose.yaml: the file is empty"),
        (
            "services:\n  web:\n    image: !secret a\n",
            "compose.yaml:3: unknown tag '!secret': use !reset or !override",
        ),
        ("services:\n  web:\n   image: a\n  ports: [1\n", "compose.yaml:"),
    ] {
        let found = file(text).error();
        assert!(found.starts_with(error), "{found}\n{error}");
    }

    let latin1 = Files::new(&[("compose.yaml", b"services:\n  web:\n    image: M\xFCller\n")]);
    assert_eq!(
        latin1.error(),
        "compose.yaml: line 3 is neither UTF-8 nor UTF-16: save the text as UTF-8"
    );
}

#[test]
fn invalid_yaml_that_docker_accepts_is_accepted() {
    for fields in [
        "command: [\n  cat,\n  '-'\n]",
        "command: [\ncat, \"-\"\n]",
        "command: [cat, -]",
        "command: [\n\tcat,\n\t'-',\n\t]",
        "hostname: ä\ncommand: \"cat\n-\"# comment",
        "command: >-# comment\n  cat -",
        "<<: {\n  command: cat -\n}",
    ] {
        assert_eq!(service(fields).container().args, ["cat", "-"], "{fields}");
    }
}

#[test]
fn words_and_numbers_mean_what_the_field_expects() {
    let container = service(concat!(
        "tty: yes\n",
        "init: on\n",
        "read_only: \"true\"\n",
        "user: 1000\n",
        "hostname: 12e3\n",
        "command: [sleep, 10, 0755]\n",
        "environment: {A: yes, B: 1.10, C: \"1.10\", D: true}",
    ))
    .container();
    assert!(container.tty && container.read_only && container.init == Some(true));
    assert_eq!((container.user.as_str(), container.hostname.as_str()), ("1000", "12e3"));
    assert_eq!(container.args, ["sleep", "10", "0755"]);
    assert_eq!(container.env, ["A=yes", "B=1.1", "C=1.10", "D=true"]);
}
