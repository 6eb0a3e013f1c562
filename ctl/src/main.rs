//! `skep`: the operator's command line.
//!
//! It talks to one daemon through its control socket or a manager's port (`target`, `remote`), in Docker's terms. `commands` lists all commands; each group has a folder or a
//! file of its own. `fields`, `output` and `page` print objects, whose JSON is made in the crate `skep-shapes`, `resolve`, `objects` and `cluster` find and update them,
//! `completion` answers Tab, `errors` holds what can go wrong.
//!
//! Exit codes: 0 success; 1 failure; 2 usage error; 3 the request was accepted, but did not take effect in time;
//! 4 a diagnosis found problems; 10 a dry run of a stack found changes; 125 `exec` failed itself.

#![forbid(unsafe_code)]

// First, so that its macros apply to all other modules.
#[macro_use]
mod console;

mod audit;
mod backup;
mod browser;
mod cluster;
mod command_line;
mod commands;
mod completion;
mod config;
mod connect;
mod container;
mod dashboard;
mod docker_context;
mod doctor;
mod errors;
mod events;
mod fields;
mod findings;
mod info;
mod input;
mod message_json;
mod moves;
mod name_arg;
mod network;
mod node;
mod objects;
mod output;
mod page;
mod payload;
mod raft;
mod remote;
mod resolve;
mod secret;
mod service;
mod session;
mod stack;
mod stats;
mod status;
mod stored;
mod support_bundle;
mod swarm;
mod takeover;
mod target;
mod task;
mod unused_options;
mod user;
mod version;

use std::process::ExitCode;

use clap::{CommandFactory as _, error::ErrorKind};
use skep_input::duration;
use skep_shapes::{self as shapes, time_arg};

use crate::commands::Arguments;

fn main() -> ExitCode {
    let arguments = match command_line::parse(std::env::args_os()) {
        Ok(arguments) => arguments,
        Err(error) if error.kind() == ErrorKind::MissingSubcommand => {
            let command = skep_input::without_empty_variables(Arguments::command());
            eprint!("{}", commands::help_of(command, std::env::args().skip(1)));
            return ExitCode::from(errors::EXIT_USAGE);
        }
        Err(error) => error.exit(),
    };
    ExitCode::from(command_line::block_on(commands::run(arguments)))
}
