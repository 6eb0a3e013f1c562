//! The groups of commands in `skep --help`.

use clap::Command;

const WIDTH: usize = 100;
const NAME_WIDTH: usize = 14;

/// Those that are used most come first.
const GROUPS: [(&str, &str); 5] = [
    (
        "In the folder of a Compose project",
        "up down ps logs restart stop start exec run cp port-forward env",
    ),
    (
        "Set up and look after the swarm",
        "swarm node proxy backup notify image doctor status stats dashboard",
    ),
    ("Access", "user login logout whoami context audit"),
    ("Objects of the swarm", "stack service task volume network secret config certificate"),
    ("For experts", "takeover raft events docker-context support-bundle info version completion"),
];

/// Lists the subcommands of `root` in their groups.
pub fn with_groups(root: Command) -> Command {
    let mut list = String::new();
    for (heading, names) in GROUPS {
        list.push_str(&format!("{heading}:\n"));
        list.extend(names.split(' ').filter_map(|name| root.find_subcommand(name)).map(entry));
        list.push('\n');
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

    use super::*;
    use crate::commands::Arguments;

    #[test]
    fn each_command_is_in_one_group() {
        let root = Arguments::command();
        let visible = root.get_subcommands().filter(|command| !command.is_hide_set());
        let mut all = Vec::from_iter(visible.map(Command::get_name));
        let mut listed = Vec::from_iter(GROUPS.iter().flat_map(|(_, names)| names.split(' ')));
        all.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, all);
    }
}
