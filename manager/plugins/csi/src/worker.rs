//! The worker of one volume. It makes one call at a time, as CSI asks.

use std::{collections::BTreeMap, convert::Infallible, pin::pin, sync::Arc, time::Duration};

use skep_objects::volumes::cluster_volumes::{driver, name};
use skep_plugin_client::{BACKOFF, Plugins, error_line};
use skep_proto::{ids::VolumeId, swarmkit::Volume};
use skep_raft_group::RaftGroup;
use skep_records::{RecordError, cluster_volumes as records};
use skep_store::{Store, UpdateError};
use skep_work::{Failure, Next, Retry, Wakes, Worker};
use tokio::{
    sync::Semaphore,
    time::{Instant, timeout},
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

/// The state that all workers share.
pub struct Context {
    pub store: Store,
    pub group: Arc<dyn RaftGroup>,
    pub plugins: Plugins,
    pub calls: Semaphore,
}

pub struct VolumeWorker {
    context: Arc<Context>,
    id: VolumeId,
    wakes: Wakes,
    failures: BTreeMap<Step, FailedCall>,
    release_at: Option<Instant>,
}

/// A plugin's error does not fail the pass. It is stored in the volume, which makes it a finding,
/// and the calls for other nodes must not wait for its backoff.
struct FailedCall {
    retry: Retry,
    /// Whether the call must not be repeated.
    is_final: bool,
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

impl Worker for VolumeWorker {
    fn subject(&self) -> String {
        self.id.to_string()
    }

    async fn pass(&mut self) -> Result<Next, Failure> {
        self.advance().await.map_err(|error| Failure::new("cannot serve a cluster volume", error))
    }
}

impl VolumeWorker {
    pub fn new(context: Arc<Context>, id: VolumeId, wakes: Wakes) -> VolumeWorker {
        VolumeWorker { context, id, wakes, failures: BTreeMap::new(), release_at: None }
    }

    /// Reconciles the volume, and makes the next call that is due.
    async fn advance(&mut self) -> Result<Next, StepError> {
        let (store, id, now) = (&self.context.store, self.id, Instant::now());
        let may_release = self.release_at.take_if(|time| *time <= now).is_some();
        let volume = store.update(|tx| {
            transitions::reconcile(tx, id, may_release)?;
            Ok(tx.get::<Volume>(&id).cloned())
        });
        let Some(volume) = volume.await? else { return Ok(Next::Gone) };

        let (view, steps) = (store.view(), Step::all(&volume));
        let release_at = self.release_at.unwrap_or(now + RELEASE_DELAY);
        self.release_at = has_unused_node(&view, &volume).then_some(release_at);
        self.failures.retain(|step, _| steps.contains(step) && step.has_failed(&view, &volume));
        drop(view);

        // First attempts come first, so that a node whose calls time out delays others only once.
        let first_attempt = steps.iter().find(|step| !self.failures.contains_key(step));
        let repeatable = self.failures.iter().filter(|(_, call)| !call.is_final);
        let retry = repeatable.map(|(step, call)| (call.retry.due_at(), step)).min();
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
            result = self.context.call_with_permit(self.id, volume, &step) => result,
            never = self.context.reconcile_changes(self.id, &mut self.wakes) => match never {},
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
        let first = || FailedCall { retry: Retry::new(BACKOFF), is_final: false };
        let call = self.failures.entry(step.clone()).or_insert_with(first);
        call.retry.failed(Duration::ZERO);
        call.is_final = is_final(code);
        if call.is_final {
            error += &format!("; 'docker volume update {name}' tries again");
        }
        let attempts = call.retry.failures();
        if attempts.is_power_of_two() {
            tracing::warn!(volume = name, attempts, "{error}");
        }
        Ok(store.update(|tx| transitions::fail(tx, self.id, &step, error)).await?)
    }
}

impl Context {
    /// A drain must not wait for the end of a call.
    async fn reconcile_changes(&self, id: VolumeId, wakes: &mut Wakes) -> Infallible {
        loop {
            wakes.next().await;
            // The pass after the call repeats a write that has failed.
            let _ = self.store.update(|tx| transitions::reconcile(tx, id, false)).await;
        }
    }

    async fn call_with_permit(
        &self,
        id: VolumeId,
        volume: &Volume,
        step: &Step,
    ) -> Result<Outcome, StepError> {
        let permit = self.calls.acquire().await;
        let mut call = pin!(self.call(id, volume, step));
        if let Ok(result) = timeout(PERMIT_TIMEOUT, &mut call).await {
            return result;
        }
        drop(permit);
        call.await
    }

    async fn call(&self, id: VolumeId, volume: &Volume, step: &Step) -> Result<Outcome, StepError> {
        let Context { store, group, plugins, .. } = self;
        let Some(client) = Client::for_step(plugins, driver(volume), step).await? else {
            return Ok(requests::skipped(volume, step));
        };
        if *step == Step::Create {
            store
                .update(|tx| records::modify(tx, &volume.id, |record| record.is_requested = true))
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
        let volume = needing(&store.view(), id, step).ok_or(StepError::Outdated)?;
        let request = requests::encode(&store.view(), &volume, step)?;
        Ok(requests::decode(step, &client.call(step.path(), request).await?)?)
    }
}
