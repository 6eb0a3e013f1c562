//! Rules for the code that uses Skep's own records.

use std::collections::BTreeSet;

use regex_lite::Regex;

use crate::workspace::{Crate, Source, crates};

/// The arguments of a call that begin with tables, with up to two more levels of parentheses.
const ARGUMENTS: &str = r"\(\s*&?[\w.()]*(?:tables|tx|view)(?:[^()]|\((?:[^()]|\([^()]*\))*\))*\)";

/// The shipped files of the crates that can read records.
fn sources() -> Vec<Source> {
    let can_read = |user: &Crate| {
        let mut names = user.dependencies.iter().chain([&user.name]);
        user.is_shipped() && names.any(|name| name == "skep-records" || name == "skep-placement")
    };
    crates().into_iter().filter(can_read).flat_map(|user| user.product_sources()).collect()
}

/// `PATH:LINE` of each match outside of the files that begin with `allowed`. The search is slow, so
/// it looks only at the statements that have one of the `words`.
fn matches_outside(allowed: &str, words: &[&str], pattern: &Regex) -> Vec<String> {
    let mut found = Vec::new();
    for Source { path, text } in sources().iter().filter(|source| !source.path.starts_with(allowed))
    {
        let mut start = 0;
        for statement in text.split_inclusive(';') {
            if words.iter().any(|word| statement.contains(word))
                && let Some(at) = pattern.find(statement)
            {
                found.push(format!("{path}:{}", text[..start + at.end()].lines().count()));
            }
            start += statement.len();
        }
    }
    found
}

/// Matches a call of one of these functions whose error is dropped like an absent record.
fn dropped_error(readers: &str) -> Regex {
    let call = format!(r"(?:{readers})(?:::<\w+>)?{ARGUMENTS}");
    let drops =
        r"(?:ok|flatten|unwrap_or_default|is_ok_and)\(|\w+\(Result::ok|into_iter\(\)\s*\.flatten";
    Regex::new(&format!(r"[^.\w]{call}\s*\.(?:{drops})|let Ok\(Some\(.*=\s+(?:\w+::)*{call}"))
        .unwrap()
}

#[test]
fn an_unreadable_record_is_not_silently_taken_for_an_absent_one() {
    let sources = sources();
    let reader = Regex::new(r"fn (\w+)[^{;]*-> ([^{;]*ReadError>)").unwrap();
    let with_readers = sources.iter().filter(|source| source.text.contains("ReadError>"));
    let found = with_readers.flat_map(|source| reader.captures_iter(&source.text));
    let reads = found.filter(|function| !function[2].starts_with("Result<Write"));
    let names = BTreeSet::from_iter(reads.map(|function| function[1].to_owned()));
    assert!(names.contains("get") && names.contains("list"), "{names:?}");

    let pattern = dropped_error(&Vec::from_iter(names).join("|"));
    let words = [".ok(", "::ok", ".flatten", ".unwrap_or_default", ".is_ok_and", "let Ok(Some("];
    let found = matches_outside("model/records/src/read.rs", &words, &pattern);
    assert!(
        found.is_empty(),
        "return or handle the ReadError. Only if skipping the record is the safe side, use \
         get_readable, list_readable or unreadable_as_absent: {found:#?}"
    );
}

#[test]
fn the_usual_ways_to_drop_an_error_are_found() {
    let pattern = dropped_error("get|list");
    for (code, is_dropped) in [
        (" get(tables, &key(Kind::Check, 0)).ok().flatten()", true),
        (" list::<Pin>(&self.store.view(), &[])\n    .flatten()", true),
        (" list(tx, &[]).filter_map(Result::ok)", true),
        (" pins::get(&view, name).is_ok_and(|pin| pin.is_some())", true),
        ("if let Ok(Some(pin)) = pins::get(tx, name) {", true),
        (" get(tables, &key)?.unwrap_or_default()", false),
        ("let Ok(pin) = pins::get(tx, name) else { return true };", false),
    ] {
        assert_eq!(pattern.is_match(code), is_dropped, "{code}");
    }
}

#[test]
fn only_placement_reads_and_writes_slots_pins_and_copies() {
    let names = ["StickySlot", "VolumePin", "VolumeCopy"];
    let kinds = format!("(?:{})", names.join("|"));
    let calls = r"\b(?:get|list|keys|stored|delete|remove|save|put|repair)(?:_readable|_damaged)?";
    let access = format!(r"{calls}(?:::<{kinds}>|\(\s*tx,\s*&{kinds}\b)|<{kinds}> =\s+{calls}\(");
    let found = matches_outside("model/placement/", &names, &Regex::new(&access).unwrap());
    assert!(found.is_empty(), "use the functions of skep-placement: {found:#?}");
}

#[test]
fn only_one_file_has_the_text_of_a_wait_for_data() {
    let text = Regex::new(
        r#""(?:waiting for its (?:volume|host path|data group)|the node that has its data is)"#,
    )
    .unwrap();
    let found = matches_outside("model/placement/src/wait.rs", &[" its "], &text);
    assert!(found.is_empty(), "use DataWait or WaitKind: {found:#?}");
}
