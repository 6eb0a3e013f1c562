//! `skep backup create`, also for a takeover.

use std::{
    io::{self, IsTerminal as _, Write},
    path::{Path, PathBuf},
};

use skep_backup::{BackupError, NewFile, Passphrase, Writer};
use skep_proto::skep::{BackupFacts, BackupPart, CreateBackupRequest};
use tonic::{Request, Streaming};

use super::{inspect::summary, is_standard, passphrase};
use crate::{connect::Connection, errors::Failure, output::bytes, session::Session};

/// Back up the swarm while it runs
///
/// The file has everything that the managers store, also secrets, the CA key and join tokens. Any manager can write it.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep backup create --passphrase-file passphrase swarm.backup
  skep backup create - > swarm.backup")]
pub struct Create {
    /// File with a passphrase that seals the backup
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    /// Replace the file if it exists
    #[arg(short, long)]
    force: bool,
    /// File to write; '-' is standard output
    file: PathBuf,
}

/// What the operator is told if nothing seals the backup.
const OPEN: &str = "Warning: the backup is not sealed: who can read it controls the swarm and reads its secrets; use --passphrase-file";

impl Create {
    /// Writes the backup.
    pub async fn run(self, mut session: Session) -> Result<(), Failure> {
        let passphrase = passphrase(self.passphrase_file.as_deref())?;
        let connection = &session.connection;
        if !is_standard(&self.file) {
            let saved = save(connection, &self.file, self.force, passphrase.as_ref()).await?;
            if passphrase.is_none() {
                eprintln!("{OPEN}");
            }
            return session.output.line(saved);
        }
        if io::stdout().is_terminal() {
            return Err(Failure::Usage(
                "a backup cannot be shown on a terminal: name a file".into(),
            ));
        }
        if passphrase.is_none() {
            eprintln!("{OPEN}");
        }
        let wrong = |error: BackupError| match error {
            BackupError::Io { source, .. } => Failure::Output(source),
            other => Failure::Invalid(format!("cannot write the backup: {other}")),
        };
        receive(connection, io::stdout().lock(), passphrase.as_ref(), wrong).await.map(drop)
    }
}

/// Backs the swarm up to a file, which is there only when it is complete. Says what it has.
pub async fn save(
    connection: &Connection,
    path: &Path,
    replace: bool,
    passphrase: Option<&Passphrase>,
) -> Result<String, Failure> {
    let failed =
        |error: BackupError| Failure::Invalid(format!("backup {}: {error}", path.display()));
    let new = NewFile::create(path, replace).map_err(failed)?;
    receive(connection, new.file(), passphrase, failed).await?;
    let (facts, size) = new.keep(passphrase).map_err(failed)?;
    Ok(format!("{}: {}, {}", path.display(), summary(&facts), bytes(size)))
}

/// Writes what the manager sends.
async fn receive(
    connection: &Connection,
    out: impl Write,
    passphrase: Option<&Passphrase>,
    failed: impl Fn(BackupError) -> Failure + Copy,
) -> Result<BackupFacts, Failure> {
    const DOING: &str = "back up the swarm";
    // The daemon limits how long it waits for a leader, and nobody how long a large backup takes.
    let parts = connection.backups().create_backup(Request::new(CreateBackupRequest {})).await;
    let mut parts = parts.map_err(Failure::call(DOING))?.into_inner();
    let next = async |parts: &mut Streaming<BackupPart>| {
        parts.message().await.map_err(Failure::call(DOING))
    };
    let facts = next(&mut parts).await?.and_then(|first| first.facts);
    let facts = facts.ok_or(Failure::Incomplete { doing: DOING.into(), missing: "facts" })?;
    let mut writer = Writer::new(out, &facts, passphrase).map_err(failed)?;
    while let Some(part) = next(&mut parts).await? {
        let written = writer.write_all(&part.content);
        written.map_err(|source| failed(BackupError::Io { action: "write it".into(), source }))?;
    }
    writer.finish().map_err(failed)?;
    Ok(facts)
}
