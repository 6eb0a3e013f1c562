//! The swarm's repository for backups, for `skep backup` and `skep volume`.
//!
//! `runs` waits for the work with it, and `rows` shows its backups.

pub mod rows;
pub mod runs;

use std::time::Duration;

use skep_ctl_base::{connect::Connection, errors::Failure};
use skep_proto::skep::{
    Backup, BackupRun, CancelBackupRunsRequest, GetRepositoryRequest, ListBackupsRequest,
    RepositorySummary,
};
use tonic::{Code, Request, Status};

/// restic retries for minutes before it says why a repository cannot be reached.
const RESTIC_TIMEOUT_MIN: Duration = Duration::from_secs(30 * 60);

/// A request for which the leader runs restic.
pub fn slow_request<T>(connection: &Connection, message: T) -> Request<T> {
    connection.request_within(message, connection.timeout().max(RESTIC_TIMEOUT_MIN))
}

/// Converts an error like [`Failure::call`], and adds advice if the leader lacks the service.
pub fn failed(doing: impl Into<String>) -> impl FnOnce(Status) -> Failure {
    let failure = Failure::call(doing.into());
    move |status| match status.code() {
        Code::Unimplemented => {
            failure(Status::unimplemented("the leader is a stock manager; finish the takeover"))
        }
        _ => failure(status),
    }
}

/// Whether a call has failed because the swarm has no repository, or cannot have one.
pub fn is_absent(failure: &Failure) -> bool {
    matches!(failure.code(), Some(Code::NotFound | Code::Unimplemented))
}

/// Fetches the repository's settings and last results. The repository itself is not contacted.
pub async fn summary(connection: &Connection) -> Result<RepositorySummary, Failure> {
    read_summary(connection, false).await
}

/// Reads the repository's settings and last results, together with the list of all local data.
pub async fn summary_with_data(connection: &Connection) -> Result<RepositorySummary, Failure> {
    read_summary(connection, true).await
}

async fn read_summary(
    connection: &Connection,
    with_local_data: bool,
) -> Result<RepositorySummary, Failure> {
    let request = connection.request(GetRepositoryRequest { with_local_data });
    let reply = connection.repository().get_repository(request).await;
    Ok(reply.map_err(failed("read the settings of the repository"))?.into_inner())
}

/// Lists the backups of a volume, newest first. An empty name selects all backups.
pub async fn backups(
    connection: &Connection,
    volume: &str,
    all_swarms: bool,
) -> Result<Vec<Backup>, Failure> {
    let request = ListBackupsRequest { volume: volume.to_owned(), all_swarms };
    let reply = connection.repository().list_backups(slow_request(connection, request)).await;
    Ok(reply.map_err(failed("list the backups"))?.into_inner().backups)
}

/// Asks the runs of a volume to end, and returns them. An empty name means all runs.
pub async fn cancel(connection: &Connection, volume: &str) -> Result<Vec<BackupRun>, Failure> {
    let request = connection.request(CancelBackupRunsRequest { volume: volume.to_owned() });
    let reply = connection.repository().cancel_backup_runs(request).await;
    Ok(reply.map_err(failed("cancel backups and restores"))?.into_inner().runs)
}
