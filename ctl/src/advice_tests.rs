//! Each command that a message, a help text or a finding names is parsed with the real command
//! line. The commands are found in the sources of all shipped crates, so a new one is tested too.

use std::{fs, path::Path};

use clap::error::ErrorKind;
use regex_lite::Regex;

use crate::command_line;

/// These folders are not shipped, or have no messages.
const SKIPPED: [&str; 5] = ["dev", "examples", "generated", "target", "tests"];
/// Stands for the values that a message fills in.
const VALUE: &str = "1";

/// A command in the sources.
#[derive(Debug)]
struct Advice {
    words: Vec<String>,
    /// Whether the user is told to type it. Otherwise it may be only the name of a command.
    is_complete: bool,
}

/// Collects the path and the text of each source file, without its tests and with each string on
/// one line.
fn sources(folder: &Path, found: &mut Vec<(String, String)>) {
    for entry in fs::read_dir(folder).unwrap().map(Result::unwrap) {
        let (name, path) = (entry.file_name().into_string().unwrap(), entry.path());
        if name.starts_with('.') || name.ends_with("tests.rs") || SKIPPED.contains(&&*name) {
            continue;
        }
        if path.is_dir() {
            sources(&path, found);
        } else if name.ends_with(".rs") {
            let text = fs::read_to_string(&path).unwrap();
            let shipped = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
            let joined = shipped.split("\\\n").map(str::trim_start).collect();
            found.push((path.display().to_string(), joined));
        }
    }
}

struct Patterns {
    /// `run 'skep volume ls {name}'`, with the word before it.
    quoted: Regex,
    /// The arguments of an `Action`, such as `["volume", "ls", name]`.
    listed: Regex,
    placeholder: Regex,
}

impl Patterns {
    fn new() -> Patterns {
        let root = command_line::command();
        let names = Vec::from_iter(root.get_subcommands().map(clap::Command::get_name)).join("|");
        Patterns {
            quoted: Regex::new(r"(\w*)\W?\W?['`]skep ([a-z][^'`\n]*)['`]").unwrap(),
            listed: Regex::new(&format!(r#"\[\s*(?:"skep",\s*)?("(?:{names})",[^\]]*)\](\.?)"#))
                .unwrap(),
            placeholder: Regex::new(r"\{[\w.]*\}").unwrap(),
        }
    }

    fn find(&self, source: &str) -> Vec<Advice> {
        let mut found = Vec::new();
        for line in source.lines().filter(|line| line.contains("'skep ") || line.contains("`skep "))
        {
            // Help texts use single quotes. Other comments use backquotes.
            if line.trim_start().starts_with("//") && line.contains('`') {
                continue;
            }
            for quote in self.quoted.captures_iter(line) {
                let words = shlex::split(&self.placeholder.replace_all(&quote[2], VALUE)).unwrap();
                let is_complete = ["run", "see"].contains(&quote[1].to_lowercase().as_str());
                found.push(Advice { words, is_complete });
            }
        }
        if source.contains("Action::") {
            for list in self.listed.captures_iter(source) {
                let items = list[1].split(',').map(str::trim).filter(|item| !item.is_empty());
                let words = items.map(|item| match item.strip_prefix('"') {
                    Some(literal) => literal.trim_end_matches('"').to_owned(),
                    None => VALUE.to_owned(),
                });
                // A method behind the list may add words.
                found.push(Advice { words: words.collect(), is_complete: list[2].is_empty() });
            }
        }
        found
    }
}

/// Parses the advised command, and returns the error if the command line rejects it.
fn refusal(root: &mut clap::Command, advice: &Advice) -> Option<String> {
    let words = ["skep"].into_iter().chain(advice.words.iter().map(String::as_str));
    let error = root.try_get_matches_from_mut(words).err()?;
    let text = error.to_string();
    let is_accepted = match error.kind() {
        ErrorKind::DisplayHelp => true,
        // The real values are not known here.
        ErrorKind::ValueValidation => true,
        ErrorKind::InvalidValue | ErrorKind::InvalidSubcommand
            if text.contains(&format!("'{VALUE}'")) =>
        {
            true
        }
        ErrorKind::InvalidValue if text.contains("a value is required") => !advice.is_complete,
        ErrorKind::MissingRequiredArgument
        | ErrorKind::MissingSubcommand
        | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => !advice.is_complete,
        _ => advice.words == crate::help::ALL_ARGUMENTS,
    };
    if is_accepted { None } else { text.lines().next().map(str::to_owned) }
}

#[test]
fn each_command_that_the_programs_name_can_be_typed() {
    let (mut all, patterns, mut root) = (Vec::new(), Patterns::new(), command_line::command());
    sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join(".."), &mut all);
    let (mut count, mut refused) = (0, Vec::new());
    for (path, source) in all {
        for advice in patterns.find(&source) {
            count += 1;
            if let Some(why) = refusal(&mut root, &advice) {
                refused.push(format!("{path}: skep {}: {why}", advice.words.join(" ")));
            }
        }
    }
    assert!(refused.is_empty(), "{refused:#?}");
    assert!(count > 400, "only {count} commands were found");
}

#[test]
fn a_wrong_or_incomplete_command_is_found() {
    let (patterns, mut root) = (Patterns::new(), command_line::command());
    for (source, is_refused) in [
        ("run 'skep volume restore {name}'", false),
        ("run 'skep volume restore --force {name}'", true),
        ("run 'skep backup repository add'", true),
        ("'skep backup repository add' has stored it", false),
        (r#"Action::skep(risk, kind, ["backup", "accept"])"#, true),
        (r#"Action::run(risk, ["skep", "backup", "accept", &name])"#, false),
    ] {
        let [advice] = &patterns.find(source)[..] else { panic!("{source}") };
        assert_eq!(refusal(&mut root, advice).is_some(), is_refused, "{source}");
    }
}
