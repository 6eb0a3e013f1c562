//! `skep volume move` and `cancel`.

use std::time::Duration;

use skep_ctl_base::{
    errors::{Failure, one_line},
    name_arg::NameArg,
    output::bytes,
    resolve::resolve_node,
    session::Session,
    stored,
    wait::is_transient,
};
use skep_ctl_operations::{
    repository::{self, runs},
    wait::WaitOptions,
};
use skep_diagnosis::finding::command;
use skep_input::duration::duration;
use skep_proto::skep::{
    CancelVolumeOperationsRequest, MoveVolumesRequest, VolumeOperation, volume_operation::Phase,
};

use super::{
    NodeOption,
    follow::{downtime, until_done, until_ended},
    slow_request,
};

/// Move volumes and their tasks to another node
///
/// The data is copied while the tasks run. They stop only for the last changes. The old copy stays
/// until you remove it.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep volume move shop_db --to node-2")]
pub struct Move {
    /// Node to move them to
    #[arg(long, value_name = "NODE", add = NameArg::NODE)]
    to: String,
    #[command(flatten)]
    node: NodeOption,
    /// Replace the data that the target has under these names, such as an old copy; see 'skep
    /// volume restore --kept'
    #[arg(long)]
    replace: bool,
    /// Also move tasks that write to bind mounts or anonymous volumes, without that data
    #[arg(long)]
    leave_data_behind: bool,
    /// Give up when the tasks have been stopped for this time [default: 15m]
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    max_downtime: Option<Duration>,
    /// Only check the move, and print what it would do
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    wait: WaitOptions,
    /// Names of the volumes; those that one task mounts move together
    #[arg(required = true)]
    volumes: Vec<String>,
}

/// Cancel each move, export, import, backup, restore or job of a volume, and start its tasks again
#[derive(Debug, clap::Args)]
pub struct Cancel {
    /// Timeout for the operation to end; exit code 3 on timeout
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    wait: Option<Duration>,
    /// Name of the volume
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    volume: String,
}

impl Move {
    pub(super) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let request = MoveVolumesRequest {
            names: self.volumes,
            from_node_ids: vec![self.node.id(&session.connection).await?],
            to_node_id: resolve_node(&session.connection, &self.to).await?.id,
            replace: self.replace,
            leave_data_behind: self.leave_data_behind,
            max_downtime: self.max_downtime.and_then(|limit| limit.try_into().ok()),
            dry_run: self.dry_run,
        };
        run(&mut session, request, &self.wait).await.map(drop)
    }
}

/// Starts moves, waits for all of them, and prints a line for each. Returns the volumes.
pub async fn run(
    session: &mut Session,
    request: MoveVolumesRequest,
    wait: &WaitOptions,
) -> Result<Vec<String>, Failure> {
    let (Session { connection, output }, dry_run) = (session, request.dry_run);
    let what =
        if request.names.is_empty() { "the volumes".to_owned() } else { request.names.join(", ") };
    let reply = connection.volumes().move_volumes(slow_request(connection, request)).await;
    let operations = reply.map_err(Failure::call(format!("move {what}")))?.into_inner().operations;

    let mut failures = Vec::new();
    for operation in &operations {
        if dry_run || wait.is_detached() {
            output.line(summary(operation, if dry_run { "would move" } else { "is moving" }))?;
            continue;
        }
        match until_done(connection, operation, wait).await {
            Ok(done) => {
                output.line(summary(&done, "moved"))?;
                for name in done.volumes.iter().filter(|_| !wait.is_quiet()) {
                    let remove = command(["skep", "volume", "rm", "--node", &done.hostname, name]);
                    eprintln!("To delete the old copy: {}", one_line(&remove));
                }
            }
            Err(failure @ Failure::Invalid(_)) => failures.push(failure),
            Err(failure) => return Err(failure),
        }
    }

    stored::all_done(failures)?;
    Ok(operations.into_iter().flat_map(|operation| operation.volumes).collect())
}

fn summary(operation: &VolumeOperation, verb: &str) -> String {
    let VolumeOperation { volumes, hostname, to_hostname, size_bytes, .. } = operation;
    let (names, size) = (volumes.join(", "), bytes(*size_bytes));
    one_line(&format!(
        "{names} ({size}) {verb} from {hostname} to {to_hostname}{}",
        downtime(operation)
    ))
}

impl Cancel {
    pub(super) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let (Session { connection, output }, name) = (&mut session, self.volume);
        let cancelled_runs = match repository::cancel(connection, &name).await {
            Err(failure) if repository::is_absent(&failure) => Vec::new(),
            cancelled => cancelled?,
        };
        let request = connection.request(CancelVolumeOperationsRequest { name: name.clone() });
        let operations = match connection.volumes().cancel_volume_operations(request).await {
            Ok(reply) => reply.into_inner().operations,
            // A backup or a restore has an operation only in some of its phases.
            Err(status) if !cancelled_runs.is_empty() && !is_transient(status.code()) => Vec::new(),
            Err(status) => {
                return Err(Failure::call(format!("cancel the operation on {name}"))(status));
            }
        };
        for operation in operations {
            let ended =
                until_ended(connection, &operation, &WaitOptions::attached(self.wait, true))
                    .await?;
            let what = format!("the {} of {}", ended.kind().word(), ended.volumes.join(", "));
            if ended.phase() == Phase::Done {
                return Err(Failure::Invalid(format!(
                    "{what} was done before it could be cancelled"
                )));
            }
            output.line(one_line(&format!("{what}: {}", ended.message)))?;
        }
        runs::finish_cancelled(&mut session, cancelled_runs, self.wait).await
    }
}
