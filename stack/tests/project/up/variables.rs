//! Where the values of variables come from, and what happens when they are gone.

use std::fs;

use super::assert_lines;
use crate::{Files, container};

fn files() -> Files {
    let compose = "services: {web: {image: a, environment: ['A=${A:-0}', 'B=${B:-0}', 'C=${C:-0}', 'D=${D:-0}']}}";
    Files::new(&[("compose.yaml", compose), (".env", "A=file\nB=file")])
}

#[test]
fn the_order_is_shell_then_file_then_stored_then_default() {
    let mut files = files().variable("A", "shell");
    files.source.stored = ["A", "B", "C"].map(|name| (name.to_owned(), "stored".to_owned())).into();
    assert_eq!(container(files.up().spec("web")).env, ["A=shell", "B=file", "C=stored", "D=0"]);
}

#[test]
fn a_missing_file_is_refused_and_any_other_lost_value_is_named() {
    let mut files = files();
    let deployed = files.up().deployed();
    fs::write(files.path(".env"), "A=file").unwrap();
    assert_lines(&files.up_with(&deployed).warnings, &["had a value, and now have none: B"]);
    fs::remove_file(files.path(".env")).unwrap();
    assert_lines(
        &files.refusals(&deployed),
        &[".env is missing, which gave the last deployment these variables: A, B"],
    );
    files.source.stored = ["A", "B"].map(|name| (name.to_owned(), "stored".to_owned())).into();
    assert_lines(&files.up_with(&deployed).warnings, &[]);
}
