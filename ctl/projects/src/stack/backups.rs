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
        BackupRun, DeploymentRequest, StartBackupRunsRequest,
        backup_run::{Kind, Mode},
        deployment_request::Source,
        local_data::Coverage,
    },
    swarmkit::{Service, ServiceSpec},
};
use skep_records::image_updates::image_of;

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
        // A tag without a digest keeps the digest that runs.
        let wanted = image_of(spec.task.as_deref());
        let has_it = |service: &Service| {
            let image = image_of(service.task_spec());
            image == wanted || image.split('@').next() == Some(wanted)
        };
        match running.iter().find(|live| live.name() == spec_name(spec)) {
            Some(live) => !has_it(live),
            // A new service, such as a tool for migrations, may work on the data of the others.
            None => !running.is_empty() && !running.iter().any(has_it),
        }
    })
}

/// Starts the backups of these services that take only seconds, and stop no task.
async fn start(
    connection: &Connection,
    running: &[Service],
    is_quiet: bool,
) -> Result<Vec<BackupRun>, Failure> {
    let summary = repository::summary_with_data(connection).await?;
    let (mut volumes, mut slow) = (Vec::new(), Vec::new());
    for data in summary.local_data.iter().filter(|data| data.coverage() == Coverage::Saved) {
        let users =
            running.iter().filter(|it| data.service_names.iter().any(|name| name == it.name()));
        let specs = Vec::from_iter(users.flat_map(|service| &service.spec));
        if specs.is_empty() {
            continue;
        }

        let mut statuses = summary.statuses.iter().filter(|status| status.volume == data.name);
        let takes_long = statuses.any(|status| {
            status
                .last
                .as_ref()
                .is_some_and(|last| status.succeeded_at - last.created_at > QUICK_SECONDS_MAX)
        });

        if takes_long || specs.into_iter().any(needs_stop) {
            slow.push(data.name.clone());
        } else {
            volumes.push(data.name.clone());
        }
    }

    if !slow.is_empty() && !is_quiet {
        let names = one_line(&slow.join(" "));
        eprintln!(
            "Note: backups that take long, or that stop tasks, are not made before a new image; 'skep backup run {names}' makes them"
        );
    }
    if volumes.is_empty() {
        return Ok(Vec::new());
    }
    let request = StartBackupRunsRequest { kind: Kind::Volumes.into(), volumes, read_all: false };
    let reply = connection.repository().start_backup_runs(connection.request(request)).await;
    Ok(reply.map_err(failed("start the backup"))?.into_inner().runs)
}

/// Returns whether a backup would stop the service's tasks: its backup policy has a repository and
/// the mode `Stop`.
fn needs_stop(spec: &ServiceSpec) -> bool {
    BackupPolicy::with_repository(spec).is_some_and(|policy| policy.mode == Mode::Stop)
}
