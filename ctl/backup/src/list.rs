//! `skep backup ls`.

use std::cmp::Reverse;

use clap::builder::NonEmptyStringValueParser;
use skep_ctl_base::{
    errors::Failure,
    output::{ListOptions, Output},
    session::Session,
};
use skep_ctl_operations::repository::{backups, rows};
use skep_restic::Restic;

use crate::{access::AccessFiles, direct};

/// List the backups in the repository, the newest first
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep backup ls shop_data
  skep backup ls --repository s3:s3.example.org/backups --password-file password --env-file s3.env")]
pub struct List {
    /// Also list the backups of other swarms that use the repository
    #[arg(long)]
    all_swarms: bool,
    #[command(flatten)]
    options: ListOptions,
    /// Read this repository with restic on this machine, without a swarm; lists all swarms
    #[arg(long, value_name = "URL", requires = "password_file")]
    repository: Option<String>,
    #[command(flatten)]
    access: AccessFiles,
    /// Only the backups of this volume
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    volume: Option<String>,
}

impl List {
    /// Returns whether `--repository` is given. The command then reads that repository itself, and
    /// needs no daemon.
    pub fn is_direct(&self) -> bool {
        self.repository.is_some()
    }

    /// Lists the backups in the repository of `--repository`.
    pub async fn run_direct(self) -> Result<(), Failure> {
        let access = self.access.read(&self.repository.unwrap_or_default())?;
        let mut found = direct::catalog(&Restic::new(access)).await?.backups;
        found.retain(|backup| self.volume.as_ref().is_none_or(|name| *name == backup.volume));
        found.sort_by_key(|backup| Reverse(backup.created_at));
        rows::print(&mut Output::stdout(), &found, &self.options)
    }

    /// Asks the leader.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let volume = self.volume.unwrap_or_default();
        let found = backups(&session.connection, &volume, self.all_swarms).await?;
        if found.is_empty() && !volume.is_empty() {
            eprintln!(
                "No volume of this full name has a backup; see 'skep backup ls' for all names"
            );
        }
        rows::print(&mut session.output, &found, &self.options)
    }
}
