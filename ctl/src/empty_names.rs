//! Refuses an empty name on the command line, which usually comes from a variable that is not set.
//! Many commands would take it for a name that was left out, and act on a default or on everything.

use clap::{Arg, ArgMatches, Command, error::ErrorKind, parser::ValueSource};

/// The options that select an object, in every command or in the one that is named. An empty value
/// of another option may clear a setting.
const SELECTORS: [&str; 10] = [
    "--as",
    "--context",
    "--credential",
    "--node",
    "--only",
    "--project-name",
    "--provider",
    "--stack",
    "--to",
    "audit --user",
];

/// Fails if the command or one of its subcommands has got an empty name.
pub fn check(command: &Command, matches: &ArgMatches) -> Result<(), clap::Error> {
    for argument in command.get_arguments() {
        let id = argument.get_id().as_str();
        let count = name_count(command, argument);
        if count == 0 || matches.value_source(id) != Some(ValueSource::CommandLine) {
            continue;
        }
        if matches.get_raw(id).into_iter().flatten().take(count).any(|value| value.is_empty()) {
            let text = format!(
                "the value for {} is empty; if it comes from a variable, set that\n",
                shown(argument)
            );
            return Err(clap::Error::raw(ErrorKind::InvalidValue, text));
        }
    }
    let Some((name, matches)) = matches.subcommand() else { return Ok(()) };
    command.find_subcommand(name).map_or(Ok(()), |command| check(command, matches))
}

/// Returns how many of the argument's first values are names.
fn name_count(command: &Command, argument: &Arg) -> usize {
    // The last placeholder stands for a command in a container, whose words may be empty.
    if argument.is_trailing_var_arg_set() {
        return argument.get_value_names().map_or(0, |names| names.len().saturating_sub(1));
    }
    let Some(long) = argument.get_long() else {
        return if argument.is_positional() { usize::MAX } else { 0 };
    };
    let spellings = [format!("--{long}"), format!("{} --{long}", command.get_name())];
    if spellings.iter().any(|option| SELECTORS.contains(&option.as_str())) { usize::MAX } else { 0 }
}

fn shown(argument: &Arg) -> String {
    match (argument.get_long(), argument.get_value_names()) {
        (Some(long), _) => format!("--{long}"),
        (None, Some([name, ..])) => name.to_string(),
        (None, _) => argument.get_id().to_string(),
    }
}

#[cfg(test)]
mod tests {
    use crate::command_line::parse;

    /// Parses a line in which `''` is an empty word, and returns whether it was refused for that.
    fn is_refused(line: &str) -> bool {
        let words = ["skep"].into_iter().chain(line.split(' '));
        match parse(words.map(|word| word.replace("''", "").into())) {
            Ok(_) => false,
            Err(error) => {
                assert!(error.to_string().contains("is empty"), "{line}: {error}");
                true
            }
        }
    }

    #[test]
    fn an_empty_name_of_any_kind_is_refused() {
        for line in [
            "service rm ''",
            "service rm web ''",
            "service logs ''",
            "secret rm ''",
            "config rm ''",
            "network rm ''",
            "node rm ''",
            "node reboot ''",
            "task inspect ''",
            "stack rm ''",
            "stack rollback ''",
            "down -p ''",
            "stop ''",
            "env rm ''",
            "volume rm --node '' data",
            "volume rm --node a ''",
            "volume move --to '' data",
            "backup run ''",
            "image rm ''",
            "image update ''",
            "certificate rm ''",
            "notify rm ''",
            "user rm ''",
            "user revoke --credential '' ci",
            "raft transfer ''",
            "audit --user ''",
            "exec '' true",
            "run ''",
            "--context '' down",
            "down --context ''",
        ] {
            assert!(is_refused(line), "{line}");
        }
    }

    #[test]
    fn a_setting_and_a_word_of_a_command_may_be_empty() {
        for line in [
            "service update --user '' --hostname '' web",
            "service create nginx echo ''",
            "exec web echo ''",
            "run web ''",
        ] {
            assert!(!is_refused(line), "{line}");
        }
    }
}
