//! Environment variables for options.

use std::env;

use clap::Command;

/// Changes the command line so that an empty variable counts as unset, because compose files and
/// systemd units cannot unset one.
pub fn without_empty_variables(command: Command) -> Command {
    let subcommands: Vec<String> =
        command.get_subcommands().map(|subcommand| subcommand.get_name().to_owned()).collect();
    let command = command.mut_args(|argument| {
        let is_empty =
            |name| env::var_os(name).is_some_and(|value| value.to_string_lossy().trim().is_empty());
        if argument.get_env().is_some_and(is_empty) { argument.env(None::<&str>) } else { argument }
    });
    subcommands
        .into_iter()
        .fold(command, |command, name| command.mut_subcommand(name, without_empty_variables))
}
