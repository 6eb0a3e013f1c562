//! Changes the files in the volumes of a stack, as `skep_deployer::revision::files` decides.
//!
//! Before a deployment changes a service:
//!
//! 1. Compare all its volumes. A conflict fails the deployment, unless that is a rollback.
//! 2. Store which services see a change, so that the next leader restarts them too.
//! 3. Change the files, and store that this is done.
//!
//! At other times, volumes follow the revisions that their services have returned to. Services that
//! share such a volume go back with it.

use std::time::Duration;

use skep_control::control::{errors::ControlError, service};
use skep_deployer::{
    Refused,
    content::listed,
    history::{History, is_rollback, is_unfinished},
    revision::{
        files::{self, Running, Step},
        shared_code::{self, Reversal},
    },
};
use skep_objects::names;
use skep_orchestrator::revisions::with_author;
use skep_proto::skep::{Deployment, MergedFiles, StackService, VolumeFiles};
use skep_records::{deployment::key, volume_files::shown, volumes::active_operation};
use skep_store::{Tables, Tx};
use skep_volumes::{MergeOptions, VolumeError, Volumes};
use tokio::time::timeout;
use tracing::{debug, info, warn};

use crate::{Deployer, stop::may_run};

/// The timeout for merging a revision's files into a volume. A node that hangs holds the stack's
/// lock for this long.
const MERGE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a deployment waits for a volume, which may be locked by a backup or be on a rebooting
/// node.
const WAIT_TIMEOUT: Duration = Duration::from_secs(5 * 60);
/// How long a rollback waits for a volume, before it continues without restoring the files. This is
/// long enough for a new leader to hear from the nodes.
const ROLLBACK_WAIT_TIMEOUT: Duration = Duration::from_secs(15);

/// Why a deployment does not have its files yet.
pub(crate) enum NoFiles {
    /// The next attempt may succeed.
    Later,
    Failed(String),
}

/// A deployment, its revisions, and what it has yet to do with files.
struct Pending {
    deployment: Deployment,
    services: Vec<StackService>,
    steps: Vec<Step>,
}

impl From<Refused> for NoFiles {
    fn from(Refused(why): Refused) -> NoFiles {
        NoFiles::Failed(why)
    }
}

impl Deployer {
    /// Makes the `file_changes` of a deployment, which has `waited` for that so far.
    pub(crate) async fn give_files(
        &self,
        volumes: &Volumes,
        stack: &str,
        number: u64,
        waited: Duration,
    ) -> Result<(), NoFiles> {
        let Some(Pending { deployment, services, steps }) = self.read_steps(stack, number)? else {
            return Ok(());
        };
        let is_partial = is_rollback(&deployment);
        let may_wait = waited < if is_partial { ROLLBACK_WAIT_TIMEOUT } else { WAIT_TIMEOUT };
        let mut warnings = Vec::new();
        let mut attempt = async |step: &Step, dry_run: bool| {
            let options = MergeOptions { dry_run, is_partial, is_staged: false };
            let volume = &step.wanted.volume;
            match merge(volumes, step, options).await {
                Ok(merged) => Ok(merged),
                Err(VolumeError::Interrupted(_) | VolumeError::OutcomeUnknown(_)) if may_wait => {
                    Err(NoFiles::Later)
                }
                Err(error) if is_partial => {
                    if !dry_run {
                        warnings.push(format!("volume {volume} keeps its newer files: {error}"));
                    }
                    Ok(MergedFiles::default())
                }
                Err(error) => Err(NoFiles::Failed(format!(
                    "cannot update the files in volume {volume}: {error}"
                ))),
            }
        };

        let mut restarted = deployment.restarted.clone();
        for step in &steps {
            let found = attempt(step, true).await?;
            if !is_partial {
                check_possible(&step.wanted, &found)?;
            }
            let changed = [found.written, found.removed].concat();
            restarted.extend(files::seeing(&deployment, &services, &step.wanted.volume, &changed));
        }
        restarted.sort_unstable();
        restarted.dedup();
        if restarted != deployment.restarted {
            self.change(&deployment, |stored| stored.restarted = restarted).await?;
        }

        let mut results = Vec::new();
        for step in &steps {
            results.push((&step.wanted, attempt(step, false).await?));
        }
        let reports = results.iter().flat_map(|(list, merged)| changed(list, merged)).collect();
        warnings.extend(results.iter().flat_map(|(list, merged)| left_out(list, merged)));
        let finish = |stored: &mut Deployment| {
            stored.file_changes.clear();
            stored.file_reports = reports;
            stored.warnings.extend(warnings);
        };
        self.change(&deployment, finish).await
    }

    fn read_steps(&self, stack: &str, number: u64) -> Result<Option<Pending>, Refused> {
        let view = self.store.view();
        let records = History::read(&view, stack)?.records;
        let Some(record) = records.iter().find(|record| record.deployment.number == number) else {
            return Ok(None);
        };
        let services = record.content(&view).map(|it| it.services.clone()).unwrap_or_default();
        let steps = files::steps(&view, &record.deployment, &services)?;
        Ok(Some(Pending { deployment: record.deployment.clone(), services, steps }))
    }

    /// Changes the stored deployment, unless it was cancelled.
    async fn change(
        &self,
        deployment: &Deployment,
        change: impl FnOnce(&mut Deployment),
    ) -> Result<(), NoFiles> {
        let write = |tx: &mut Tx| -> Result<(), ControlError> {
            let stored = skep_records::get(tx, &key(&deployment.stack, deployment.number))?;
            let mut stored = stored.filter(is_unfinished).ok_or(ControlError::Unknown)?;
            change(&mut stored);
            Ok(skep_records::save(tx, &stored)?)
        };
        self.store.update(write).await.map_err(|_| NoFiles::Later)
    }

    /// Gives the volumes the files of the revisions that run. Returns whether to try again later.
    pub(crate) async fn follow_revisions(&self, stack: &str, running: Running) -> bool {
        let Some(volumes) = &self.volumes else { return false };
        let due = files::due(&self.store.view(), stack, running);
        let due =
            due.inspect_err(|error| debug!(stack, %error, "cannot read the files of a stack"));
        let mut must_retry = false;
        for wanted in due.into_iter().flatten() {
            let step = Step { wanted, forced: Vec::new() };
            let options = MergeOptions { is_partial: true, ..MergeOptions::default() };
            let volume = &step.wanted.volume;
            match merge(volumes, &step, options).await {
                Ok(merged) => {
                    info!(stack, volume, "a volume has got the files of the revision that runs");
                    for warning in left_out(&step.wanted, &merged) {
                        warn!(stack, warning, "a volume keeps files of another revision");
                    }
                }
                Err(VolumeError::Interrupted(_) | VolumeError::OutcomeUnknown(_)) => {
                    must_retry = true
                }
                Err(error) => {
                    warn!(stack, volume, %error, "a volume keeps files of another revision")
                }
            }
        }
        must_retry || !self.revert_sharing_services(stack, running).await
    }

    /// Takes back the services that have started with files which their volume has lost again.
    /// Returns whether that is done.
    async fn revert_sharing_services(&self, stack: &str, running: Running) -> bool {
        let find = |tables: &Tables| {
            shared_code::reversals(tables, stack, running)
                .inspect_err(|error| debug!(stack, %error, "cannot read the revisions of a stack"))
                .unwrap_or_default()
        };
        if find(&self.store.view()).is_empty() {
            return true;
        }

        let revert = |tx: &mut Tx| -> Result<(), ControlError> {
            for Reversal { service, spec, is_restricted } in find(tx) {
                let (id, name) = (service.id.clone(), names::service(&service).to_owned());
                if !may_run(tx, &service, &spec, is_restricted) {
                    warn!(stack, service = name, "a service cannot go back with its files");
                    continue;
                }
                with_author(tx, &id, "", |tx| service::revert(tx, service, &spec))?;
            }
            Ok(())
        };
        let stored = self.store.update(revert).await;
        stored
            .inspect_err(|error| warn!(stack, %error, "services cannot go back with their files"))
            .is_ok()
    }
}

/// Merges a revision's files into a volume. Every transient failure is returned as `Interrupted`.
async fn merge(
    volumes: &Volumes,
    step: &Step,
    options: MergeOptions,
) -> Result<MergedFiles, VolumeError> {
    let merging = volumes.merge_revision(step.wanted.clone(), &step.forced, options);
    match timeout(MERGE_TIMEOUT, merging).await {
        Ok(Err(error))
            if active_operation(&volumes.store.view(), &step.wanted.volume).is_some() =>
        {
            Err(VolumeError::Interrupted(error.to_string()))
        }
        Ok(result) => result,
        Err(_) => Err(VolumeError::Interrupted("its node does not answer".to_owned())),
    }
}

/// Fails if the new files conflict with changes in the volume. The client has checked this too, but
/// the volume may have changed since.
fn check_possible(list: &VolumeFiles, found: &MergedFiles) -> Result<(), NoFiles> {
    if found.conflicts.is_empty() {
        return Ok(());
    }
    Err(NoFiles::Failed(format!(
        "a task has changed {} in volume {} since the deployment was submitted; run 'skep up' again",
        named(list, &found.conflicts),
        list.volume
    )))
}

fn changed(list: &VolumeFiles, merged: &MergedFiles) -> Vec<String> {
    let changes = [("Wrote", &merged.written), ("Removed", &merged.removed)];
    let made = changes.into_iter().filter(|(_, paths)| !paths.is_empty());
    made.map(|(verb, paths)| format!("{verb} {} in volume {}", named(list, paths), list.volume))
        .collect()
}

fn left_out(list: &VolumeFiles, merged: &MergedFiles) -> Vec<String> {
    let causes = [
        (&merged.conflicts, "a task has changed it"),
        (&merged.unavailable, "its node does not have the content of this revision"),
    ];
    let left = causes.into_iter().filter(|(paths, _)| !paths.is_empty());
    left.map(|(paths, why)| format!("volume {} keeps {}: {why}", list.volume, named(list, paths)))
        .collect()
}

fn named(list: &VolumeFiles, paths: &[String]) -> String {
    listed(paths.iter().map(|path| shown(list, path)).collect(), ", ")
}
