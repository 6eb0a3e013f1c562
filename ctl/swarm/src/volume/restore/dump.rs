//! Writes a backup that is the output of a command to a file, or to standard output.

use std::fmt::Display;

use skep_ctl_base::{
    connect::Connection,
    console::{interrupted, is_captured},
    errors::{Failure, one_line},
    output::bytes,
    session::Session,
};
use skep_ctl_operations::repository::{self, failed, rows::age, runs::warn_of_backup};
use skep_proto::skep::{Backup, ReadBackupRequest, backup::Kind};

use super::Restore;
use crate::volume::destination::Destination;

/// Returns the backup that the options select, if it is a dump. The leader reports all other
/// mistakes.
pub async fn find(connection: &Connection, options: &Restore) -> Result<Option<Backup>, Failure> {
    let [volume] = options.volumes.as_slice() else { return Ok(None) };
    let id = options.id.as_deref().unwrap_or_default().to_ascii_lowercase();
    let mut backups = repository::backups(connection, volume, !id.is_empty()).await?;
    backups.retain(|backup| {
        backup.id.starts_with(&id) && options.slot.is_none_or(|slot| slot == backup.slot)
    });

    let is_meant =
        |backup: &&Backup| backup.kind() == Kind::Dump && (!backup.is_foreign || !id.is_empty());
    let Some(newest) = backups.first().filter(is_meant) else { return Ok(None) };

    if let Some(other) = backups
        .iter()
        .filter(|other| other.created_at > newest.created_at)
        .max_by_key(|other| other.created_at)
    {
        let Backup { hostname, .. } = other;
        crate::volume::warn(&format!(
            "another copy of this swarm has saved {volume} later, on {hostname}; '--id {}' writes that",
            other.short_id()
        ));
    }

    // Refuse an ambiguous choice.
    let why = if !id.is_empty() && backups.len() > 1 {
        format!("several backups have an ID that begins with {id}; give more digits")
    } else if backups.iter().any(|backup| backup.slot != newest.slot) {
        format!("several replicas have backups of {volume}; choose one with --slot")
    } else {
        return Ok(Some(newest.clone()));
    };
    Err(Failure::Invalid(one_line(&why)))
}

pub async fn write(session: &mut Session, options: &Restore, dump: &Backup) -> Result<(), Failure> {
    let what = one_line(&format!(
        "dump {} of {} ({}, {})",
        dump.short_id(),
        dump.volume,
        bytes(dump.size_bytes),
        age(dump.created_at)
    ));
    // The dashboard would keep all of it in memory.
    if is_captured() {
        return Err(Failure::Invalid(format!("{what} goes to a file; run this in a terminal")));
    }
    warn_of_backup(&dump.volume, dump);
    if options.dry_run {
        return session.output.line(format!("The {what} would be written"));
    }
    let mut destination = Destination::open(options.output.as_deref())?;
    tokio::select! {
        result = download(&session.connection, dump, &mut destination) => result?,
        () = interrupted() => return Err(incomplete("interrupted")),
    }
    destination.finish()?;
    if !options.wait.is_quiet() {
        eprintln!("Wrote {what}. The volume is unchanged.");
    }
    Ok(())
}

async fn download(
    connection: &Connection,
    dump: &Backup,
    destination: &mut Destination,
) -> Result<(), Failure> {
    const DOING: &str = "read the dump";
    // A large dump takes long, so the call has no deadline.
    let reply =
        connection.repository().read_backup(ReadBackupRequest { id: dump.id.clone() }).await;
    let mut parts = reply.map_err(failed(DOING))?.into_inner();
    while let Some(part) = parts.message().await.map_err(failed(DOING))? {
        destination.write(&part.data).map_err(incomplete)?;
        if part.is_end {
            return Ok(());
        }
    }
    Err(incomplete("the manager has ended the stream"))
}

fn incomplete(why: impl Display) -> Failure {
    Failure::Invalid(format!("the dump is incomplete: {why}"))
}
