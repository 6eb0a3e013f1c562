//! Runs a worker for each key.

mod task;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, btree_map::Entry},
    future::pending,
    panic::resume_unwind,
};

use tokio::{
    sync::watch,
    task::{JoinError, JoinSet},
    time::Instant,
};

use self::task::Task;
use crate::{Activity, Failure, Policy};

/// The work for one key, with what it remembers between passes.
pub trait Worker: Send + 'static {
    /// Returns the name of the worker's object, for logs and findings.
    fn subject(&self) -> String;

    /// Does what is due. `Ok` ends the recorded failures, so a pass after a failure must repeat the
    /// work that has failed, unless that is no longer needed. It must be safe to drop at any await.
    fn pass(&mut self) -> impl Future<Output = Result<Next, Failure>> + Send;
}

/// When the next pass is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// The next pass runs immediately.
    Now,
    /// The next pass runs at this time, or earlier if the worker is woken.
    At(Instant),
    /// The next pass runs only when the worker is woken.
    OnChange,
    /// After the backoff. The pass has met an obstacle that it shows to the operator itself, so it
    /// is not recorded as a failure.
    AfterBackoff,
    /// There is no next pass: the worker ends.
    Gone,
}

/// Lets a worker react to wakes during a long pass. They still cause another pass.
pub struct Wakes(watch::Receiver<bool>);

impl Wakes {
    /// Returns when the key was woken since the last call.
    pub async fn next(&mut self) {
        if self.0.changed().await.is_err() {
            pending().await
        }
    }
}

/// The workers of one activity.
///
/// - A key has one pass at a time. Each key has a task, so a hung pass delays no other key.
/// - Any number of wakes during a pass cause one more pass.
/// - A failed pass is repeated after a backoff. A wake does not shorten that: a stream of changes
///   would otherwise become a stream of retries.
/// - Dropping this cancels all passes, and ends their failures.
///
/// The owner must keep polling [`Workers::next_ended`], which passes panics on.
pub struct Workers<K, W> {
    activity: Activity,
    policy: Policy,
    /// Whether each key is still wanted. Each write is a wake.
    signals: BTreeMap<K, watch::Sender<bool>>,
    tasks: JoinSet<Task<K, W>>,
}

impl<K: Ord + Clone + Send + 'static, W: Worker> Workers<K, W> {
    /// `policy` gives the delays after failures.
    pub fn new(activity: Activity, policy: Policy) -> Self {
        Workers { activity, policy, signals: BTreeMap::new(), tasks: JoinSet::new() }
    }

    /// Asks for a pass. `create` is called if the key has no worker.
    pub fn wake(&mut self, key: K, create: impl FnOnce(Wakes) -> W) {
        match self.signals.entry(key) {
            Entry::Occupied(entry) => {
                entry.get().send_replace(true);
            }
            Entry::Vacant(entry) => {
                let (sender, signal) = watch::channel(true);
                let worker = create(Wakes(signal.clone()));
                let task = Task { key: entry.key().clone(), worker, signal };
                self.tasks.spawn(task.run(self.activity, self.policy));
                entry.insert(sender);
            }
        }
    }

    /// Ends the workers of all other keys, also during a backoff. A running pass is completed.
    pub fn retain(&mut self, mut is_wanted: impl FnMut(&K) -> bool) {
        for (key, signal) in &self.signals {
            if !is_wanted(key) {
                signal.send_replace(false);
            }
        }
    }

    /// Returns the keys that have a worker. A key stays until [`Workers::next_ended`] has returned
    /// it.
    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.signals.keys()
    }

    /// Whether this is one of the [`Workers::keys`].
    pub fn contains(&self, key: &K) -> bool {
        self.signals.contains_key(key)
    }

    /// Whether there are no [`Workers::keys`].
    pub fn is_empty(&self) -> bool {
        self.signals.is_empty()
    }

    /// Waits for the next worker that ends, and resumes the panic of a pass. Safe to cancel.
    pub async fn next_ended(&mut self) -> (K, W) {
        while let Some(joined) = self.tasks.join_next().await {
            if let Some(ended) = self.end(joined) {
                return ended;
            }
        }
        pending().await
    }

    /// Returns an ended worker like [`Workers::next_ended`], but does not wait for one.
    pub fn try_next_ended(&mut self) -> Option<(K, W)> {
        loop {
            let joined = self.tasks.try_join_next()?;
            if let Some(ended) = self.end(joined) {
                return Some(ended);
            }
        }
    }

    fn end(&mut self, joined: Result<Task<K, W>, JoinError>) -> Option<(K, W)> {
        let task = match joined.map_err(JoinError::try_into_panic) {
            Ok(task) => task,
            Err(Ok(panic)) => resume_unwind(panic),
            // The runtime is shutting down.
            Err(Err(_)) => return None,
        };
        // The object may have come back after the last pass has looked for it.
        if task.was_woken() {
            self.tasks.spawn(task.run(self.activity, self.policy));
            return None;
        }
        self.signals.remove(&task.key);
        Some((task.key, task.worker))
    }
}
