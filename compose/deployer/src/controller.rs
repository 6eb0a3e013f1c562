//! Runs the deployments of one stack, one at a time.

use std::{collections::BTreeSet, time::Duration};

use skep_proto::{
    prost_types::Timestamp,
    skep::{Deployment, DeploymentState, StackContent},
    swarmkit::{Meta, Resource},
};

use skep_store::{By, Tables};
use tokio::time::Instant;

use crate::{
    Author, Refused, Swarm, Write,
    cleanup::{Unused, removes_all_unused},
    content::name,
    history::{
        History, IMAGE_ORIGIN, Packed, Record, configs, deployments, is_removed, is_unfinished,
    },
    remove_stale,
    revision::Revisions,
    revision::{files, kept_after_failure, shared_code},
    rollout::{Outcome, Rollout, finished},
    swarm::{lasting_services, name_of},
};

/// The shortest time between two writes that store nothing but progress.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

/// A change of a service this long after the last write of a deployment is not one that the
/// deployment failed to record.
const OUTDATED_AFTER_SECONDS: i64 = 60;

/// The time of a step.
#[derive(Clone, Copy)]
pub struct Now {
    /// The monotonic time, for timeouts.
    pub instant: Instant,
    /// The wall-clock time, for stored timestamps.
    pub time: Timestamp,
}

/// The controller of one stack. It only caches: a new one continues from what is stored, and starts
/// the timeouts again.
pub struct Controller {
    stack: String,
    running: Option<Running>,
    /// Whether its caller changes the files in volumes.
    waits_for_files: bool,
}

struct Running {
    /// The number of the deployment, and when it was submitted.
    id: (u64, Option<Timestamp>),
    author: Author,
    rollout: Rollout,
    stored_at: Instant,
    /// Whether its revisions were resolved when its turn came.
    is_resolved: bool,
    /// Whether the last step has waited for the files.
    needs_files: bool,
    /// Whether the last step has ended it without success.
    has_failed: bool,
}

impl Controller {
    /// Creates the controller for the named stack.
    pub fn new(stack: &str) -> Controller {
        Controller { stack: stack.to_owned(), running: None, waits_for_files: false }
    }

    /// Creates a controller that waits for its caller to apply the `file_changes` of each
    /// deployment, and to remove them from the record.
    pub fn with_files(stack: &str) -> Controller {
        Controller { waits_for_files: true, ..Controller::new(stack) }
    }

    /// Returns the next writes, or `None` if the stack has nothing more to do. Call it again when
    /// the writes are made or one has failed, and from time to time.
    pub fn step(&mut self, swarm: Swarm<'_>, now: Now) -> Result<Option<Vec<Write>>, Refused> {
        let tables = swarm.tables;
        let all = deployments(tables, &self.stack)?;
        if is_removed(tables, &self.stack, &all) {
            self.running = None;
            return remove_stale(tables, &self.stack).map(Some);
        }

        // The oldest unfinished deployment runs.
        let mut unfinished = all.into_iter().filter(is_unfinished);
        let Some(stored) = unfinished.next() else {
            self.running = None;
            return Ok(None);
        };
        let successor = unfinished.next().map(|next| next.number);
        let mut deployment = stored.clone();
        let mut writes = Vec::new();

        // A deployment that starts is resolved again. If that changes it, those writes come first.
        let waits_for_files = self.waits_for_files;
        let begun = self.running_for(swarm, &stored, now.instant).and_then(|running| {
            let changes = if running.is_resolved { Vec::new() } else { resolve(swarm, &stored)? };
            Ok((running, changes))
        });
        let running = match begun {
            Ok((running, changes)) if changes.is_empty() => running,
            Ok((_, changes)) => {
                self.running = None;
                return Ok(Some(changes));
            }
            Err(Refused(error)) => {
                return finish(
                    tables,
                    deployment,
                    Outcome { state: DeploymentState::Failed, error },
                    now.time,
                )
                .map(Some);
            }
        };
        running.is_resolved = true;

        // No service changes until the caller has changed the files.
        running.needs_files =
            waits_for_files && !stored.file_changes.is_empty() && !running.rollout.is_refused();
        if running.needs_files {
            running.rollout.restart_deadline(now.instant);
            return Ok(Some(writes));
        }
        deployment.file_changes.clear();

        if let Some(outcome) =
            running.rollout.step(swarm, &mut deployment, successor, now.instant, &mut writes)
        {
            running.has_failed = outcome.state != DeploymentState::Complete;
            writes.extend(finish(tables, deployment, outcome, now.time)?);
            return Ok(Some(writes));
        }

        // Store the record when it starts or has changed a service. Mere progress is stored only
        // every `PROGRESS_INTERVAL`.
        let has_started = stored.state() == DeploymentState::Queued;
        if has_started {
            deployment.has_copy = true;
            writes.splice(..0, configs::mark(tables, &deployment));
        }
        let is_due = deployment != stored && now.instant - running.stored_at >= PROGRESS_INTERVAL;
        let has_written =
            deployment.applied != stored.applied || deployment.removed != stored.removed;
        if has_started || is_due || has_written {
            running.stored_at = now.instant;
            writes.push(Write::Resource(skep_records::put(tables, &deployment)?));
        }
        Ok(Some(writes))
    }

    /// Returns the number of the running deployment, if a later deployment may replace it now.
    pub fn replaceable(&self, now: Instant) -> Option<u64> {
        let Running { id: (number, _), rollout, .. } = self.running.as_ref()?;
        rollout.is_replaceable(now).then_some(*number)
    }

    /// Returns the number of the deployment that the controller's last step worked on.
    pub fn number(&self) -> Option<u64> {
        self.running.as_ref().map(|Running { id: (number, _), .. }| *number)
    }

    /// Returns whether the running deployment waits until its `file_changes` are made.
    pub fn needs_files(&self) -> bool {
        self.running.as_ref().is_some_and(|running| running.needs_files)
    }

    /// Returns whether the writes of the last step record the running deployment as failed.
    pub fn has_failed(&self) -> bool {
        self.running.as_ref().is_some_and(|running| running.has_failed)
    }

    /// Returns the author of the deployment that the controller's last step worked on.
    pub fn author(&self) -> Author {
        self.running.as_ref().map(|running| running.author.clone()).unwrap_or_default()
    }

    /// Fails the running deployment, because managers have refused `write` for a reason that a
    /// retry does not change.
    pub fn refused(&mut self, write: &Write, why: &str) {
        self.fail(format!("cannot {}: {why}", write.describe()));
    }

    /// Fails the running deployment at its next step.
    pub fn fail(&mut self, why: String) {
        if let Some(running) = &mut self.running {
            running.rollout.refuse(why);
        }
    }

    fn running_for(
        &mut self,
        swarm: Swarm<'_>,
        deployment: &Deployment,
        now: Instant,
    ) -> Result<&mut Running, Refused> {
        let id = (deployment.number, deployment.submitted_at);
        let running = match self.running.take().filter(|running| running.id == id) {
            Some(running) => running,
            None => {
                let content =
                    Packed::read(swarm.tables, deployment).and_then(|packed| packed.unpack());
                let content = content
                    .ok_or_else(|| Refused("its content is missing; deploy again".into()))?;
                check_not_outdated(swarm.tables, deployment, &content)?;
                Running {
                    id,
                    author: Author {
                        name: deployment.author.clone(),
                        is_restricted: deployment.is_restricted,
                    },
                    rollout: Rollout::new(swarm, deployment, &content, now)?,
                    stored_at: now,
                    is_resolved: deployment.state() != DeploymentState::Queued,
                    needs_files: false,
                    has_failed: false,
                }
            }
        };
        Ok(self.running.insert(running))
    }
}

/// Resolves a deployment whose turn has come against the stack as it is now. Returns no writes if
/// the plan still holds.
fn resolve(swarm: Swarm<'_>, stored: &Deployment) -> Result<Vec<Write>, Refused> {
    let (tables, stack) = (swarm.tables, &stored.stack);
    let history = History::read(tables, stack)?;
    let Some(planned) = history.find(stack, stored.number)?.content(tables) else {
        return Ok(Vec::new());
    };
    let (mut deployment, mut content) = (stored.clone(), planned.clone());
    content.services.truncate(planned.services.len().saturating_sub(stored.left.len()));
    let revisions = Revisions::new(tables, stack, &history);
    revisions.resolve(swarm, &mut deployment, &mut content.services)?;
    // A tag that its publisher has moved back is followed after a backup of its own.
    if deployment.origin != IMAGE_ORIGIN {
        for warning in revisions.older_images(swarm, &content.services) {
            if !deployment.warnings.contains(&warning) {
                deployment.warnings.push(warning);
            }
        }
    }
    revisions.carry_over(swarm, &mut deployment, &mut content);
    if deployment == *stored && content == *planned {
        return Ok(Vec::new());
    }
    history.replacement(tables, &Record::new(deployment, content))
}

/// A deployment may have rested for months under a leader that does not run them. It must not undo
/// what was deployed meanwhile.
fn check_not_outdated(
    tables: &Tables,
    deployment: &Deployment,
    content: &StackContent,
) -> Result<(), Refused> {
    let changed_at =
        |meta: Option<&Meta>| meta.and_then(|meta| meta.updated_at).unwrap_or_default().seconds;
    let all = tables
        .find::<Resource>(By::NamePrefix(skep_records::name::<Deployment>(&[&deployment.stack])));
    let stored_at =
        all.map(|resource| changed_at(resource.meta.as_ref())).max().unwrap_or_default();
    let done = deployment.applied.iter().map(|applied| &applied.index).chain(&deployment.left);
    let done = done.filter_map(|index| content.services.get(*index as usize));
    let done: BTreeSet<&str> = done.map(|service| name(service.spec.as_ref())).collect();
    let changed = lasting_services(tables, &deployment.stack).into_iter().find(|service| {
        !done.contains(name_of(&***service))
            && changed_at(service.meta.as_ref()) > stored_at.saturating_add(OUTDATED_AFTER_SECONDS)
    });
    changed.map_or(Ok(()), |service| {
        let name = name_of(&**service);
        Err(Refused(format!(
            "service {name} was changed while the deployment was interrupted; deploy again"
        )))
    })
}

/// Stores the outcome, shortens the history, and after a success removes what the stack no longer
/// needs.
fn finish(
    tables: &Tables,
    mut deployment: Deployment,
    outcome: Outcome,
    now: Timestamp,
) -> Result<Vec<Write>, Refused> {
    if outcome.state == DeploymentState::Failed {
        deployment.warnings.extend(kept_after_failure(tables, &deployment));
        // An unreadable list of files must not keep the deployment from ending.
        let reversals =
            shared_code::reversals(tables, &deployment.stack, files::Running::HasFailed);
        for reversal in reversals.unwrap_or_default() {
            let service = crate::swarm::name_of(&reversal.service);
            let warning = format!("service {service} goes back with the files that it shares");
            deployment.warnings.push(warning);
        }
    }
    finished(&mut deployment, outcome.state, outcome.error, now);
    deployment.has_copy = true;
    let mut writes = Vec::from_iter(configs::mark(tables, &deployment));
    let mut history = History::read(tables, &deployment.stack)?;
    let is_this = |record: &Record| record.deployment.number == deployment.number;
    if let Some(record) = history.records.iter_mut().find(|record| is_this(record)) {
        // The record stays active until the last write, so that it is not pruned.
        record.deployment.has_worked = deployment.has_worked;
    }
    let dropped = history.take_oldest(tables);
    writes.extend(history.removals(tables, &dropped));
    let content = history
        .records
        .iter()
        .find(|record| is_this(record))
        .and_then(|record| record.content(tables));
    if let Some(content) = content.filter(|_| outcome.state == DeploymentState::Complete) {
        writes.extend(
            Unused::find(
                tables,
                &deployment.stack,
                &history,
                content,
                &[],
                removes_all_unused(&deployment),
            )
            .removals(),
        );
    }
    writes.push(Write::Resource(skep_records::put(tables, &deployment)?));
    Ok(writes)
}
