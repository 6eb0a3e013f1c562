//! The owners and modes of secrets that come from files.

use super::{assert_lines, binds::set_mode};
use crate::Files;

fn with_key(reference: &str, mode: u32) -> Files {
    let compose = format!(
        "services: {{web: {{image: a, secrets: [{reference}]}}}}\nsecrets: {{key: {{file: key}}}}"
    );
    let files = Files::new(&[("compose.yaml", compose.as_str()), ("key", "a")]);
    set_mode(&files, "key", mode);
    files
}

#[test]
fn a_secret_gets_the_mode_of_its_file_unless_the_service_names_an_owner_or_a_mode() {
    for (reference, expected) in [
        ("key", "key secret 600"),
        ("{source: key, mode: 0o440}", "key secret 440"),
        ("{source: key, uid: '70'}", "key secret 444"),
        ("{source: key, gid: '70'}", "key secret 444"),
    ] {
        assert_eq!(with_key(reference, 0o600).up().mounts("web"), [expected], "{reference}");
    }
}

#[test]
fn nothing_is_said_about_a_file_that_everybody_can_read() {
    let files = with_key("key", 0o644);
    let first = files.up();
    assert!(!first.changes.concat().contains("of its file"), "{:?}", first.changes);
    assert_lines(&files.up_with(&first.deployed()).notes, &[]);
}
