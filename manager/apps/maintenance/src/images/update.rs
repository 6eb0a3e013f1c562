//! The leader's loop that takes updates from one phase to the next.

use std::time::Duration;

use skep_control::control::errors::ControlError;
use skep_proto::{
    skep::{
        BackupRun, ImageUpdate, SavedVolume, ServiceHealth, backup, backup_run, image_update::Phase,
    },
    swarmkit::Service,
};
use skep_records::{
    Typed as _,
    image_updates::{has_backups, has_ended, image_of, service_names},
};
use skep_store::{Tables, Tx};
use skep_work::Activity;
use tonic::{Code, Status};
use tracing::info;

use super::{
    outcome, turn,
    verdict::{Evidence, Verdict},
};
use crate::{
    Maintenance,
    pace::{self, Pace},
};

/// The interval between two passes while updates run. A pass reads the tasks of all services, so it
/// is not shorter.
const INTERVAL: Duration = Duration::from_secs(2);
/// The interval while no update runs. It can be long, because a new update wakes the loop.
const IDLE_INTERVAL: Duration = Duration::from_secs(3600);

/// Carries out the queued image updates. Never returns, and is safe to drop.
pub async fn run(maintenance: &Maintenance) {
    let mut pace = Pace::new(&maintenance.clock, Activity::ImageUpdates, "the updates");
    loop {
        let changes = pace::watch::<ImageUpdate>(&maintenance.store);
        let result = pass(maintenance, pace.is_settled()).await;
        pace.wait(result, changes).await;
    }
}

/// Takes the next step of each open update. An error of one update holds no other back.
async fn pass(maintenance: &Maintenance, is_settled: bool) -> Result<Duration, Status> {
    let open = skep_records::runs::open::<ImageUpdate>(&maintenance.store.view());
    if open.is_empty() {
        return Ok(IDLE_INTERVAL);
    }
    // The health must not be older than the objects, or a change would look finished.
    let view = maintenance.store.view();
    let health = maintenance.manager.service_health().await?;
    let mut result = Ok(INTERVAL);
    for update in &open {
        let seconds =
            if is_settled { maintenance.now().abs_diff(update.phase_began_at) } else { 0 };
        let evidence = Evidence { tables: &view, update, health: &health, seconds };
        if let Err(status) = (Step { maintenance, update }).take(&evidence).await {
            result = Err(status);
        }
    }
    result
}

struct Step<'s> {
    maintenance: &'s Maintenance,
    update: &'s ImageUpdate,
}

impl Step<'_> {
    async fn take(&self, evidence: &Evidence<'_>) -> Result<(), Status> {
        let update = self.update;
        let (verdict, next) = match update.phase() {
            Phase::Waiting => return self.begin(evidence.health).await,
            Phase::BackingUp => return self.back_up(evidence.tables).await,
            // The update of a stack is a deployment, which has not been submitted yet.
            Phase::Deploying if !update.stack.is_empty() && update.deployment == 0 => {
                return self.deploy().await;
            }
            Phase::Deploying => {
                (evidence.of_deployment().map_err(ControlError::from)?, Phase::Watching)
            }
            Phase::Watching => (evidence.of_watch(), Phase::Done),
            // An image that has never started has not failed, so a later window tries it again.
            Phase::RollingBack if update.has_not_run => (evidence.of_rollback(), Phase::Postponed),
            Phase::RollingBack => (evidence.of_rollback(), Phase::RolledBack),
            Phase::Done
            | Phase::RolledBack
            | Phase::Stopped
            | Phase::Postponed
            | Phase::Interrupted => return Ok(()),
        };
        match verdict {
            Verdict::Pending => Ok(()),
            Verdict::Passed if next == Phase::Done => self.enter(next, evidence.untested()).await,
            Verdict::Passed => self.enter(next, update.message.clone()).await,
            Verdict::Interrupted(why) => self.enter(Phase::Interrupted, why).await,
            Verdict::Failed(why) if update.phase() == Phase::RollingBack => {
                let why = format!("{}; the rollback has failed too: {why}", update.message);
                self.enter(Phase::Stopped, why).await
            }
            Verdict::Failed(why) => {
                self.change(|tx, update| {
                    update.message = why;
                    outcome::fail(tx, update)
                })
                .await
            }
        }
    }

    /// Lets a waiting update begin, ends it, or records what it waits for.
    async fn begin(&self, health: &[ServiceHealth]) -> Result<(), Status> {
        self.change(|tx, update| {
            let now = tx.now().seconds;
            let obstacle =
                turn::other_work(tx, update, now).or_else(|| turn::unready_service(update, health));
            if let Some(why) = changed_service(tx, update) {
                update.message = why;
                update.set_phase(Phase::Interrupted);
            } else if now >= update.start_before {
                update.message = format!("it could not begin in time: {}", update.message);
                update.set_phase(Phase::Postponed);
            } else if let Some(why) = obstacle {
                update.message = why;
            } else if let Some(why) = turn::risk_for_data(tx, update) {
                update.message = why;
                update.set_phase(Phase::Postponed);
            } else {
                update.message.clear();
                update.watched_service_ids = turn::watched(tx, update, health);
                update.set_phase(Phase::BackingUp);
            }
            Ok(())
        })
        .await
    }

    /// Starts the backups, and in later passes waits for them. The new image is deployed only if
    /// all of them are good.
    async fn back_up(&self, tables: &Tables) -> Result<(), Status> {
        let service_ids = saved_services(tables, self.update);
        if self.update.backup_runs.is_empty() && !service_ids.is_empty() {
            let runs = match self.maintenance.backups.start_for(&service_ids).await {
                Ok(started) => started.runs,
                Err(error) => return self.postpone_for_backup(&error.to_string()).await,
            };
            if !runs.is_empty() {
                let numbers = runs.iter().map(|run| run.number).collect();
                return self
                    .change(|_, update| {
                        update.backup_runs = numbers;
                        Ok(())
                    })
                    .await;
            }
        }
        let mut backups = Vec::new();
        for &number in &self.update.backup_runs {
            let key = BackupRun { number, ..Default::default() }.key();
            match skep_records::get::<BackupRun>(tables, &key).map_err(ControlError::from)? {
                Some(run) if !run.has_ended() => return Ok(()),
                Some(run) => match saved_volumes(run) {
                    Ok(saved) => backups.extend(saved),
                    Err(BadBackup(why)) => return self.postpone_for_backup(&why).await,
                },
                None => return self.postpone_for_backup("its result is gone").await,
            }
        }
        self.change(|tx, update| {
            update.backups = backups;
            if let Some(why) = changed_service(tx, update) {
                update.message = why;
                update.set_phase(Phase::Interrupted);
                return Ok(());
            }
            update.set_phase(Phase::Deploying);
            // A service outside of a stack gets its image here. A stack gets a deployment next.
            if update.stack.is_empty()
                && let Err(error) = outcome::replace_image(tx, update)
            {
                update.message = error.to_string();
                update.set_phase(Phase::Postponed);
            }
            Ok(())
        })
        .await
    }

    async fn postpone_for_backup(&self, why: &str) -> Result<(), Status> {
        info!(services = service_names(self.update), error = why, "no backup before an update");
        // The error may have the URL of the repository, which only administrators see.
        let why = "the backup before it has failed; see 'skep backup status'";
        self.enter(Phase::Postponed, why.to_owned()).await
    }

    async fn deploy(&self) -> Result<(), Status> {
        match self.maintenance.deployer.submit_images(self.update).await {
            Ok(number) => {
                self.change(|_, update| {
                    update.deployment = number;
                    Ok(())
                })
                .await
            }
            Err(status) if status.code() == Code::InvalidArgument => {
                self.enter(Phase::Postponed, status.message().to_owned()).await
            }
            Err(status) => Err(status),
        }
    }

    async fn enter(&self, phase: Phase, message: String) -> Result<(), Status> {
        self.change(|_, update| {
            update.set_phase(phase);
            update.message = message;
            Ok(())
        })
        .await
    }

    /// Changes the update, unless another leader has done so.
    async fn change(
        &self,
        change: impl FnOnce(&mut Tx, &mut ImageUpdate) -> Result<(), ControlError>,
    ) -> Result<(), Status> {
        self.maintenance
            .change(self.update, |tx, update| {
                change(tx, update)?;
                if update.phase() != self.update.phase() {
                    update.phase_began_at = tx.now().seconds;
                    let (services, phase) = (service_names(update), update.phase().as_str_name());
                    info!(
                        services,
                        image = update.image,
                        phase,
                        reason = update.message,
                        "image update"
                    );
                }
                if has_ended(update) { outcome::record(tx, update) } else { Ok(()) }
            })
            .await
    }
}

/// Returns a message if the update is obsolete, because a service has a different image or was
/// removed.
fn changed_service(tables: &Tables, update: &ImageUpdate) -> Option<String> {
    let changed = update.services.iter().find(|updated| {
        let service = tables.get_text::<Service>(&updated.id);
        service.is_none_or(|service| image_of(service.task_spec()) != updated.old_image)
    });
    changed.map(|service| format!("service {} has got another image, or was removed", service.name))
}

/// Returns the IDs of the services to back up before the update. An application may migrate any
/// database of its stack, in a deployment step or when it starts.
fn saved_services(tables: &Tables, update: &ImageUpdate) -> Vec<String> {
    let saved = tables
        .all::<Service>()
        .filter(|service| turn::is_involved(update, service) && has_backups(tables, service));
    saved.map(|service| service.id.clone()).collect()
}

/// Why a backup could not undo an update.
struct BadBackup(String);

fn saved_volumes(run: BackupRun) -> Result<Vec<SavedVolume>, BadBackup> {
    // The message of a run that is done is a doubt, such as damage in the repository.
    if run.phase() != backup_run::Phase::Done || !run.message.is_empty() {
        return Err(BadBackup(run.message));
    }
    let mut volumes = Vec::new();
    for saved in run.volumes.into_iter().filter_map(|volume| volume.backup) {
        if saved.shrunk_from_bytes > 0 {
            let why = format!("that of {} is much smaller than the last", saved.volume);
            return Err(BadBackup(why));
        }
        let is_dump = saved.kind() == backup::Kind::Dump;
        volumes.push(SavedVolume {
            name: saved.volume,
            backup_id: saved.id,
            is_dump,
            run: run.number,
        });
    }
    Ok(volumes)
}

#[cfg(test)]
mod tests {
    use backup_run::Phase::{Cancelled, Done};
    use skep_proto::skep::{Backup, RunVolume};

    use super::*;

    #[test]
    fn only_a_backup_without_any_doubt_allows_an_update() {
        for (phase, message, shrunk_from_bytes, allows_update) in [
            (Done, "", 0, true),
            (Done, "it may share the damage of the repository", 0, false),
            (Cancelled, "", 0, false),
            (Done, "", 9000, false),
        ] {
            let backup = Some(Backup { shrunk_from_bytes, ..Default::default() });
            let run = BackupRun {
                phase: phase.into(),
                message: message.into(),
                volumes: vec![RunVolume { backup, ..Default::default() }],
                ..Default::default()
            };
            assert_eq!(saved_volumes(run.clone()).is_ok(), allows_update, "{run:?}");
        }
    }
}
