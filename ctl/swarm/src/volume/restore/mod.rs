//! `skep volume restore`: finds out what is meant, and leaves the rest to `backups`, `dump` or
//! `kept_data`.

mod backups;
mod dump;
mod kept_data;

use std::path::PathBuf;

use clap::builder::NonEmptyStringValueParser;
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    name_arg::NameArg,
    output::{Format, ListOptions},
    session::Session,
};
use skep_ctl_operations::{
    repository::{self, rows},
    wait::WaitOptions,
};

use super::NodeOption;

const SOURCE: &str = "What to restore";
const TARGET: &str = "Where to restore it";

/// Restore volumes from their backups or from kept data, and pin them
///
/// A volume changes in one step, after all data has arrived. Its node keeps the replaced data for 7
/// days, or until its disk needs the room. With --stop, a dump is loaded into a new database,
/// which is restarted and checked before it replaces the volume's. Without it, a dump goes to
/// standard output. If the swarm has no repository, the command restores kept data.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep volume restore --stop shop_db
  skep volume restore --id 5f0c2a91 --as shop_db_monday shop_db
  skep volume restore --stop shop_web:/srv/media
  skep volume restore --output dump.sql shop_db
  skep volume restore --kept --stop shop_db
  skep volume restore --all")]
pub struct Restore {
    /// Only list the backups of the volumes
    #[arg(long, conflicts_with_all = ["all", "id", "kept", "node", "new_name", "output", "stop"])]
    list: bool,
    /// Restart the tasks that use the volume
    #[arg(long)]
    stop: bool,
    /// Only check the request, and print what it would do
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation, with --all or if other data may be newer
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    wait: WaitOptions,
    /// Restore all pinned volumes that lack their data or their node; shows the list first, and
    /// asks
    #[arg(long, help_heading = SOURCE, conflicts_with_all = ["volumes", "id", "kept", "slot", "new_name", "output"])]
    all: bool,
    /// ID of a backup from --list, or of kept data from 'skep volume ls --kept' [default: the
    /// newest]
    #[arg(long, help_heading = SOURCE, value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    id: Option<String>,
    /// Bring back the data that an import, a restore, a move or a removal has taken from the volume
    #[arg(long, help_heading = SOURCE, conflicts_with_all = ["slot", "new_name", "output"])]
    kept: bool,
    /// Also restore the volumes and host paths that were saved at the same moment
    #[arg(long, help_heading = SOURCE, conflicts_with_all = ["all", "kept", "list", "new_name"])]
    together: bool,
    /// Restore a volume although data that belongs to it stays from another time
    #[arg(long, help_heading = SOURCE, conflicts_with_all = ["kept", "list"])]
    mix: bool,
    /// Restore a dump although it lacks a database, or does not load whole
    #[arg(long, help_heading = SOURCE, conflicts_with_all = ["kept", "list", "output"])]
    incomplete: bool,
    /// Slot of the replica, if several have a volume of this name
    #[arg(long, help_heading = SOURCE, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    slot: Option<u64>,
    /// Node that gets the backup, or that has the kept data [default: the volume's node, or else a
    /// suitable one]
    #[arg(long, help_heading = TARGET, value_name = "NODE", add = NameArg::NODE)]
    node: Option<String>,
    /// Restore the backup into a new volume of this name, or a host path into this path
    #[arg(long = "as", help_heading = TARGET, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    new_name: Option<String>,
    /// Write a dump to this file, which appears only when it is complete [default: standard output]
    #[arg(short, long, help_heading = TARGET, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Shell command that reads a dump from its standard input [default: the label
    /// skep.volume-backup.drill-load, or else psql or mysql for a dump of all databases]
    #[arg(long, help_heading = TARGET, value_name = "COMMAND", conflicts_with_all = ["all", "kept", "list", "output"])]
    load: Option<String>,
    /// Names of the volumes, or host paths as SERVICE:/PATH
    #[arg(required_unless_present = "all", value_parser = NonEmptyStringValueParser::new())]
    volumes: Vec<String>,
}

impl Restore {
    pub(super) async fn run(&self, mut session: Session) -> Result<(), Failure> {
        if self.list {
            return self.print_list(&mut session).await;
        }
        if self.all {
            return backups::restore_all(&mut session, self).await;
        }
        if self.volumes.len() > 1 && self.option_for_backups().is_some() {
            return Err(Failure::Usage("--slot, --as and --output need one volume".into()));
        }

        if let Some(reason) = self.why_kept_data(&session.connection).await? {
            if let Some(option) = self.option_for_backups() {
                return Err(Failure::Invalid(format!("{option} is for backups, but {reason}")));
            }
            if self.volumes.len() > 1 && self.id.is_some() {
                return Err(Failure::Usage("the ID of kept data needs one volume".into()));
            }
            return kept_data::restore(&mut session, self).await;
        }

        if self.fills_volume() {
            if self.output.is_some() {
                return Err(Failure::Usage(
                    "--output only writes a file; leave out --stop, --node, --as and --detach"
                        .into(),
                ));
            }
            return backups::restore(&mut session, self).await;
        }

        // Without options that fill a volume, a dump is written out, and any other backup is
        // restored.
        match dump::find(&session.connection, self).await? {
            Some(backup) => dump::write(&mut session, self, &backup).await,
            None if self.output.is_some() => Err(Failure::Invalid(one_line(&format!(
                "--output needs a backup that is a dump; see 'skep backup ls {}'",
                self.volumes.concat()
            )))),
            None => backups::restore(&mut session, self).await,
        }
    }

    async fn print_list(&self, session: &mut Session) -> Result<(), Failure> {
        let mut found = Vec::new();
        for volume in &self.volumes {
            found.extend(repository::backups(&session.connection, volume, false).await?);
        }
        found.retain(|backup| self.slot.is_none_or(|slot| slot == backup.slot));
        let options = ListOptions { format: Format::Table, quiet: self.wait.is_quiet() };
        rows::print(&mut session.output, &found, &options)
    }

    /// Returns whether an option is given that implies restoring a volume, even from a dump.
    fn fills_volume(&self) -> bool {
        self.stop
            || self.node.is_some()
            || self.new_name.is_some()
            || self.load.is_some()
            || self.incomplete
            || self.wait.is_detached()
    }

    /// Returns the first given option that applies only to backups, and not to kept data.
    fn option_for_backups(&self) -> Option<&'static str> {
        let given = [
            self.slot.is_some().then_some("--slot"),
            self.new_name.is_some().then_some("--as"),
            self.output.is_some().then_some("--output"),
        ];
        given.into_iter().flatten().next()
    }

    /// Returns why the command restores kept data, or `None` if it restores backups.
    async fn why_kept_data(
        &self,
        connection: &Connection,
    ) -> Result<Option<&'static str>, Failure> {
        if self.kept {
            return Ok(Some("--kept is given"));
        }
        if let Err(failure) = repository::summary(connection).await {
            if repository::is_absent(&failure) {
                return Ok(Some("the swarm has no repository"));
            }
            return Err(failure);
        }
        let Some(id) = &self.id else { return Ok(None) };
        let kept = super::list::list(connection, &self.volumes).await?.kept;
        Ok(kept.iter().any(|kept| kept.id == *id).then_some("the ID is that of kept data"))
    }

    /// Resolves `--node` to a node ID. Returns an empty string if the option is not given.
    async fn node_id(&self, connection: &Connection) -> Result<String, Failure> {
        NodeOption { node: self.node.clone() }.id(connection).await
    }
}
