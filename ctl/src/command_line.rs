//! Parses and runs one command line, for the process or for the dashboard.

use std::ffi::OsString;

use clap::{
    CommandFactory as _, FromArgMatches as _,
    error::{ContextKind, ContextValue, ErrorKind},
};
use skep_ctl_base::{
    errors::{EXIT_ERROR, Failure},
    target::Choice,
};

use crate::{
    commands::Arguments,
    compose_habits, empty_names,
    help::{self, Listed},
    unused_options,
};

/// Parses `words`, which begin with the program's name, and warns of options that have no effect.
pub fn parse(words: impl Iterator<Item = OsString>) -> Result<Arguments, clap::Error> {
    let words = compose_habits::respelled(words.collect());
    if words.get(1..).is_some_and(|arguments| arguments == help::ALL_ARGUMENTS) {
        // clap returns the help as an error.
        with_help(Listed::All).try_get_matches_from(["skep", "--help"])?;
    }
    let first = words.get(1).map(|word| word.to_string_lossy().into_owned()).unwrap_or_default();
    let mut command = command();
    let matches =
        command.try_get_matches_from_mut(words).map_err(|error| with_tip(error, &first))?;
    empty_names::check(&command, &matches)?;
    unused_options::warnings(&matches).iter().for_each(|text| eprintln!("Warning: {text}"));
    let mut arguments = Arguments::from_arg_matches(&matches)?;
    arguments.choice = Choice::of(&matches);
    Ok(arguments)
}

/// Builds the definition of the command line, with its help.
pub fn command() -> clap::Command {
    with_help(Listed::Usual)
}

fn with_help(listed: Listed) -> clap::Command {
    help::with_groups(skep_input::without_empty_variables(Arguments::command()), listed)
}

/// Replaces clap's guess for a command or an option of Compose.
fn with_tip(mut error: clap::Error, command: &str) -> clap::Error {
    let refused = match (error.kind(), error.get(ContextKind::InvalidArg)) {
        (ErrorKind::InvalidSubcommand, _) => command.to_owned(),
        (ErrorKind::UnknownArgument, Some(ContextValue::String(option))) => {
            format!("{command} {option}")
        }
        _ => return error,
    };
    if let Some(tip) = compose_habits::tip(&refused) {
        error.remove(ContextKind::SuggestedSubcommand);
        error.remove(ContextKind::SuggestedArg);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}

/// Runs a command and all tasks that it spawns on this thread, prints its error, and returns the
/// exit code.
pub fn block_on(command: impl Future<Output = Result<(), Failure>>) -> u8 {
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("Error: cannot start: {error}");
            return EXIT_ERROR;
        }
    };
    let code = match runtime.block_on(command) {
        Ok(()) => 0,
        Err(failure) if failure.is_broken_pipe() => 0,
        Err(failure @ (Failure::Changes | Failure::Exited(_))) => failure.exit_code(),
        Err(failure) => {
            eprintln!("Error: {failure}");
            failure.exit_code()
        }
    };
    // A DNS lookup that timed out may still occupy a blocking thread.
    runtime.shutdown_background();
    code
}
