//! Waits for the end of an operation, with its progress on standard error.

use std::time::SystemTime;

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    output::bytes,
};
use skep_ctl_operations::wait::WaitOptions;
use skep_proto::skep::{
    VolumeOperation,
    volume_operation::{Kind, Phase},
};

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
    let what = format!("the {}", operation.kind().word());
    let name = operation.volumes.first().cloned().unwrap_or_default();
    let advice = format!("see 'skep volume inspect {name}', or run 'skep volume cancel {name}'");
    let list = async || {
        let listed = connection
            .volumes()
            .list_volume_operations(connection.request(Default::default()))
            .await;
        Ok(listed.map_err(Failure::call("follow the operation"))?.into_inner().operations)
    };
    let line = |now: &VolumeOperation| format!("{}: {}", now.volumes.join(", "), progress(now));
    Ok(wait.until_ended(vec![operation.clone()], (&what, &advice), list, line).await?.remove(0))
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
