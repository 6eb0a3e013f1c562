//! `skep`: the operator's command line.
//!
//! This crate is the wiring: `commands` lists and dispatches all commands, `completion` answers
//! Tab, and `dashboard` runs commands for the browser. The commands themselves are in the crates
//! `skep-ctl-services`, `-stacks`, `-swarm`, `-backup` and `-takeover`, which build on
//! `skep-ctl-operations` and `skep-ctl-base`.
//!
//! Exit codes: 0 success; 1 failure; 2 usage error; 3 the request was accepted, but did not take
//! effect in time; 4 a diagnosis found problems; 10 a dry run of a stack found changes; 125 `exec`
//! failed itself.

#![forbid(unsafe_code)]

// Replaces `eprint!` and `eprintln!`, so that the dashboard can capture a command's messages.
#[macro_use]
extern crate skep_ctl_base;

#[cfg(test)]
mod advice_tests;
mod command_line;
mod commands;
mod completion;
mod compose_habits;
mod dashboard;
mod empty_names;
mod help;
mod unused_options;

use std::process::ExitCode;

use clap::error::ErrorKind;
use skep_ctl_base::errors;

fn main() -> ExitCode {
    let arguments = match command_line::parse(std::env::args_os()) {
        Ok(arguments) => arguments,
        Err(error) if error.kind() == ErrorKind::MissingSubcommand => {
            eprint!("{}", commands::help_of(command_line::command(), std::env::args().skip(1)));
            return ExitCode::from(errors::EXIT_USAGE);
        }
        Err(error) => error.exit(),
    };
    ExitCode::from(command_line::block_on(commands::run(arguments)))
}
