//! Rules of style for which clippy has no lint.

use std::collections::BTreeSet;

use regex_lite::Regex;

use crate::workspace::{crates, root, sources};

/// The width of code in rustfmt.toml. rustfmt does not wrap comments.
const COLUMNS_MAX: usize = 100;

/// Files whose released functions return a `String` as their error.
const RELEASED_STRING_ERRORS: [&str; 1] = ["proto/src/roles.rs"];

#[test]
fn comments_are_no_wider_than_code() {
    let mut found = BTreeSet::new();
    for source in crates().into_iter().flat_map(|one| sources(&root().join(one.folder))) {
        let mut is_in_block = false;
        found.extend(source.find(|line| {
            let Some(comment) = line.trim_start().strip_prefix("//") else { return false };
            let text = comment.trim_start_matches(['/', '!', ' ']);
            is_in_block ^= text.starts_with("```");
            // Tables and blocks of code cannot be wrapped.
            !is_in_block && !text.starts_with('|') && line.chars().count() > COLUMNS_MAX
        }));
    }
    assert!(found.is_empty(), "wrap these comments at {COLUMNS_MAX} columns: {found:#?}");
}

#[test]
fn closure_arguments_are_named_for_what_they_are() {
    // A list of arguments has no space inside its bars, unlike the operators `|` and `||`.
    let vague = Regex::new(r"\|([^|\s][^|]*[ (&\[]|[(&\[]*)own([,:)\]][^|]*)?\|").unwrap();
    let sources = crates().into_iter().flat_map(|one| sources(&root().join(one.folder)));
    // The search for a word is much quicker than the expression.
    let is_vague = |line: &str| line.contains("own") && line.contains('|') && vague.is_match(line);
    let found: BTreeSet<String> = sources.flat_map(|source| source.find(is_vague)).collect();
    assert!(found.is_empty(), "rename the argument `own`: {found:#?}");
}

#[test]
fn errors_have_a_type() {
    let string_error =
        Regex::new(r"Result<.*, String>($|[^>,]|,$)|type (Err|Error) = String").unwrap();
    let sources = crates().into_iter().flat_map(|one| one.product_sources());
    let found: Vec<String> = sources
        .filter(|source| !RELEASED_STRING_ERRORS.contains(&source.path.as_str()))
        .flat_map(|source| {
            source.find(|line| line.contains("String") && string_error.is_match(line))
        })
        .collect();
    assert!(found.is_empty(), "use an error type, such as InvalidValue: {found:#?}");
}

/// The standard library's macros panic when their stream is a closed pipe.
#[test]
fn no_program_prints_with_a_macro_that_can_panic() {
    let to_either = Regex::new(r"\be?print(ln)?!\(").unwrap();
    let to_stdout = Regex::new(r"\bprint(ln)?!\(|std::eprint(ln)?!\(").unwrap();
    let mut found = Vec::new();
    for one in crates().into_iter().filter(|one| one.is_shipped()) {
        let mut sources = one.product_sources();
        // Only tests run the simulation of Raft.
        sources.retain(|source| !source.path.starts_with("raft/src/sim/"));
        let has_own_eprint = sources.iter().any(|source| {
            source.text.contains("\n#[macro_use]\nextern crate skep_ctl_base;")
                || source.path == "ctl/base/src/console.rs"
        });
        let panics = if has_own_eprint { &to_stdout } else { &to_either };
        let is_wrong = |line: &str| line.contains("print") && panics.is_match(line);
        found.extend(sources.iter().flat_map(|source| source.find(is_wrong)));
    }
    assert!(
        found.is_empty(),
        "use outln! or errln! of skep-host, or in skep the output and macros of skep-ctl-base: {found:#?}"
    );
}
