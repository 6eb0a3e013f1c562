//! Gets the values of secrets from their drivers, once for each task.
//!
//! The dispatcher asks with [`DriverSecrets::of_task`], which never waits. [`DriverSecrets::run`]
//! calls the plugins. A value stays in the leader's memory until its task runs, because an engine
//! drops its secrets at each new session, and reads them only when it starts the container.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod protocol;

use std::{collections::HashMap, sync::Arc, time::Duration};

use futures::{StreamExt as _, stream::FuturesUnordered};
use parking_lot::Mutex;
use skep_objects::{
    node::plugins::{driver_secrets, secret_driver},
    task::{id, is_wanted, state},
};
use skep_plugin_client::{BACKOFF, PluginKind, Plugins, explain_wait};
use skep_proto::{
    ids::{NodeId, TaskId},
    swarmkit::{Secret, Task, TaskState},
};
use skep_store::{Object as _, Store, Tables};
use skep_work::backoff::Backoff;
use tokio::{
    sync::{Notify, Semaphore},
    time::{sleep, timeout},
};

use self::protocol::DriverError;

/// A driver may have to sign in to a remote service first.
const CALL_TIMEOUT: Duration = Duration::from_secs(15);

/// Concurrent calls to one driver.
const CALLS_MAX: usize = 16;

/// How soon the values of a running task are dropped.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(2);

/// The values of one leadership. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct DriverSecrets(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    requested: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// The secrets of each starting task; `None` until all have their values.
    values: HashMap<TaskId, Option<Vec<Secret>>>,
    /// The tasks for which no call has begun.
    queue: Vec<TaskId>,
    permits: HashMap<String, Arc<Semaphore>>,
}

/// Returns the task's secrets that have a driver, as long as the task is still starting.
fn needed(tables: &Tables, task: &Task) -> Vec<Arc<Secret>> {
    let is_starting = is_wanted(task) && state(task) < TaskState::Running as i32;
    if is_starting { driver_secrets(tables, task) } else { Vec::new() }
}

impl DriverSecrets {
    /// Returns the driver secrets to send with a task. If their values are not there yet, requests
    /// them and returns `None`, and the task has to wait.
    pub fn of_task(&self, tables: &Tables, task: &Task) -> Option<Vec<Secret>> {
        if needed(tables, task).is_empty() {
            return Some(Vec::new());
        }
        let id = id(task)?;
        let State { values, queue, .. } = &mut *self.0.state.lock();
        let request = || {
            queue.push(id);
            self.0.requested.notify_one();
            None
        };
        values.entry(id).or_insert_with(request).clone()
    }

    /// Makes the requests, and calls `on_ready` when a task need not wait any more. Never returns.
    pub async fn run(&self, store: &Store, plugins: &Plugins, on_ready: impl Fn(NodeId, TaskId)) {
        let fetcher = Fetcher { shared: &self.0, store, plugins };
        let mut tasks = FuturesUnordered::new();
        loop {
            let queue = std::mem::take(&mut self.0.state.lock().queue);
            tasks.extend(queue.into_iter().map(|id| fetcher.serve(id, &on_ready)));
            tokio::select! {
                biased;
                () = self.0.requested.notified() => {}
                Some(()) = tasks.next() => {}
            }
        }
    }
}

struct Fetcher<'a> {
    shared: &'a Shared,
    store: &'a Store,
    plugins: &'a Plugins,
}

impl Fetcher<'_> {
    /// Gets the values of a task, and keeps them for as long as it needs them.
    async fn serve(&self, id: TaskId, on_ready: &impl Fn(NodeId, TaskId)) {
        let task = self.store.view().get::<Task>(&id).cloned();
        if let Some(task) = task {
            let secrets = needed(&self.store.view(), &task);
            let mut values = Vec::new();
            for secret in secrets {
                values.extend(self.fetch_with_retries(id, &task, &secret.id).await);
            }
            self.shared.state.lock().values.insert(id, Some(values));
            task.node_id.parse().into_iter().for_each(|node| on_ready(node, id));
        }
        while !self.needed(id).is_empty() {
            sleep(EXPIRY_INTERVAL).await;
        }
        self.shared.state.lock().values.remove(&id);
    }

    fn needed(&self, id: TaskId) -> Vec<Arc<Secret>> {
        let view = self.store.view();
        view.get::<Task>(&id).map(|task| needed(&view, task)).unwrap_or_default()
    }

    /// `None` if the task no longer needs the secret.
    async fn fetch_with_retries(&self, id: TaskId, task: &Task, secret_id: &str) -> Option<Secret> {
        // Its labels may be corrected meanwhile.
        let current = || self.needed(id).into_iter().find(|secret| secret.id == secret_id);
        let driver = secret_driver(&*current()?)?.to_owned();
        let permits = self.permits(&driver);
        let (mut backoff, mut last_text) = (Backoff::new(BACKOFF), String::new());
        loop {
            let permit = permits.acquire().await;
            let secret = current()?;
            let result = timeout(CALL_TIMEOUT, self.fetch(&driver, &secret, task)).await;
            drop(permit);
            let error = match result.unwrap_or(Err(DriverError::TimedOut)) {
                Ok(value) => return Some(value),
                Err(error) => error,
            };
            let name = secret.name().unwrap_or_default();
            let text = format!("waiting for secret {name}: plugin {driver}: {error}");
            if backoff.failures() == 0 {
                tracing::warn!(task = %id, "{text}");
            }
            if text != last_text
                && self.store.update(|tx| explain_wait(tx, id, &text)).await.is_ok()
            {
                last_text = text;
            }
            sleep(backoff.failed()).await;
        }
    }

    fn permits(&self, driver: &str) -> Arc<Semaphore> {
        let permits = &mut self.shared.state.lock().permits;
        permits.entry(driver.to_owned()).or_insert_with(|| Semaphore::new(CALLS_MAX).into()).clone()
    }

    async fn fetch(
        &self,
        driver: &str,
        secret: &Secret,
        task: &Task,
    ) -> Result<Secret, DriverError> {
        let plugin = self.plugins.find(PluginKind::SecretProvider, driver).await?;
        let response = plugin.call(protocol::GET_SECRET, protocol::request(secret, task)).await?;
        Ok(protocol::for_task(secret, task, protocol::value(&response)?))
    }
}
