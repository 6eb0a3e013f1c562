//! `skep backup create`.

use std::{
    fs::{File, Permissions},
    io::{self, IsTerminal as _},
    os::{fd::AsFd as _, unix::fs::PermissionsExt as _},
    path::PathBuf,
};

use skep_backup_file::BackupError;
use skep_ctl_base::{errors::Failure, session::Session};
use skep_ctl_operations::backup::{receive, save};

use crate::{is_standard, passphrase};

/// Back up the swarm's state to a file
///
/// The file has everything that the managers store, also secrets, the CA key and join tokens. Any
/// manager can write it.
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

/// The warning for a backup that is not sealed.
const OPEN: &str = "Warning: the backup is not sealed: anyone who can read it controls the swarm and reads its secrets; use --passphrase-file";

impl Create {
    /// Writes the backup.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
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
            restrict_output_file().map_err(Failure::Output)?;
            eprintln!("{OPEN}");
        }
        let wrong = |error: BackupError| match error {
            BackupError::Io { source, .. } => Failure::Output(source),
            other => Failure::Invalid(format!("cannot write the backup: {other}")),
        };
        receive(connection, io::stdout().lock(), passphrase.as_ref(), wrong).await.map(drop)
    }
}

/// Lets only its owner read the file to which the shell has redirected the standard output.
fn restrict_output_file() -> io::Result<()> {
    let output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    if !output.metadata()?.is_file() {
        return Ok(());
    }
    match output.set_permissions(Permissions::from_mode(0o600)) {
        // The file belongs to another user, who has chosen its mode, or its file system has none.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        result => result,
    }
}
