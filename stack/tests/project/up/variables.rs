//! Where the values of variables come from, and what happens when they are gone.

use std::fs;

use skep_stack::Context;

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

/// A project that gets this variable from the `shell`, from `.env` (`file`) or from the swarm, with
/// the value after each word.
fn with_sources(used: &str, sources: &str) -> Files {
    let name = used.split(':').next().unwrap();
    let compose = format!("services: {{web: {{image: a, environment: ['X=${{{used}}}']}}}}");
    let mut files = Files::new(&[("compose.yaml", &compose)]);
    for (source, value) in sources.split(' ').filter_map(|source| source.split_once('=')) {
        match source {
            "shell" => files = files.variable(name, value),
            "file" => fs::write(files.path(".env"), format!("{name}={value}")).unwrap(),
            _ => files.source.stored = [(name.to_owned(), value.to_owned())].into(),
        }
    }
    files
}

#[test]
fn a_value_is_taken_away_or_replaced_by_another_checkout_only_with_an_option() {
    for (used, before, now, checkout, is_refused) in [
        ("HOST", "shell=a", "", 1, true),
        ("HOST", "shell=a", "shell=", 2, true),
        ("HOST", "file=a", "file=", 2, true),
        ("HOST", "file=a", "file=", 1, false),
        ("HOST", "stored=a", "", 2, false),
        ("HOST", "stored=a", "stored=a file=", 1, true),
        ("VERSION:-1", "shell=2", "", 2, false),
        ("DB_PASSWORD:-test", "shell=a", "", 2, true),
        ("HOST", "stored=a", "stored=a file=b", 1, true),
        ("HOST", "stored=a", "stored=b file=b", 2, false),
        ("HOST", "stored=a", "stored=a shell=b", 2, false),
        ("HOST", "stored=a file=b", "stored=a file=c", 1, false),
        ("HOST", "stored=a file=b", "stored=a file=c", 2, true),
        ("VERSION", "file=1", "file=2", 2, false),
        ("DB_PASSWORD", "file=a", "file=b", 1, false),
        ("DB_PASSWORD", "file=a", "file=b", 2, true),
        ("DB_PASSWORD", "shell=a", "file=b", 1, true),
    ] {
        let (first, next) = (with_sources(used, before), with_sources(used, now));
        let deployed = first
            .up_with(&Context { checkout: first.checkout(1, None), ..Context::default() })
            .deployed();
        let context = Context { checkout: next.checkout(checkout, None), ..deployed };
        assert_eq!(
            next.translate(&context).is_err(),
            is_refused,
            "{used}: {before}, then {now} in {checkout}"
        );
        if is_refused {
            let name = used.split(':').next().unwrap();
            assert_lines(&next.refusals(&context), &[&format!("add --replace {name}")]);
            next.up_with(&Context { replaced: vec![name.into()], ..context });
        }
    }
}

#[test]
fn the_env_file_of_another_checkout_gives_a_service_no_other_password() {
    let with = |text| {
        Files::new(&[
            ("compose.yaml", "services: {web: {image: a, env_file: app.env}}"),
            ("app.env", text),
        ])
    };
    let server = with("DB_PASSWORD=production\nLEVEL=1");
    let deployed = server
        .up_with(&Context { checkout: server.checkout(1, None), ..Context::default() })
        .deployed();
    let laptop = with("DB_PASSWORD=test\nLEVEL=2");
    let in_checkout =
        |id, tracked| Context { checkout: laptop.checkout(id, tracked), ..deployed.clone() };
    assert_lines(&laptop.refusals(&in_checkout(2, None)), &["checkout: DB_PASSWORD. Supply"]);
    laptop.up_with(&in_checkout(1, None));
    laptop.up_with(&in_checkout(2, Some(&["app.env"])));
    laptop.up_with(&Context { replaced: vec!["DB_PASSWORD".into()], ..in_checkout(2, None) });
}

#[test]
fn a_variable_that_the_file_has_stopped_using_is_not_missed_later() {
    let first = with_sources("HOST", "shell=a").up();
    let without = with_sources("PORT", "shell=1").up_with(&first.deployed());
    assert_lines(&with_sources("HOST:-b", "").up_with(&without.deployed()).warnings, &[]);
}
