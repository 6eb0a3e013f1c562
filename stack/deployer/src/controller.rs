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
    history::{History, Packed, Record, configs, deployments, is_removed, is_unfinished},
    remove_stale,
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
}

struct Running {
    /// The number of the deployment, and when it was submitted.
    id: (u64, Option<Timestamp>),
    author: Author,
    rollout: Rollout,
    stored_at: Instant,
}

impl Controller {
    /// The controller of the stack with this name.
    pub fn new(stack: &str) -> Controller {
        Controller { stack: stack.to_owned(), running: None }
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
        let mut unfinished = all.into_iter().filter(is_unfinished);
        let Some(stored) = unfinished.next() else {
            self.running = None;
            return Ok(None);
        };
        let successor = unfinished.next().map(|next| next.number);
        let mut deployment = stored.clone();
        let mut writes = Vec::new();
        let running = match self.running_for(swarm, &stored, now.instant) {
            Ok(running) => running,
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
        if let Some(outcome) =
            running.rollout.step(swarm, &mut deployment, successor, now.instant, &mut writes)
        {
            writes.extend(finish(tables, deployment, outcome, now.time)?);
            return Ok(Some(writes));
        }
        let has_started = stored.state() == DeploymentState::Queued;
        if has_started && let Some(packed) = Packed::read(tables, &deployment) {
            deployment.has_copy = true;
            writes.splice(..0, configs::copy(tables, &deployment, &packed));
        }
        let is_due = deployment != stored && now.instant - running.stored_at >= PROGRESS_INTERVAL;
        let has_written =
            deployment.applied != stored.applied || deployment.removed != stored.removed;
        if has_started || is_due || has_written {
            running.stored_at = now.instant;
            writes.push(Write::Resource(skep_resources::put(tables, &deployment)?));
        }
        Ok(Some(writes))
    }

    /// The number of the running deployment, if a later one would end it.
    pub fn replaceable(&self, now: Instant) -> Option<u64> {
        let Running { id: (number, _), rollout, .. } = self.running.as_ref()?;
        rollout.is_replaceable(now).then_some(*number)
    }

    /// The number of the deployment that the last step was for.
    pub fn number(&self) -> Option<u64> {
        self.running.as_ref().map(|Running { id: (number, _), .. }| *number)
    }

    /// The author of the deployment that the last step was for.
    pub fn author(&self) -> Author {
        self.running.as_ref().map(|running| running.author.clone()).unwrap_or_default()
    }

    /// Fails the running deployment, because managers have refused `write` for a reason that a
    /// retry does not change.
    pub fn refused(&mut self, write: &Write, why: &str) {
        if let Some(running) = &mut self.running {
            running.rollout.refuse(format!("cannot {}: {why}", write.describe()));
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
                }
            }
        };
        Ok(self.running.insert(running))
    }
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
        .find::<Resource>(By::NamePrefix(skep_resources::name::<Deployment>(&[&deployment.stack])));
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
    finished(&mut deployment, outcome.state, outcome.error, now);
    let mut writes = Vec::new();
    if let Some(packed) = Packed::read(tables, &deployment) {
        deployment.has_copy = true;
        writes = configs::copy(tables, &deployment, &packed);
    }
    let mut history = History::read(tables, &deployment.stack)?;
    let is_this = |record: &Record| record.deployment.number == deployment.number;
    if let Some(record) = history.records.iter_mut().find(|record| is_this(record)) {
        // It stays active until the last write, so that it is not dropped.
        record.deployment.has_worked = deployment.has_worked;
    }
    let dropped = history.take_oldest();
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
    writes.push(Write::Resource(skep_resources::put(tables, &deployment)?));
    Ok(writes)
}
