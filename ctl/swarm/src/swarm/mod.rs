//! `skep swarm`, with a file for each command.

mod ca;
mod init;
mod inspect;
mod join;
mod join_token;
mod leave;
pub(crate) mod membership;
mod set_address;
mod unlock;
pub(crate) mod unlock_key;
mod update;

use clap::{Subcommand, ValueEnum};
use skep_ctl_base::{errors::Failure, session::Session};

/// The commands of `skep swarm`.
#[derive(Debug, Subcommand)]
pub enum Command {
    Init(init::Init),
    Join(join::Join),
    Leave(leave::Leave),
    SetAddress(set_address::SetAddress),
    JoinToken(join_token::JoinToken),
    Unlock(unlock::Unlock),
    UnlockKey(unlock_key::UnlockKey),
    Update(update::Update),
    Upgrade(crate::machines::Upgrade),
    Ca(ca::Ca),
    Inspect(inspect::Inspect),
}

/// Whether a node accepts tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Availability {
    /// Accept tasks
    Active,
    /// Keep running tasks, accept no new ones
    Pause,
    /// Stop running tasks, accept no new ones
    Drain,
}

impl Availability {
    /// Returns the value as it is written on the command line.
    pub(crate) fn word(self) -> &'static str {
        match self {
            Availability::Active => "active",
            Availability::Pause => "pause",
            Availability::Drain => "drain",
        }
    }
}

/// Runs a command of `skep swarm`.
pub async fn run(command: Command, session: Session) -> Result<(), Failure> {
    match command {
        Command::Init(init) => init.run(session).await,
        Command::Join(join) => join.run(session).await,
        Command::Leave(leave) => leave.run(session).await,
        Command::SetAddress(set_address) => set_address.run(session).await,
        Command::JoinToken(join_token) => join_token.run(session).await,
        Command::Unlock(unlock) => unlock.run(session).await,
        Command::UnlockKey(unlock_key) => unlock_key.run(session).await,
        Command::Update(update) => update.run(session).await,
        // The command line runs it without a session, because it opens its own connections.
        Command::Upgrade(_) => {
            Err(Failure::Usage("run 'skep swarm upgrade RELEASE' in a terminal".into()))
        }
        Command::Ca(ca) => ca.run(session).await,
        Command::Inspect(inspect) => inspect.run(session).await,
    }
}
