//! The groups of commands in `skep --help`.

use clap::Command;

const WIDTH: usize = 100;
const NAME_WIDTH: usize = 14;

/// A heading, the commands of the tutorial and of daily work, and the others.
const GROUPS: [(&str, &str, &str); 5] = [
    (
        "In the folder of a Compose project",
        "up down ps logs restart stop start exec env",
        "run cp port-forward",
    ),
    (
        "Set up and look after the swarm",
        "swarm node proxy backup notify doctor dashboard",
        "image status stats",
    ),
    ("Objects of the swarm", "stack service volume", "task network secret config certificate"),
    ("Access", "user", "login logout whoami context audit"),
    (
        "For experts",
        "",
        "takeover raft events docker-context support-bundle info version completion",
    ),
];

/// The arguments that ask for [`Listed::All`].
pub const ALL_ARGUMENTS: [&str; 2] = ["help", "--all"];

/// The commands that the help lists.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Listed {
    Usual,
    All,
}

/// Lists the subcommands of `root` in their groups.
pub fn with_groups(root: Command, listed: Listed) -> Command {
    let mut list = String::new();
    for (heading, usual, others) in GROUPS {
        let mut names = Vec::from_iter(usual.split_whitespace());
        if listed == Listed::All {
            names.extend(others.split(' '));
        }
        if names.is_empty() {
            continue;
        }
        list.push_str(&format!("{heading}:\n"));
        list.extend(names.iter().filter_map(|name| root.find_subcommand(name)).map(entry));
        list.push('\n');
    }
    if listed == Listed::Usual {
        list.push_str("'skep help --all' lists all commands.\n\n");
    }
    let head = "{about-with-newline}\n{usage-heading} {usage}";
    root.help_template(format!("{head}\n\n{list}Global options:\n{{options}}"))
}

fn entry(command: &Command) -> String {
    let mut lines = vec![format!("  {:NAME_WIDTH$} ", command.get_name())];
    for word in command.get_about().map(ToString::to_string).unwrap_or_default().split(' ') {
        match lines.last_mut().filter(|line| line.len() + word.len() < WIDTH) {
            Some(line) => line.extend([" ", word]),
            None => lines.push(format!("  {:NAME_WIDTH$}  {word}", "")),
        }
    }
    lines.join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use crate::{command_line::parse, commands::Arguments};

    /// Returns the commands that the help lists for these arguments, sorted.
    fn listed(arguments: &str) -> Vec<String> {
        let help = parse(arguments.split(' ').map(Into::into)).unwrap_err().to_string();
        let (commands, _) = help.split_once("Global options").unwrap();
        let names = commands.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
        let mut names = Vec::from_iter(names.filter(|name| !name.is_empty()).map(str::to_owned));
        names.sort_unstable();
        names
    }

    #[test]
    fn the_whole_list_has_each_command_once() {
        let root = Arguments::command();
        let visible = root.get_subcommands().filter(|command| !command.is_hide_set());
        let mut all = Vec::from_iter(visible.map(clap::Command::get_name));
        all.sort_unstable();
        assert_eq!(listed("skep help --all"), all);
    }

    #[test]
    fn the_first_screen_has_twenty_commands() {
        assert_eq!(listed("skep --help").len(), 20);
    }
}
