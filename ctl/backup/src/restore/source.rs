//! Where the backup of a restore comes from: a file, or a repository.

use std::path::PathBuf;

use clap::builder::NonEmptyStringValueParser;
use skep_backup_file::{BackupError, Passphrase, Reader};
use skep_ctl_base::errors::{Failure, one_line};
use skep_ctl_operations::repository::rows::age;
use skep_proto::{
    skep::{Backup, BackupFacts, ResticAccess},
    swarmkit::StoreSnapshot,
};
use skep_restic::{Restic, catalog::Catalog};

use super::rehearsal::has_accepted;
use crate::{BackupFile, access::AccessFiles, direct, passphrase, unusable};

const HEADING: &str = "Source";

#[derive(Debug, clap::Args)]
pub struct Source {
    /// File with the passphrase that the backup is sealed with [default with --repository: its
    /// password]
    #[arg(long, help_heading = HEADING, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    /// Read the backup from this repository, with restic on this machine
    #[arg(long, help_heading = HEADING, value_name = "URL", requires = "password_file")]
    repository: Option<String>,
    /// With --repository: ID of the backup, from 'skep backup ls' [default: the newest]
    #[arg(long, help_heading = HEADING, value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    id: Option<String>,
    #[command(flatten)]
    access: AccessFiles,
    /// Backup to read; '-' is standard input
    #[arg(required_unless_present = "repository", conflicts_with_all = ["repository", "id", "access"])]
    file: Option<PathBuf>,
}

/// A backup that was read to its end. Nothing of a damaged one is used.
pub struct Loaded {
    pub facts: BackupFacts,
    pub content: Vec<u8>,
    /// The repository that it came from.
    pub access: Option<ResticAccess>,
    /// The catalog of the repository that the backup was read from, and the backup's entry in it.
    pub listed: Option<(Catalog, Backup)>,
    /// The backup's name in messages.
    name: String,
}

impl Source {
    pub async fn load(self) -> Result<Loaded, Failure> {
        let Some(file) = self.file else { return self.download().await };
        let backup = BackupFile { passphrase_file: self.passphrase_file, file };
        let read = backup.open()?.into_content();
        let (facts, content) = read.map_err(|error| backup.unusable(error))?;
        Ok(Loaded { facts, content, access: None, listed: None, name: backup.name() })
    }

    async fn download(&self) -> Result<Loaded, Failure> {
        let access = self.access.read(self.repository.as_deref().unwrap_or_default())?;
        let catalog = direct::catalog(&Restic::new(access.clone())).await?;
        let (loaded, state) = match self.accepted_line(&access, &catalog).await {
            Some(loaded) => loaded,
            None => self.open(&access, &catalog, self.id.as_deref()).await?,
        };
        let machines = one_line(&direct::machines(&catalog, &state));
        eprintln!("Using backup {} from {}{machines}.", loaded.name, age(state.created_at));
        Ok(Loaded { access: Some(access), listed: Some((catalog, state)), ..loaded })
    }

    /// Among copies of a swarm, the newest state, if its operator has accepted the others.
    async fn accepted_line(
        &self,
        access: &ResticAccess,
        catalog: &Catalog,
    ) -> Option<(Loaded, Backup)> {
        let mut states = catalog.newest_states();
        states.sort_by_key(|state| state.created_at);
        let newest = states.pop().filter(|_| self.id.is_none() && !states.is_empty())?;
        let (loaded, state) = self.open(access, catalog, Some(&newest.id)).await.ok()?;
        has_accepted(&loaded.objects().ok()?, &states).then_some((loaded, state))
    }

    async fn open(
        &self,
        access: &ResticAccess,
        catalog: &Catalog,
        id: Option<&str>,
    ) -> Result<(Loaded, Backup), Failure> {
        let passphrase = passphrase(self.passphrase_file.as_deref())?
            .or_else(|| Passphrase::new(access.password.as_str()));
        let (state, file) = direct::swarm_state(&Restic::new(access.clone()), catalog, id).await?;
        let name = one_line(state.short_id());
        let read =
            Reader::open(file.as_slice(), passphrase.as_ref()).and_then(Reader::into_content);
        let (facts, content) = read.map_err(|error| match error {
            BackupError::WrongPassphrase => Failure::Invalid(format!(
                "backup {name} is sealed with another password; give the one that the repository \
                 had at that time with --passphrase-file"
            )),
            other => unusable(&name, other),
        })?;
        Ok((Loaded { facts, content, access: None, listed: None, name }, state))
    }
}

impl Loaded {
    pub fn objects(&self) -> Result<StoreSnapshot, Failure> {
        skep_backup_file::decode(&self.facts, &self.content)
            .map_err(|error| unusable(&self.name, error))
    }
}
