//! Downloads a backup from a manager, for `skep backup create` and before a takeover.

use std::{
    io::Write,
    path::Path,
    time::{Duration, UNIX_EPOCH},
};

use skep_backup_file::{BackupError, NewFile, Passphrase, Writer};
use skep_ctl_base::{connect::Connection, errors::Failure, output::bytes};
use skep_proto::skep::{BackupFacts, BackupPart, CreateBackupRequest};
use tonic::{Request, Streaming};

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
pub async fn receive(
    connection: &Connection,
    out: impl Write,
    passphrase: Option<&Passphrase>,
    failed: impl Fn(BackupError) -> Failure + Copy,
) -> Result<BackupFacts, Failure> {
    const DOING: &str = "back up the swarm";
    // No deadline is set: a large backup may take long, and the daemon limits its own wait for a
    // leader.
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

/// Summarizes a backup: its numbers of nodes, services and tasks, and its time.
pub fn summary(facts: &BackupFacts) -> String {
    let of = |kind: &str| match facts.objects.get(kind).copied().unwrap_or_default() {
        1 => format!("1 {kind}"),
        count => format!("{count} {kind}s"),
    };
    let time = created_at(facts);
    format!("{}, {} and {} at {time}", of("node"), of("service"), of("task"))
}

/// Formats the time of the backup in RFC 3339.
pub fn created_at(facts: &BackupFacts) -> String {
    let since = Duration::from_secs(u64::try_from(facts.created_at).unwrap_or_default());
    let time = UNIX_EPOCH.checked_add(since).unwrap_or(UNIX_EPOCH);
    humantime::format_rfc3339_seconds(time).to_string()
}
