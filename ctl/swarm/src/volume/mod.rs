//! `skep volume`.

mod accept;
mod destination;
mod detach;
mod export;
mod follow;
mod import;
mod kept;
mod list;
pub(crate) mod moves;
mod pin;
mod prune;
mod remove;
mod restore;

use std::time::Duration;

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    name_arg::NameArg,
    resolve::resolve_node,
    session::Session,
};
use tonic::Request;

/// The checks of a request count the files of a volume, which may be millions.
const CHECK_TIMEOUT_MIN: Duration = Duration::from_secs(30 * 60);

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    #[command(name = "ls", visible_alias = "list")]
    List(list::List),
    Inspect(list::Inspect),
    Pin(pin::Pin),
    Unpin(pin::Unpin),
    Accept(accept::Accept),
    Move(moves::Move),
    Cancel(moves::Cancel),
    Export(export::Export),
    Import(import::Import),
    Restore(Box<restore::Restore>),
    Detach(detach::Detach),
    Prune(prune::Prune),
    #[command(name = "rm", visible_alias = "remove")]
    Remove(remove::Remove),
}

/// Runs a command of this group.
pub async fn run(command: Command, session: Session) -> Result<(), Failure> {
    match command {
        Command::List(list) => list.run(session).await,
        Command::Inspect(inspect) => inspect.run(session).await,
        Command::Pin(pin) => pin.run(session).await,
        Command::Unpin(unpin) => unpin.run(session).await,
        Command::Accept(accept) => accept.run(session).await,
        Command::Move(moves) => moves.run(session).await,
        Command::Cancel(cancel) => cancel.run(session).await,
        Command::Export(export) => export.run(session).await,
        Command::Import(import) => import.run(session).await,
        Command::Restore(restore) => restore.run(session).await,
        Command::Detach(detach) => detach.run(session).await,
        Command::Prune(prune) => prune.run(session).await,
        Command::Remove(remove) => remove.run(session).await,
    }
}

#[derive(Debug, clap::Args)]
struct NodeOption {
    /// Node of the volume [default: the one on which it is pinned, used or present]
    #[arg(long, value_name = "NODE", add = NameArg::NODE)]
    node: Option<String>,
}

impl NodeOption {
    /// Resolves `--node` to a node ID. Returns an empty string if the option is not given.
    async fn id(&self, connection: &Connection) -> Result<String, Failure> {
        match &self.node {
            Some(given) => Ok(resolve_node(connection, given).await?.id),
            None => Ok(String::new()),
        }
    }
}

fn slow_request<T>(connection: &Connection, message: T) -> Request<T> {
    connection.request_within(message, connection.timeout().max(CHECK_TIMEOUT_MIN))
}

fn warn(text: &str) {
    eprintln!("Warning: {}", one_line(text));
}
