//! The backup before a deployment with a new image. An application may migrate any database of its
//! stack, so all data of the stack is saved, as before an automatic update.

use std::time::Duration;

use skep_ctl_base::{
    connect::Connection,
    console::was_interrupted,
    errors::{Failure, one_line},
    objects::Stored as _,
    session::Session,
};
use skep_ctl_operations::{
    repository::{self, failed, runs},
    wait::WaitOptions,
};
use skep_objects::{backups::BackupPolicy, volumes::spec_name};
use skep_proto::{
    skep::{
        BackupRun, BackupStatus, DeploymentRequest, StartBackupRunsRequest,
        backup_run::{Kind, Mode},
        deployment_request::Source,
    },
    swarmkit::Service,
};
use skep_resources::image_updates::image_of;

use super::{RolloutOptions, list::services};

/// Data whose last backup has taken longer is not saved again.
const QUICK_SECONDS_MAX: i64 = 30;
/// The deployment waits at most this long.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(60);

/// Saves the data of the stack if a service gets another image. A backup that fails does not stop
/// the deployment, which may be the fix for an outage.
pub async fn save_before_new_images(
    session: &mut Session,
    request: &DeploymentRequest,
    rollout: &RolloutOptions,
) -> Result<(), Failure> {
    let running = services(&session.connection, &request.stack).await?;
    if !has_new_image(request, &running) {
        return Ok(());
    }

    let wait = WaitOptions::attached(Some(BACKUP_TIMEOUT), true);
    let saved = async {
        let started = start(&session.connection, &running, rollout.is_quiet()).await?;
        runs::finish(session, started, &wait).await
    };
    match saved.await {
        Err(failure) if was_interrupted() => return Err(failure),
        Err(failure) if repository::is_absent(&failure) => {}
        Err(failure) => eprintln!(
            "Warning: the new image gets no backup first: {}",
            one_line(&failure.to_string())
        ),
        Ok(()) => {}
    }
    Ok(())
}

fn has_new_image(request: &DeploymentRequest, running: &[Service]) -> bool {
    let Some(Source::File(file)) = &request.source else { return false };
    file.services.iter().flat_map(|service| &service.spec).any(|spec| {
        let live = running.iter().find(|live| live.name() == spec_name(spec));
        let (old, new) =
            (live.map(|live| image_of(live.task_spec())), image_of(spec.task.as_deref()));
        // A tag without a digest keeps the digest that runs.
        old.is_some_and(|old| old != new && old.split('@').next() != Some(new))
    })
}

/// Starts the backups of these services that take only seconds, and stop no task.
async fn start(
    connection: &Connection,
    running: &[Service],
    is_quiet: bool,
) -> Result<Vec<BackupRun>, Failure> {
    let mut statuses = repository::summary(connection).await?.statuses;
    let policy = |status: &BackupStatus| {
        let service = running.iter().find(|service| service.name() == status.service_name)?;
        BackupPolicy::with_repository(service.spec.as_ref()?)
    };
    statuses.retain(|status| status.kind() == Kind::Volumes && policy(status).is_some());
    let is_quick = |status: &BackupStatus| {
        let seconds = status.last.as_ref().map_or(0, |last| status.succeeded_at - last.created_at);
        seconds <= QUICK_SECONDS_MAX
            && policy(status).is_some_and(|policy| policy.mode != Mode::Stop)
    };
    let (quick, slow): (Vec<_>, Vec<_>) = statuses.into_iter().partition(is_quick);
    let [volumes, slow] =
        [quick, slow].map(|all| Vec::from_iter(all.into_iter().map(|status| status.volume)));

    if !slow.is_empty() && !is_quiet {
        let names = one_line(&slow.join(" "));
        eprintln!(
            "Note: backups that take long or stop tasks are not made before a new image; 'skep backup run {names}' makes them"
        );
    }
    if volumes.is_empty() {
        return Ok(Vec::new());
    }
    let request = StartBackupRunsRequest { kind: Kind::Volumes.into(), volumes, read_all: false };
    let reply = connection.repository().start_backup_runs(connection.request(request)).await;
    Ok(reply.map_err(failed("start the backup"))?.into_inner().runs)
}
