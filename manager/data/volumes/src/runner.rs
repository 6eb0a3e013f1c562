//! Takes each open run that works on nodes to its end: a backup run, or an operation on volumes.
//!
//! The kind of run supplies its [`Steps`]. The runner wakes a worker for it, reloads its record,
//! ends its steps when it is cancelled, repeats them after an interruption, and stores the result.

use std::time::Duration;

use skep_records::{
    Typed as _, get, get_readable,
    runs::{self, Run},
    select,
};
use skep_store::{Selector, Store, Tx};
use skep_work::{Activity, Failure, Next, Policy, Worker, Workers};
use tokio::time::Instant;

use crate::error::{Result, VolumeError, refuse};

/// How long a node may be unreachable before a run fails. This is enough for a reboot.
pub const RETRY_TIMEOUT: Duration = Duration::from_secs(120);
/// The backoff after a failed attempt. It is short, because services may be stopped meanwhile.
pub const BACKOFF: Policy = Policy::doubling(Duration::from_millis(500), Duration::from_secs(2));

/// The interruptions of a run in a row.
#[derive(Default)]
pub struct Interruptions {
    first_at: Option<Instant>,
    /// The cause of the last one under this leader.
    pub cause: Option<String>,
}

impl Interruptions {
    /// Records an interruption, and returns whether the work is repeated.
    pub fn may_retry(&mut self) -> bool {
        self.first_at.get_or_insert_with(Instant::now).elapsed() < RETRY_TIMEOUT
    }

    /// Starts again, because the node was back in between.
    pub fn reset(&mut self) {
        self.first_at = None;
    }
}

/// What differs between the kinds of run.
pub trait Steps: Send + 'static {
    /// The stored record.
    type Run: Run;

    /// Returns the store, the record as it was last read or written, and the interruptions.
    fn state(&mut self) -> (&Store, &mut Self::Run, &mut Interruptions);

    /// Names the run in logs and findings.
    fn subject(&self) -> String;

    /// Returns whether somebody has cancelled the run, and it can still be stopped.
    fn is_cancelled(run: &Self::Run) -> bool;

    /// Continues from the stored phase, up to the end. It must be safe to drop at any await.
    fn steps(&mut self) -> impl Future<Output = Result<()>> + Send;

    /// Prepares the next attempt and shows the `message`. Returns false if there is to be none.
    fn retry(&mut self, message: String) -> impl Future<Output = Result<bool>> + Send;

    /// Stores the result, and cleans up.
    fn end(&mut self, result: Result<()>) -> impl Future<Output = Result<()>> + Send;

    /// Runs a transaction on the stored record.
    fn write<T>(
        &mut self,
        change: impl FnOnce(&mut Tx, &mut Self::Run) -> Result<T> + Send,
    ) -> impl Future<Output = Result<T>> + Send
    where
        T: Send,
    {
        async {
            let (store, run, _) = self.state();
            let written = store.update(|tx| runs::change(tx, run, change)).await?;
            let Some((written, value)) = written else { return refuse("it has ended") };
            *run = written;
            Ok(value)
        }
    }

    /// Changes only the stored record.
    fn set(
        &mut self,
        change: impl FnOnce(&mut Self::Run) + Send,
    ) -> impl Future<Output = Result<()>> + Send {
        self.write(|_, run| {
            change(run);
            Ok(())
        })
    }
}

/// Gives each open run that `is_due` a worker. Never returns; safe to drop.
pub async fn run_all<S: Steps>(
    store: &Store,
    activity: Activity,
    is_due: fn(&S::Run) -> bool,
    mut create: impl FnMut(S::Run) -> S,
) {
    let mut workers = Workers::new(activity, BACKOFF);
    loop {
        let (view, mut changes) = store.watch(Selector::any([select::<S::Run>(&[""; 0])]));
        // A worker ends by itself: after the end of its run, it still has to clean up.
        for run in runs::open::<S::Run>(&view).into_iter().filter(is_due) {
            workers.wake(run.number(), |_| Runner { steps: create(run), unstored: None });
        }
        drop(view);
        tokio::select! {
            _ = changes.next() => {}
            _ = workers.next_ended() => {}
        }
    }
}

struct Runner<S> {
    steps: S,
    /// The result of the last attempt, until it is stored. A pass after a refused write repeats
    /// only that write.
    unstored: Option<Result<()>>,
}

impl<S: Steps> Worker for Runner<S> {
    fn subject(&self) -> String {
        self.steps.subject()
    }

    async fn pass(&mut self) -> std::result::Result<Next, Failure> {
        // A write that has failed may have been committed.
        let (store, run, _) = self.steps.state();
        match get_readable::<S::Run>(&store.view(), &run.key()) {
            Some(stored) if !stored.has_ended() => *run = stored,
            _ => return Ok(Next::Gone),
        }

        let cancelled = cancelled::<S>(store.clone(), run.key());
        let result = match self.unstored.take() {
            Some(result) => result,
            None => tokio::select! {
                biased;
                error = cancelled => Err(error),
                result = self.steps.steps() => result,
            },
        };
        self.store(result.clone()).await.map_err(|error| {
            self.unstored = Some(result);
            Failure::new("cannot store the state of a run; retrying", error)
        })
    }
}

impl<S: Steps> Runner<S> {
    async fn store(&mut self, result: Result<()>) -> Result<Next> {
        let (.., interruptions) = self.steps.state();
        if let Err(VolumeError::Interrupted(why) | VolumeError::OutcomeUnknown(why)) = &result
            && interruptions.may_retry()
        {
            interruptions.cause = Some(why.clone());
            if self.steps.retry(format!("retrying: {why}")).await? {
                return Ok(Next::AfterBackoff);
            }
        }
        self.steps.end(result).await.map(|()| Next::Gone)
    }
}

/// Returns when the run is cancelled, or its record cannot be read. Such a record has no claims, so
/// other work could start beside it.
async fn cancelled<S: Steps>(store: Store, key: Vec<String>) -> VolumeError {
    loop {
        let (view, mut changes) = store.watch(Selector::any([select::<S::Run>(&key)]));
        match get::<S::Run>(&view, &key) {
            Ok(Some(run)) if S::is_cancelled(&run) => return VolumeError::Cancelled,
            Ok(_) => drop(view),
            Err(error) => return error.into(),
        }
        let _ = changes.next().await;
    }
}
