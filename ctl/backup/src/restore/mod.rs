//! `skep backup restore`: sends a backup to a daemon that is in no swarm, or restores single
//! objects.

mod new_machines;
mod rehearsal;
mod source;

use std::iter;

use bytes::Bytes;
use futures::stream;
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    session::Session,
    wait::Wait,
};
use skep_ctl_operations::{backup::summary, cluster::cluster};
use skep_proto::{
    skep::{
        BackupFacts, BackupRepository, ListUsersRequest, RepositorySettings, ResticAccess,
        RestoreBackupRequest, RestoreOptions,
    },
    swarmkit::StoreSnapshot,
};
use skep_records::Typed as _;
use tonic::Request;

use self::{
    new_machines::OldMachines,
    source::{Loaded, Source},
};
use crate::{repository, selected, selector::Selector, volumes, warn};

/// Content in a message: few messages, and below the most that the daemon takes.
const PART_BYTES: usize = 1 << 20;
const LOCKED: &str = "The swarm is locked: after each start of a manager, run 'skep swarm unlock'.";

/// Restore the swarm, or single objects of it, from a file or a repository
///
/// The swarm comes back with this daemon as its only manager. Workers that know the address connect
/// by themselves, and keep their containers. With --only, objects are created or updated in the
/// running swarm. For the data of volumes, see 'skep volume restore --help'.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep backup restore swarm.backup
  skep backup restore --new-machines --repository s3:s3.example.org/backups --password-file password
  skep backup restore --only service/web --with-missing swarm.backup")]
pub struct Restore {
    /// Prove that the backup restores, in a temporary folder of the daemon; changes nothing. With
    /// --repository, list all data with its newest backup, and fail if some has none
    #[arg(long, conflicts_with_all = ["only", "force", "advertise_addr", "availability"])]
    rehearse: bool,
    /// Restore the swarm although managers of it still run; they keep their own state until you
    /// stop them
    #[arg(long, conflicts_with = "only")]
    force: bool,
    /// Remove all nodes of the backup, because their machines are gone; a machine that still runs
    /// must then leave and join again
    #[arg(long, conflicts_with_all = ["only", "force", "rehearse"])]
    new_machines: bool,
    /// Address that other nodes use to reach this one [default: that of skepd]
    #[arg(long, value_name = "HOST[:PORT]", conflicts_with = "only")]
    advertise_addr: Option<String>,
    /// Availability of this node: active, pause or drain [default: that of skepd]
    #[arg(long, value_name = "AVAILABILITY", conflicts_with = "only")]
    availability: Option<String>,
    /// Object to restore in the running swarm: service/NAME, network/NAME, secret/NAME or
    /// config/NAME; can be repeated
    #[arg(long, value_name = "KIND/NAME")]
    only: Vec<Selector>,
    /// With --only: restore also missing networks, secrets and configs of services
    #[arg(long, requires = "only")]
    with_missing: bool,
    /// With --only: show the changes without applying them
    #[arg(long, requires = "only")]
    dry_run: bool,
    #[command(flatten)]
    source: Source,
}

impl Restore {
    /// Returns whether the whole swarm is restored, because `--only` selects no objects.
    pub(crate) fn is_whole(&self) -> bool {
        self.only.is_empty()
    }

    /// Restores the swarm, or objects.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let mut loaded = self.source.load().await?;
        let objects = loaded.objects();
        if !self.only.is_empty() {
            let options = selected::Options {
                wanted: self.only,
                with_missing: self.with_missing,
                dry_run: self.dry_run,
            };
            return selected::restore(&mut session, objects?, options).await;
        }
        let stored = objects.as_ref().ok().and_then(stored_repository);
        let data = match (&objects, loaded.listed.take()) {
            (Ok(objects), Some((catalog, state))) => {
                Some(rehearsal::data(objects, catalog, &state))
            }
            _ => None,
        };
        let mut old_machines = if self.rehearse && loaded.access.is_some() {
            objects?;
            None
        } else if self.new_machines {
            Some(OldMachines::new(objects?))
        } else {
            // The daemon decides whether the content can be used: it may be newer than this
            // program.
            let pins = objects.map(|objects| volumes::pins(&objects));
            for line in volumes::of_swarm(&pins.unwrap_or_default()) {
                eprintln!("{}", one_line(&line));
            }
            None
        };
        let Loaded { facts, content, access, .. } = loaded;
        let options = RestoreOptions {
            facts: Some(facts.clone()),
            force: self.force,
            advertise_addr: self.advertise_addr.unwrap_or_default(),
            availability: self.availability.unwrap_or_default(),
        };
        let first = RestoreBackupRequest { options: Some(options), content: Bytes::new() };
        let mut content = Bytes::from(content);
        let parts = iter::from_fn(move || {
            let part = content.split_to(content.len().min(PART_BYTES));
            (!part.is_empty()).then_some(RestoreBackupRequest { options: None, content: part })
        });
        let request = Request::new(stream::iter(iter::once(first).chain(parts)));
        if self.rehearse {
            let reply = session.connection.restore().rehearse_restore(request).await;
            reply.map_err(Failure::call("rehearse the restore"))?;
            session
                .output
                .line(format!("The backup restores: {}. Nothing was changed.", summary(&facts)))?;
            session
                .output
                .line(format!("Workers would look for a manager at {}.", addresses(&facts)))?;
            return data.map_or(Ok(()), |data| rehearsal::report(&mut session.output, &data?));
        }

        let reply = session.connection.restore().restore_backup(request).await;
        let node_id = reply.map_err(Failure::call("restore the swarm"))?.into_inner().node_id;
        session.output.line(format!("Restored {}.", summary(&facts)))?;
        warn_about_users(&session.connection).await;
        let warning = data.and_then(|data| match data {
            Ok(data) => rehearsal::unclaimed_warning(&data),
            Err(error) => Some(error.to_string()),
        });
        if let Some(warning) = warning {
            warn(&warning);
        }
        let removed = match &mut old_machines {
            Some(old_machines) => old_machines.remove(&mut session).await,
            None => Ok(()),
        };
        let changed = access.filter(|access| !is_stored(access, stored.as_ref()));
        update_repository(&session.connection, changed).await;

        let Some(old_machines) = old_machines else {
            return print_next_steps(&mut session, &facts, &node_id).await;
        };
        // The operator needs the next steps also if some nodes are left.
        if facts.locked {
            session.output.line(LOCKED)?;
        }
        for line in old_machines.next_steps(&session.connection).await? {
            session.output.line(line)?;
        }
        removed
    }
}

async fn warn_about_users(connection: &Connection) {
    let users =
        connection.users().list_users(connection.request(ListUsersRequest::default())).await;
    if users
        .is_ok_and(|users| users.get_ref().users.iter().any(|user| !user.credentials.is_empty()))
    {
        warn(
            "users have the roles and credentials of the backup, also those that were revoked since. Check them with 'skep user ls'.",
        );
    }
}

fn stored_repository(objects: &StoreSnapshot) -> Option<BackupRepository> {
    let stored = objects.resources.iter().find(|resource| resource.kind == BackupRepository::KIND);
    skep_records::decode(stored?).ok()
}

/// Returns whether the backup has this access already. To store it takes seconds, because restic
/// derives a key for each of the steps.
fn is_stored(access: &ResticAccess, stored: Option<&BackupRepository>) -> bool {
    let old = stored.and_then(|stored| stored.access.as_ref());
    old.is_some_and(|old| *old == ResticAccess { key_id: old.key_id.clone(), ..access.clone() })
}

/// Gives the restored swarm the access that has just worked: the URL or the keys may have changed
/// since the backup.
async fn update_repository(connection: &Connection, access: Option<ResticAccess>) {
    let Some(access) = access else { return };
    let stored = async {
        // The new manager may not lead yet.
        Wait::new(None, false).retry(async || cluster(connection).await).await?;
        repository::store(connection, Some(access), RepositorySettings::default(), true).await
    };
    if let Err(failure) = stored.await {
        warn(&format!(
            "the swarm keeps the repository's URL and keys from the backup: {failure}. To change \
             them, run 'skep backup repository add --replace --password-file FILE URL'."
        ));
    }
}

fn addresses(facts: &BackupFacts) -> String {
    facts.managers.iter().map(|manager| manager.addr.as_str()).collect::<Vec<_>>().join(", ")
}

/// Prints the instructions for a swarm whose other machines may come back.
async fn print_next_steps(
    session: &mut Session,
    facts: &BackupFacts,
    node_id: &str,
) -> Result<(), Failure> {
    let addr = session.connection.status().await?.advertise_addr;
    let has_others =
        facts.objects.get("node").is_some_and(|nodes| *nodes > facts.managers.len() as u64);
    if has_others && facts.managers.iter().all(|manager| manager.addr != addr) {
        warn(&format!(
            "workers on other machines look for a manager at {}, and this one is at {addr}. Start a manager at one of those addresses, or let the workers leave and join again.",
            addresses(facts)
        ));
    }

    let mut lines = vec![format!("This node, {node_id}, is the only manager.")];
    if facts.locked {
        lines.push(LOCKED.into());
    }

    let former: Vec<&str> = facts.managers.iter().map(|manager| manager.node_id.as_str()).collect();
    lines.push(
        "Add the other managers with the command that 'skep swarm join-token manager' prints."
            .into(),
    );
    lines.push("A machine that has not joined again becomes a worker in the next step, and stops its node.role==manager tasks.".into());
    lines.push(format!(
        "Then remove the former managers: skep node rm --force {}",
        former.join(" ")
    ));
    lines.push(
        "In a minute, run 'skep doctor': it names the nodes that cannot come back, and why.".into(),
    );
    if has_others {
        lines.push("If all old machines are gone, remove all their nodes, as --new-machines would have done, and run 'skep volume restore --all'.".into());
    }

    lines.iter().try_for_each(|line| session.output.line(line))
}
