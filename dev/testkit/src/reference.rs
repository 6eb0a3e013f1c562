//! Generates pages of `docs/reference`, and checks that the stored ones are current.

use std::{fs, path::Path};

use clap::{Arg, Command};

const REWRITE_VARIABLE: &str = "SKEP_REWRITE_DOCS";

/// Panics unless the page `docs/reference/NAME` has this text.
pub fn assert_current(name: &str, text: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference").join(name);
    let rewrite = format!("{REWRITE_VARIABLE}=1 cargo test --workspace reference_");
    let page = format!("<!-- Generated. To rewrite it: {rewrite} -->\n\n{}\n", text.trim_end());
    if std::env::var_os(REWRITE_VARIABLE).is_some() {
        fs::write(&path, &page).expect("the page is writable");
    }
    assert!(
        fs::read_to_string(path).is_ok_and(|stored| stored == page),
        "docs/reference/{name} is outdated; run {rewrite}"
    );
}

/// The commands below this one that its help lists.
pub fn subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    command
        .get_subcommands()
        .filter(|subcommand| !subcommand.is_hide_set() && subcommand.get_name() != "help")
}

/// The help of a built command and of all below it. The packages make man pages of this form.
pub fn with_subcommands(command: &Command, level: usize) -> String {
    section(command, level)
        + &String::from_iter(subcommands(command).map(|subcommand| with_subcommands(subcommand, 2)))
}

/// The help of a built command, under a heading of this level.
pub fn section(command: &Command, level: usize) -> String {
    let name = command.get_bin_name().unwrap_or(command.get_name());
    let about = command.get_long_about().or(command.get_about()).cloned().unwrap_or_default();
    let mut text = format!(
        "{} {name}\n\n{}\n\n```text\n{}\n",
        "#".repeat(level),
        escaped(&about.to_string()),
        command.clone().render_usage()
    );
    text.extend(command.get_after_help().map(|examples| format!("\n{examples}\n")));
    text += "```\n\n";
    let is_inherited = |argument: &Arg| argument.is_global_set() && name.contains(' ');
    let mut arguments = Vec::from_iter(command.get_arguments());
    arguments.retain(|argument| {
        !argument.is_hide_set() && !is_inherited(argument) && argument.get_id() != "help"
    });
    arguments.sort_by_key(|argument| (argument.get_help_heading(), argument.get_long()));
    for group in arguments.chunk_by(|one, next| one.get_help_heading() == next.get_help_heading()) {
        text.extend(group[0].get_help_heading().map(|heading| format!("### {heading}\n\n")));
        text.extend(group.iter().map(|argument| item(argument)));
        text.push('\n');
    }
    text
}

fn item(argument: &Arg) -> String {
    let help = argument.get_long_help().or(argument.get_help()).cloned().unwrap_or_default();
    let mut sentences = vec![escaped(help.to_string().replace("\n\n", " ").trim_end_matches('.'))];
    if argument.get_action().takes_values() {
        let mut values = argument.get_possible_values();
        values.retain(|value| !value.is_hide_set());
        let values = Vec::from_iter(values.iter().map(|value| value.get_name()));
        sentences.extend((!values.is_empty()).then(|| format!("Values: {}", values.join(", "))));
        let defaults = Vec::from_iter(
            argument.get_default_values().iter().map(|value| value.to_string_lossy()),
        );
        sentences.extend(
            (!defaults.concat().is_empty()).then(|| format!("Default: `{}`", defaults.join(","))),
        );
    }
    sentences.extend(argument.get_env().map(|name| format!("Variable: `{}`", name.display())));
    let short = argument.get_short().map(|letter| format!("-{letter}, ")).unwrap_or_default();
    format!("- `{short}{argument}`: {}.\n", sentences.join(". "))
}

fn escaped(text: &str) -> String {
    text.replace('*', r"\*").replace('<', r"\<")
}
