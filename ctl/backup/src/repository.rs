//! `skep backup repository add` and `rm`.

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    session::Session,
};
use skep_ctl_operations::{
    cluster::cluster,
    repository::{failed, runs, slow_request},
    wait::WaitOptions,
};
use skep_diagnosis::finding::command;
use skep_proto::skep::{
    AddRepositoryRequest, RemoveRepositoryRequest, RepositorySettings, RepositorySummary,
    ResticAccess,
};

use crate::{access::AccessFiles, start, status};

/// The commands of `skep backup repository`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    Add(Box<Add>),
    Inspect(status::Inspect),
    /// Stop using the repository, and forget its keys; no backup is deleted
    #[command(name = "rm", visible_alias = "remove")]
    Remove,
}

/// Set the restic repository for the backups of the swarm's state and of volumes
///
/// The leader initializes or opens it, proves that it can write there, and stores the password and
/// the keys. The command then waits for the first backup of the swarm's state. A volume is backed
/// up if its service has the label skep.volume-backup.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep backup repository add --password-file password --env-file s3.env s3:s3.example.org/backups
  skep backup repository add --password-file password --ssh-key key --known-hosts hosts sftp:u@nas:b
  skep backup repository add --password-file password /mnt/backups
  skep backup repository add --replace --cleanup-schedule off")]
pub struct Add {
    /// Replace the repository that the swarm has, or change its keys; without a URL, change only
    /// its settings
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    wait: WaitOptions,
    #[command(flatten)]
    access: AccessFiles,
    /// Cron schedule of the backups of the swarm's state [default: @hourly]
    #[arg(long, help_heading = "Settings", value_name = "CRON")]
    schedule: Option<String>,
    /// Retention of the backups of the swarm's state [default:
    /// last=6,hourly=24,daily=7,weekly=4,monthly=6]
    #[arg(long, help_heading = "Settings", value_name = "RULES")]
    keep: Option<String>,
    /// Cron schedule of the checks that read data back [default: 0 6 * * 0]
    #[arg(long, help_heading = "Settings", value_name = "CRON")]
    check_schedule: Option<String>,
    /// Cron schedule of the cleanup, or off for an append-only repository [default: 30 5 * * *]
    #[arg(long, help_heading = "Settings", value_name = "CRON|off")]
    cleanup_schedule: Option<String>,
    /// Repository as for restic: s3:HOST/BUCKET, sftp:USER@HOST:PATH, rest:URL, or an absolute path
    #[arg(value_name = "URL", requires = "password_file", required_unless_present = "replace")]
    repository: Option<String>,
}

/// Runs a command of this group.
pub async fn run(command: Command, mut session: Session) -> Result<(), Failure> {
    match command {
        Command::Add(add) => add.run(&mut session).await,
        Command::Inspect(inspect) => inspect.run(&mut session).await,
        Command::Remove => remove(&mut session).await,
    }
}

impl Add {
    async fn run(&self, session: &mut Session) -> Result<(), Failure> {
        let access = self.repository.as_ref().map(|url| self.access.read(url)).transpose()?;
        let settings = RepositorySettings {
            schedule: self.schedule.clone().unwrap_or_default(),
            keep: self.keep.clone().unwrap_or_default(),
            check_schedule: self.check_schedule.clone().unwrap_or_default(),
            cleanup_schedule: self.cleanup_schedule.clone().unwrap_or_default(),
        };
        let added = store(&session.connection, access.clone(), settings, self.replace).await?;
        let Some(access) = access else {
            return session
                .output
                .line(one_line(&format!("Stored the settings of {}.", added.url)));
        };
        let verb = if added.is_new { "Initialized" } else { "Opened" };
        session.output.line(one_line(&format!("{verb} the repository {}.", added.url)))?;
        // The repository is stored, so the advice is printed also if this call fails.
        let spec = cluster(&session.connection).await.ok().and_then(|found| found.spec);
        let encryption = spec.and_then(|spec| spec.encryption_config);
        let is_locked = encryption.is_some_and(|encryption| encryption.auto_lock_managers);
        for line in self.advice(&access, &added.url, is_locked) {
            session.output.line(line)?;
        }
        if self.replace
            && added.statuses.iter().all(|status| status.volume.is_empty() || status.last.is_none())
        {
            eprintln!("Note: 'skep backup run' saves the volumes there before their next due time");
        }
        let first = async {
            let started = start::swarm_backup(&session.connection).await?;
            runs::finish(session, started, &self.wait).await
        };
        first.await.inspect_err(|_| {
            eprintln!("Note: the repository stays added; see 'skep backup status'");
        })
    }

    /// Returns lines that tell the operator which credentials to keep, and how to rebuild the swarm
    /// with them.
    fn advice(&self, access: &ResticAccess, shown_url: &str, is_locked: bool) -> Vec<String> {
        let has_variables = !access.environment.is_empty();
        let url = if shown_url == access.url { "the URL" } else { "the URL with its password" };
        let mut kept = vec![url, "the password of the repository"];
        kept.extend(access.environment.keys().map(String::as_str));
        kept.extend((!access.ssh_key.is_empty()).then_some("the SSH key"));
        kept.extend((!access.ca_certificates.is_empty()).then_some("the CA's certificate"));
        kept.extend(is_locked.then_some("the unlock key of the swarm"));

        let options = self.access.words(has_variables);
        let rebuild = ["skep", "backup", "restore", "--new-machines", "--repository", shown_url];
        let rebuild = command(rebuild.into_iter().chain(options.iter().map(String::as_str)));
        let mut lines = vec![
            one_line(&format!("Keep these outside the swarm: {}.", kept.join(", "))),
            "Without the password, nobody can read the backups. To rebuild the swarm on a new machine:"
                .to_owned(),
            format!("\n    {}\n", one_line(&rebuild)),
        ];
        if access.url.starts_with('/') || access.url.starts_with("local:") {
            lines.push(
                "Each manager and each machine with volumes needs this folder mounted at the same path."
                    .to_owned(),
            );
        }
        lines
    }
}

/// Lets the leader open and store a repository, and prints its warnings.
pub async fn store(
    connection: &Connection,
    access: Option<ResticAccess>,
    settings: RepositorySettings,
    replace: bool,
) -> Result<RepositorySummary, Failure> {
    let request = AddRepositoryRequest { access, settings: Some(settings), replace };
    let reply = connection.repository().add_repository(slow_request(connection, request)).await;
    let added = reply.map_err(failed("add the repository"))?.into_inner();
    added.warnings.iter().for_each(|text| crate::warn(text));
    Ok(added)
}

async fn remove(session: &mut Session) -> Result<(), Failure> {
    let request = session.connection.request(RemoveRepositoryRequest {});
    let reply = session.connection.repository().remove_repository(request).await;
    reply.map_err(failed("remove the repository"))?;
    session.output.line("The swarm no longer uses the repository. Its backups stay there.")
}
