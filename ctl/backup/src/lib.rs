//! `skep backup`: backups in a repository, and the whole swarm in a file.
//!
//! `repository` gives the leader a repository, with the keys that `access` reads. `start` lets the
//! leader work with it, and `status` and `list` show the results. `direct` reads a repository
//! without a swarm.
//!
//! The crate `skep-backup-file` has the format of the files. `create` writes what a manager sends,
//! `inspect` reads a file without a daemon, `restore` sends one to a daemon that is in no swarm,
//! and `selected` restores single objects of a running swarm.

#![forbid(unsafe_code)]

// Replaces `eprint!` and `eprintln!`, so that the dashboard can capture a command's messages.
#[macro_use]
extern crate skep_ctl_base;

mod accept;
mod access;
mod create;
mod direct;
mod env_file;
mod inspect;
mod list;
mod repository;
mod restore;
mod saved;
mod selected;
mod selector;
mod start;
mod status;
mod volumes;

use std::{
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
};

use clap::Subcommand;
use skep_backup_file::{BackupError, Passphrase, Reader};
use skep_ctl_base::{
    errors::{Failure, one_line},
    session::Session,
};

/// The commands of `skep backup`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Manage the restic repository that backups go to
    #[command(subcommand)]
    Repository(repository::Command),
    Status(status::Status),
    #[command(name = "ls", visible_alias = "list")]
    List(Box<list::List>),
    Run(start::Run),
    Drill(start::Drill),
    Accept(accept::Accept),
    Check(start::Check),
    Prune(start::Prune),
    Cancel(start::Cancel),
    Restore(Box<restore::Restore>),
    Create(create::Create),
    Inspect(inspect::Inspect),
    Verify(inspect::Verify),
}

impl Command {
    /// Returns whether the command replaces the daemon's state. Only a restore of the whole swarm
    /// does.
    pub fn is_about_state(&self) -> bool {
        matches!(self, Command::Restore(restore) if restore.is_whole())
    }
}

/// Runs a command of `skep backup`.
pub async fn run(command: Command, session: Session) -> Result<(), Failure> {
    match command {
        Command::Repository(command) => repository::run(command, session).await,
        Command::Status(status) => status.run(session).await,
        Command::List(list) => list.run(session).await,
        Command::Run(run) => run.run(session).await,
        Command::Drill(drill) => drill.run(session).await,
        Command::Accept(accept) => accept.run(session).await,
        Command::Check(check) => check.run(session).await,
        Command::Prune(prune) => prune.run(session).await,
        Command::Cancel(cancel) => cancel.run(session).await,
        Command::Create(create) => create.run(session).await,
        Command::Restore(restore) => restore.run(session).await,
        Command::Inspect(inspect) => inspect.run(),
        Command::Verify(verify) => verify.run(),
    }
}

/// The file of a backup, and its passphrase.
#[derive(Debug, clap::Args)]
pub(crate) struct BackupFile {
    /// File with the passphrase that the backup is sealed with
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    /// Backup to read; '-' is standard input
    file: PathBuf,
}

impl BackupFile {
    /// Opens the backup, and reads its facts.
    fn open(&self) -> Result<Reader<Box<dyn Read>>, Failure> {
        let passphrase = passphrase(self.passphrase_file.as_deref())?;
        let input: Box<dyn Read> = if is_standard(&self.file) {
            Box::new(io::stdin().lock())
        } else {
            let failed = |source| Failure::Input { what: self.file.display().to_string(), source };
            Box::new(File::open(&self.file).map_err(failed)?)
        };
        Reader::open(input, passphrase.as_ref()).map_err(|error| self.unusable(error))
    }

    fn unusable(&self, error: BackupError) -> Failure {
        unusable(&self.name(), error)
    }

    fn name(&self) -> String {
        if is_standard(&self.file) {
            "from standard input".into()
        } else {
            self.file.display().to_string()
        }
    }
}

fn unusable(name: &str, error: BackupError) -> Failure {
    Failure::Invalid(format!("cannot use backup {name}: {error}"))
}

fn warn(text: &str) {
    eprintln!("Warning: {}", one_line(text));
}

fn passphrase(file: Option<&Path>) -> Result<Option<Passphrase>, Failure> {
    let passphrase = file.map(Passphrase::read).transpose();
    passphrase.map_err(|error| Failure::Invalid(format!("--passphrase-file: {error}")))
}

/// Whether '-' was written for the standard input or output.
fn is_standard(file: &Path) -> bool {
    file == Path::new("-")
}
