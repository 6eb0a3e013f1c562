//! Waits for the end of an operation, with its progress on standard error.

use std::time::{Duration, SystemTime};

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    output::bytes,
    wait::{Messages, Progress},
};
use skep_ctl_operations::wait::WaitOptions;
use skep_proto::skep::{
    ListVolumeOperationsRequest, VolumeOperation,
    volume_operation::{Kind, Phase},
};
use tokio::time::Instant;

/// The interval between two lines that differ only in their numbers.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Returns the operation when it is done, and fails if it ends otherwise.
pub async fn until_done(
    connection: &Connection,
    operation: &VolumeOperation,
    wait: &WaitOptions,
) -> Result<VolumeOperation, Failure> {
    let ended = until_ended(connection, operation, wait).await?;
    // An operation can also fail after it has replaced data.
    if operation.may_replace && !wait.is_quiet() {
        super::kept::print_hints(connection, &ended.volumes, ended.transfer_id).await;
    }
    if ended.phase() == Phase::Done {
        return Ok(ended);
    }
    Err(Failure::Invalid(one_line(&format!(
        "the {} of {} has failed: {}",
        ended.kind().word(),
        ended.volumes.join(", "),
        ended.message
    ))))
}

pub async fn until_ended(
    connection: &Connection,
    operation: &VolumeOperation,
    wait: &WaitOptions,
) -> Result<VolumeOperation, Failure> {
    let (kind, name) =
        (operation.kind().word(), operation.volumes.first().cloned().unwrap_or_default());
    let hint = format!(
        "it continues; see 'skep volume inspect {name}', or run 'skep volume cancel {name}'"
    );
    let messages = Messages {
        timed_out: format!("the {kind} did not end"),
        interrupted: format!("interrupted during the {kind}; {hint}"),
        hint,
    };

    let (mut shown, mut shown_at) = (VolumeOperation::default(), Instant::now());
    let poll = async || {
        let now = get(connection, operation.number).await?;
        if now.has_ended() {
            return Ok(Progress::Done(now));
        }

        // Print a line for a new phase or message, and for copied bytes every `PROGRESS_INTERVAL`.
        let has_progress =
            now.copied_bytes != shown.copied_bytes && shown_at.elapsed() >= PROGRESS_INTERVAL;
        if !has_progress && now.phase == shown.phase && now.message == shown.message {
            return Ok(Progress::Running(String::new()));
        }
        let line = format!("{}: {}", now.volumes.join(", "), one_line(&progress(&now)));
        (shown, shown_at) = (now, Instant::now());
        Ok(Progress::Running(line))
    };

    wait.start().until(messages, poll).await
}

async fn get(connection: &Connection, number: u64) -> Result<VolumeOperation, Failure> {
    let request = connection.request(ListVolumeOperationsRequest {});
    let listed = connection.volumes().list_volume_operations(request).await;
    let listed = listed.map_err(Failure::call("follow the operation"))?.into_inner();
    let found = listed.operations.into_iter().find(|operation| operation.number == number);
    found.ok_or_else(|| {
        Failure::Invalid("the record of the operation is gone; see 'skep volume ls'".into())
    })
}

/// Describes the current step of an operation.
pub fn progress(operation: &VolumeOperation) -> String {
    let VolumeOperation { size_bytes, copied_bytes, to_hostname, message, service_names, .. } =
        operation;
    let services =
        if service_names.is_empty() { "no tasks".to_owned() } else { service_names.join(", ") };
    match (operation.phase(), operation.kind()) {
        _ if !message.is_empty() => message.clone(),
        (Phase::Copying, _) if copied_bytes > size_bytes => {
            format!("copying changes, {}", bytes(copied_bytes - size_bytes))
        }
        (Phase::Copying, _) => {
            format!("copying, {} of {}", bytes(*copied_bytes), bytes(*size_bytes))
        }
        (Phase::Stopping, _) if service_names.is_empty() => "locking".into(),
        (Phase::Starting, _) if service_names.is_empty() => "unlocking".into(),
        (Phase::Stopping, _) => format!("stopping {services}"),
        (Phase::Stopped, Kind::Move | Kind::Snapshot) => {
            "copying the last changes, and verifying".into()
        }
        (Phase::Stopped, Kind::Import) => "replacing the data".into(),
        (Phase::Stopped, Kind::Job) => format!("running, with {services} stopped"),
        (Phase::Starting, _) => format!("starting {services} on {to_hostname}"),
        (phase, _) => phase.word().into(),
    }
}

/// Formats a message suffix that names the services that an operation has stopped, or would stop.
pub fn downtime(operation: &VolumeOperation) -> String {
    let [stopped, restarted] =
        [operation.stopped_at, operation.restarted_at].map(|at| SystemTime::try_from(at?).ok());
    let services = operation.service_names.join(", ");
    match stopped.zip(restarted) {
        _ if services.is_empty() => String::new(),
        Some((from, to)) => format!(
            ", with {services} stopped for {:.1}s",
            to.duration_since(from).unwrap_or_default().as_secs_f64()
        ),
        None => format!(", with a restart of {services}"),
    }
}
