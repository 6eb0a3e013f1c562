//! Rules for the command line and its help, checked for every command.

use clap::{Arg, Command, CommandFactory as _};
use skep_testkit::reference;

use super::Arguments;

const GLOBAL: &str = "Global options";
/// More options without a heading than this are no overview.
const PLAIN_MAX: usize = 25;
/// Longer lines are wrapped, and cannot be copied.
const EXAMPLE_CHARS_MAX: usize = 100;
/// With more options than this a command groups them under headings.
const UNGROUPED_MAX: usize = 10;
/// With more options than this a command shows an example.
const WITHOUT_EXAMPLE_MAX: usize = 2;

/// Every command that people see, with its path: "skep service create".
fn commands() -> Vec<(String, Command)> {
    fn add(path: &str, command: &Command, all: &mut Vec<(String, Command)>) {
        all.push((path.to_owned(), command.clone()));
        let below =
            command.get_subcommands().filter(|c| !c.is_hide_set() && c.get_name() != "help");
        below.for_each(|below| add(&format!("{path} {}", below.get_name()), below, all));
    }
    let mut root = Arguments::command();
    root.build();
    let mut all = Vec::new();
    add("skep", &root, &mut all);
    assert!(all.len() > 50, "{}", all.len());
    all
}

/// Returns a command's own options, without positional arguments and global options.
fn options(command: &Command) -> Vec<&Arg> {
    let is_own = |arg: &&Arg| !arg.is_positional() && arg.get_help_heading() != Some(GLOBAL);
    command.get_arguments().filter(is_own).collect()
}

#[test]
fn the_command_line_is_sound() {
    Arguments::command().debug_assert();
}

#[test]
fn global_options_stand_apart() {
    for (path, command) in commands() {
        for name in ["socket", "timeout", "help"] {
            let global = command.get_arguments().find(|arg| arg.get_id() == name).unwrap();
            assert_eq!(global.get_help_heading(), Some(GLOBAL), "{path} --{name}");
        }
    }
}

#[test]
fn many_options_are_grouped() {
    for (path, command) in commands() {
        let options = options(&command);
        let mut headings: Vec<_> = options.iter().map(|arg| arg.get_help_heading()).collect();
        headings.dedup();
        assert!(options.len() <= UNGROUPED_MAX || headings.len() > 2, "{path}: {headings:?}");
        let plain = options.iter().filter(|arg| arg.get_help_heading().is_none()).count();
        assert!(plain <= PLAIN_MAX, "{path}: {plain} options without a heading");
    }
}

#[test]
fn examples_are_valid_command_lines() {
    for (path, command) in commands() {
        let examples = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        let needs_one = options(&command).len() > WITHOUT_EXAMPLE_MAX;
        assert!(!needs_one || examples.starts_with("Example"), "{path} has no example");
        for line in examples.lines().skip(1) {
            assert!(line.chars().count() <= EXAMPLE_CHARS_MAX, "{line}");
            // Without what belongs to the shell.
            let ours = line.split(" | ").map(str::trim).find(|part| part.starts_with("skep "));
            let line = ours.unwrap_or(line).split(" > ").next().unwrap();
            assert!(line.starts_with(&path), "{path}: {line}");
            let parsed = Arguments::command().try_get_matches_from(shlex::split(line).unwrap());
            assert!(parsed.is_ok(), "{line}: {}", parsed.unwrap_err());
        }
    }
}

#[test]
fn help_is_written_in_one_style() {
    /// Texts say what to do or what a value is, and do not ask.
    const QUESTIONS: [&str; 6] = ["How ", "What ", "Whether ", "Which ", "Who ", "Why "];
    for (path, command) in commands() {
        let about = command.get_about().unwrap_or_else(|| panic!("{path} has no help")).to_string();
        for article in ["The ", "A ", "An "] {
            assert!(!about.starts_with(article), "{path} begins with no verb: {about}");
        }
        let arguments = command.get_arguments().map(|arg| {
            let help = arg.get_help().unwrap_or_else(|| panic!("{path} {arg} has no help"));
            (format!("{path} {arg}"), help.to_string())
        });
        for (name, text) in arguments.chain([(path.clone(), about)]) {
            let first = text.chars().next().unwrap();
            assert!(first.is_uppercase(), "{name}: {text}");
            assert!(!text.ends_with('.'), "{name} ends with a full stop: {text}");
            assert!(!QUESTIONS.iter().any(|q| text.starts_with(q)), "{name}: {text}");
        }
    }
}

#[test]
fn the_reference_pages_are_current() {
    let mut root = Arguments::command();
    root.build();
    let (groups, others): (Vec<_>, Vec<_>) =
        reference::subcommands(&root).partition(|command| command.has_subcommands());
    let mut index = reference::section(&root, 1) + "## Groups of commands\n\n";
    for group in groups {
        let (name, about) = (group.get_name(), group.get_about().unwrap());
        reference::assert_current(
            &format!("skep/{name}.md"),
            &reference::with_subcommands(group, 1),
        );
        index += &format!("- [skep-{name}]({name}.md): {about}.\n");
    }
    index.push('\n');
    index.extend(others.into_iter().map(|command| reference::section(command, 2)));
    reference::assert_current("skep/README.md", &index);
}
