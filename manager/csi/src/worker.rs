//! The loop of one volume. It makes one call at a time, as CSI asks.

use std::{collections::BTreeMap, convert::Infallible, pin::pin, sync::Arc, time::Duration};

use skep_objects::cluster_volumes::{driver, name};
use skep_plugins::{Plugins, error_line, retry_delay};
use skep_proto::{ids::VolumeId, swarmkit::Volume};
use skep_raft_group::RaftGroup;
use skep_resources::{RecordError, cluster_volumes as records};
use skep_store::{Store, UpdateError};
use tokio::{
    sync::{Notify, Semaphore},
    time::{Instant, sleep, timeout, timeout_at},
};
use tonic::{Code, Status};

use crate::{
    client::Client,
    requests,
    step::{Outcome, Step, is_final, is_refusal},
    transitions::{self, has_unused_node, needing},
};

/// A volume stays this long on a node without a task, so that a restart needs no call.
const RELEASE_DELAY: Duration = Duration::from_millis(500);

/// A proof of leadership that took longer may be older than the work of the next leader.
const PROOF_TIMEOUT: Duration = Duration::from_secs(2);

/// After this time a call no longer counts towards the limit, so hung calls block no others.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// What all workers share.
pub struct Context {
    pub store: Store,
    pub group: Arc<dyn RaftGroup>,
    pub plugins: Plugins,
    pub calls: Semaphore,
}

struct Worker<'c> {
    context: &'c Context,
    id: VolumeId,
    changed: &'c Notify,
    failures: BTreeMap<Step, Failure>,
    release_at: Option<Instant>,
}

#[derive(Default)]
struct Failure {
    count: u32,
    /// `None` if the call must not be repeated.
    retry_at: Option<Instant>,
}

#[derive(Debug, thiserror::Error)]
enum StepError {
    #[error("{}", .0.message())]
    Plugin(#[from] Status),
    #[error(transparent)]
    Write(#[from] UpdateError<RecordError>),
    #[error("the volume or the leader may have changed")]
    Outdated,
}

/// When the next pass is due, unless something changes before.
enum Next {
    Now,
    At(Instant),
    OnChange,
    Removed,
}

/// Works until the volume is removed, and returns its ID.
pub async fn run(context: &Context, id: VolumeId, changed: Arc<Notify>) -> VolumeId {
    let mut worker =
        Worker { context, id, changed: &changed, failures: BTreeMap::new(), release_at: None };
    let mut failed_passes = 0_u32;
    loop {
        let next = worker.pass().await;
        failed_passes = if next.is_ok() { 0 } else { failed_passes.saturating_add(1) };
        match next {
            Ok(Next::Now) => {}
            Ok(Next::At(time)) => drop(timeout_at(time, changed.notified()).await),
            Ok(Next::OnChange) => changed.notified().await,
            Ok(Next::Removed) => return id,
            Err(error) => {
                tracing::warn!(failing = "cluster-volumes", subject = %id, %error, "retrying");
                sleep(retry_delay(failed_passes)).await;
            }
        }
    }
}

impl Worker<'_> {
    async fn pass(&mut self) -> Result<Next, StepError> {
        let (store, id, now) = (&self.context.store, self.id, Instant::now());
        let may_release = self.release_at.take_if(|time| *time <= now).is_some();
        let volume = store.update(|tx| {
            transitions::reconcile(tx, id, may_release)?;
            Ok(tx.get::<Volume>(&id).cloned())
        });
        let Some(volume) = volume.await? else { return Ok(Next::Removed) };

        let (view, steps) = (store.view(), Step::all(&volume));
        let release_at = self.release_at.unwrap_or(now + RELEASE_DELAY);
        self.release_at = has_unused_node(&view, &volume).then_some(release_at);
        self.failures.retain(|step, _| steps.contains(step) && step.has_failed(&view, &volume));
        drop(view);

        // First attempts come first, so that a node whose calls time out delays others only once.
        let first_attempt = steps.iter().find(|step| !self.failures.contains_key(step));
        let retries = self.failures.iter().filter_map(|(step, own)| Some((own.retry_at?, step)));
        let retry = retries.min();
        let due_retry = retry.filter(|(time, _)| *time <= now).map(|(_, step)| step);
        let Some(step) = first_attempt.or(due_retry).cloned() else {
            let times = retry.map(|(time, _)| time).into_iter().chain(self.release_at);
            return Ok(times.min().map_or(Next::OnChange, Next::At));
        };
        self.attempt(&volume, step).await?;
        Ok(Next::Now)
    }

    async fn attempt(&mut self, volume: &Volume, step: Step) -> Result<(), StepError> {
        let result = tokio::select! {
            biased;
            result = self.call_with_permit(volume, &step) => result,
            never = self.reconcile_changes() => match never {},
        };
        let outcome = match result {
            Err(StepError::Plugin(status)) => {
                let is_absent = match step {
                    Step::Create => volume.pending_delete && is_refusal(status.code()),
                    Step::Delete => status.code() == Code::NotFound,
                    Step::Publish(_) | Step::Unpublish(_) => false,
                };
                if !is_absent {
                    return self.fail(volume, step, &status).await;
                }
                Outcome::Deleted
            }
            other => other?,
        };
        let (volume, node) = (name(volume), step.node_id());
        tracing::info!(volume, node, call = step.verb(), "a call for a cluster volume succeeded");
        Ok(self
            .context
            .store
            .update(|tx| transitions::succeed(tx, self.id, &step, outcome))
            .await?)
    }

    /// A drain must not wait for the end of a call.
    async fn reconcile_changes(&self) -> Infallible {
        loop {
            self.changed.notified().await;
            // The pass after the call repeats a write that has failed.
            let _ =
                self.context.store.update(|tx| transitions::reconcile(tx, self.id, false)).await;
        }
    }

    async fn call_with_permit(&self, volume: &Volume, step: &Step) -> Result<Outcome, StepError> {
        let permit = self.context.calls.acquire().await;
        let mut call = pin!(self.call(volume, step));
        if let Ok(result) = timeout(PERMIT_TIMEOUT, &mut call).await {
            return result;
        }
        drop(permit);
        call.await
    }

    async fn call(&self, volume: &Volume, step: &Step) -> Result<Outcome, StepError> {
        let Context { store, group, plugins, .. } = self.context;
        let Some(client) = Client::for_step(plugins, driver(volume), step).await? else {
            return Ok(requests::skipped(volume, step));
        };
        if *step == Step::Create {
            store
                .update(|tx| records::modify(tx, &volume.id, |own| own.is_requested = true))
                .await?;
        }
        // CSI has no fencing token, so a former leader could detach a volume that is in use again.
        let asked_at = Instant::now();
        if group.read_barrier().await.is_err()
            || asked_at.elapsed() > PROOF_TIMEOUT
            || !store.leads()
        {
            return Err(StepError::Outdated);
        }
        let volume = needing(&store.view(), self.id, step).ok_or(StepError::Outdated)?;
        let request = requests::encode(&store.view(), &volume, step)?;
        Ok(requests::decode(step, &client.call(step.path(), request).await?)?)
    }

    async fn fail(
        &mut self,
        volume: &Volume,
        step: Step,
        status: &Status,
    ) -> Result<(), StepError> {
        let (store, code, name) = (&self.context.store, status.code(), name(volume));
        let cause = error_line(&requests::redacted(&store.view(), volume, status.message()));
        let mut error =
            format!("plugin {} cannot {} it: {cause} ({code:?})", driver(volume), step.verb());
        let failure = self.failures.entry(step.clone()).or_default();
        failure.count = failure.count.saturating_add(1);
        failure.retry_at = (!is_final(code)).then(|| Instant::now() + retry_delay(failure.count));
        if is_final(code) {
            error += &format!("; 'docker volume update {name}' tries again");
        }
        if failure.count.is_power_of_two() {
            tracing::warn!(volume = name, attempts = failure.count, "{error}");
        }
        Ok(store.update(|tx| transitions::fail(tx, self.id, &step, error)).await?)
    }
}
