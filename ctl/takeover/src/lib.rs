//! `skep takeover`: Skep managers replace the stock managers of a running Docker Swarm, and the
//! other way round.
//!
//! `check` says beforehand what would stop or break. `observe` looks at the swarm, `plan` decides
//! what comes next, `run` goes round: look, decide, ask, do. `record` is the file that outlives a
//! run, `baseline` compares containers and objects with what was there before.

#![forbid(unsafe_code)]

// Replaces `eprint!` and `eprintln!`, so that the dashboard can capture a command's messages.
#[macro_use]
extern crate skep_ctl_base;

mod act;
mod baseline;
mod check;
mod describe;
mod engine;
mod inventory;
mod lost_features;
mod observe;
mod plan;
mod record;
mod run;
mod status;
mod undo_obstacles;

use std::{path::Path, time::Duration};

use clap::Subcommand;
use skep_ctl_base::{
    connect::Connection, errors::Failure, name_arg::NameArg, output::Output, session::Session,
};

use self::{
    act::JoinOptions,
    plan::{Direction, Phase},
    record::Wish,
    run::{Bounds, Options, Runner, Wanted},
};

/// The commands of `skep takeover`.
#[derive(Debug, Subcommand)]
pub enum Command {
    Check(check::Check),
    Run(Run),
    Status(status::Status),
    /// Pause a running takeover before its next change
    Pause(status::Set),
    Resume(Resume),
    /// Abort a running takeover and restore the stock managers
    #[command(after_help = "Example:\n  skep takeover abort --yes")]
    Abort(Undo),
    Undo(Undo),
}

/// Replace the managers of a Docker Swarm with Skep managers
///
/// Containers keep running. The command prompts before each change; without --yes and without a
/// terminal it only prints the steps. It can be interrupted and run again at any time.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep takeover run
  skep takeover run --join 192.168.1.10:2377 --token -
  skep takeover run --until lead")]
pub struct Run {
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    join_options: JoinOptions,
    /// Number of Skep managers [default: that of the stock managers]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u8).range(1..=64))]
    managers: Option<u8>,
    /// Run this phase only
    #[arg(long, value_name = "PHASE", conflicts_with = "until")]
    phase: Option<Phase>,
    /// Stop after this phase
    #[arg(long, value_name = "PHASE")]
    until: Option<Phase>,
    /// Accept the changes since the start, and compare with the present state from now on
    #[arg(long)]
    accept_changes: bool,
    /// Do not back up the swarm before the first change
    #[arg(long)]
    no_backup: bool,
    /// Continue even if containers that mount Docker's socket get no more answers to swarm calls
    #[arg(long)]
    allow_socket_loss: bool,
}

/// Restore the stock managers of a Docker Swarm
///
/// This skepd leaves the swarm at the end. With --to no record of the takeover is needed.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep takeover undo --yes")]
pub struct Undo {
    #[command(flatten)]
    options: Options,
    /// Nodes to promote: IDs, ID prefixes or host names [default: the stock managers in the record]
    #[arg(long, value_name = "NODE", num_args = 1.., add = NameArg::NODE)]
    to: Vec<String>,
    /// Socket of a Docker Engine of this machine, to remove the node of this skepd with [default:
    /// the engine of skepd]
    #[arg(long, value_name = "PATH")]
    docker_socket: Option<std::path::PathBuf>,
    /// Accept the changes since the start, and compare with the present state from now on
    #[arg(long)]
    accept_changes: bool,
}

/// Resume a paused takeover
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep takeover resume --yes --wait 10m")]
pub struct Resume {
    #[command(flatten)]
    options: Options,
}

/// Runs a command of `skep takeover`. The check does without a skepd at `socket`.
pub async fn run(command: Command, socket: &Path, timeout: Duration) -> Result<(), Failure> {
    if let Command::Check(check) = command {
        return check.run(socket, timeout).await;
    }
    let connection = Connection::open(socket, timeout).await?;
    connection.check_version().await?;
    let session = Session { connection, output: Output::stdout() };
    match command {
        Command::Check(_) => Ok(()),
        Command::Run(run) => run.run(session).await,
        Command::Status(status) => status.run(session).await,
        Command::Pause(pause) => pause.run(Wish::Pause, session).await,
        Command::Resume(resume) => resume.run(session).await,
        Command::Abort(undo) => undo.abort(session).await,
        Command::Undo(undo) => undo.run(session).await,
    }
}

impl Run {
    async fn run(self, session: Session) -> Result<(), Failure> {
        let wanted = Wanted {
            direction: Direction::Takeover,
            managers: self.managers.map(usize::from),
            accept_changes: self.accept_changes,
            backup: !self.no_backup,
            allow_socket_loss: self.allow_socket_loss,
            ..Wanted::default()
        };
        let bounds = Bounds { first: self.phase, last: self.phase.or(self.until) };
        Runner::new(session, self.options, bounds, self.join_options, wanted).run().await
    }
}

impl Undo {
    async fn abort(self, mut session: Session) -> Result<(), Failure> {
        if status::abort_run(&self.options, &session).await? {
            let text = "The running takeover restores the stock managers from its next step on.";
            return session.output.line(text);
        }
        self.run(session).await
    }

    async fn run(self, session: Session) -> Result<(), Failure> {
        let wanted = Wanted {
            direction: Direction::Undo,
            back_to: self.to,
            accept_changes: self.accept_changes,
            ..Wanted::default()
        };
        let join_options = JoinOptions::by_engine(self.docker_socket);
        Runner::new(session, self.options, Bounds::default(), join_options, wanted).run().await
    }
}

impl Resume {
    async fn run(self, session: Session) -> Result<(), Failure> {
        let record = status::record(self.options.record.as_deref(), &session).await?;
        let wanted = Wanted { direction: record.goal.direction, resume: true, ..Wanted::default() };
        let (bounds, join_options) = (Bounds::default(), JoinOptions::default());
        Runner::new(session, self.options, bounds, join_options, wanted).run().await
    }
}
