//! `skep image`, and the builds of `skep up`: images go from the user's Docker to the managers.
//!
//! `send` puts one image into the swarm. It gets the layers from an `engine`, which pushes to a
//! `receiver` in this process, or from an `archive`. `upload` passes on those that the swarm lacks.
//! `update` applies the new images of tags in registries.

#![forbid(unsafe_code)]

// Replaces `eprint!` and `eprintln!`, so that the dashboard can capture a command's messages.
#[macro_use]
extern crate skep_ctl_base;

mod archive;
pub mod build;
mod docker;
mod engine;
mod list;
mod local_engine;
mod platforms;
mod push;
mod receiver;
mod send;
mod temporary_tags;
mod update;
mod upload;

use clap::Subcommand;
use skep_ctl_base::{errors::Failure, session::Session};

pub use self::{
    docker::{Compose, pull},
    list::declared_volumes,
    local_engine::local_engine,
};

/// The commands of `skep image`.
#[derive(Debug, Subcommand)]
pub enum Command {
    #[command(alias = "list")]
    Ls(list::List),
    Push(push::Push),
    #[command(alias = "remove")]
    Rm(list::Remove),
    Token(list::Token),
    Update(update::Update),
}

/// Runs a command of `skep image`.
pub async fn run(command: Command, session: Session) -> Result<(), Failure> {
    match command {
        Command::Ls(list) => list.run(session).await,
        Command::Push(push) => push.run(session).await,
        Command::Rm(remove) => remove.run(session).await,
        Command::Token(token) => token.run(session).await,
        Command::Update(update) => update.run(session).await,
    }
}

/// Runs work that blocks on another thread.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| Failure::Invalid(format!("cannot read the image: {error}")))?
}

/// A file without a name. `/tmp` is often in memory, and a layer may not fit there.
fn temporary_file() -> Result<std::fs::File, Failure> {
    let preferred = std::env::var_os("TMPDIR").unwrap_or_else(|| "/var/tmp".into());
    tempfile::tempfile_in(preferred).or_else(|_| tempfile::tempfile()).map_err(no_temporary_file)
}

fn no_temporary_file(error: std::io::Error) -> Failure {
    Failure::Invalid(format!(
        "cannot write a temporary file: {error}; set TMPDIR to a folder with room for the image"
    ))
}

fn invalid(error: skep_oci::InvalidImage) -> Failure {
    Failure::Invalid(skep_ctl_base::errors::one_line(&error.0))
}
