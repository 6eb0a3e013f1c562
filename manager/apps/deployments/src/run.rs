//! The control loop: one controller for each stack that has something to do. Each is a task of its
//! own, so no stack waits for another.

use std::{collections::BTreeSet, convert::Infallible, time::Duration};

use futures::future::BoxFuture;
use skep_deployer::{
    Controller, Now, Write,
    history::state_word,
    revision::files::{self, Running},
    stack_of,
};
use skep_proto::{
    skep::{Deployment, DeploymentState},
    swarmkit::{Config, Service},
};
use skep_store::{Action, Change, Commit, Event, Kind, Lagged, Select, Selector, Tx, Watcher};
use skep_work::{Activity, Failure, Next, Policy, Wakes, Worker, Workers};
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info, warn};

use crate::{Deployer, apply::Writer, files::NoFiles, revocation::check_not_cancelled};

/// The minimum interval at which running deployments poll their services. Polling is cheaper than
/// following every task change.
const STEP_INTERVAL_MIN: Duration = Duration::from_millis(25);
/// The interval for deployments that have not changed for a while: a canary may hold for days.
const STEP_INTERVAL_MAX: Duration = Duration::from_millis(500);
/// Between its minimum and maximum, the polling interval is the time since the last change divided
/// by this.
const STEP_INTERVAL_DIVISOR: u32 = 32;
/// A controller rests this many times as long as its decisions took, so that a very large stack
/// leaves time for its tasks.
const REST_FACTOR: u32 = 4;

/// The delay after a refused write, in case the outcome of the deployment is refused too.
const REFUSED_DELAY: Duration = Duration::from_secs(1);

/// The delay before another attempt to give a volume the files of the revision that runs.
const FILES_RETRY_DELAY: Duration = Duration::from_secs(2);

/// The state of one stack's control loop.
struct Control {
    controller: Controller,
    /// When to next check that the volumes have the files of the running revisions.
    files_due_at: Option<Instant>,
    /// The number of the deployment that waits for its files, and since when.
    waiting: Option<(u64, Instant)>,
}

/// The workers of the stacks. They end when this is dropped.
struct Controllers {
    deployer: Deployer,
    workers: Workers<String, StackWorker>,
}

struct StackWorker {
    deployer: Deployer,
    stack: String,
    wakes: Wakes,
}

impl Worker for StackWorker {
    fn subject(&self) -> String {
        self.stack.clone()
    }

    async fn pass(&mut self) -> Result<Next, Failure> {
        self.deployer.control(&self.stack, &mut self.wakes).await;
        Ok(Next::Gone)
    }
}

impl Controllers {
    /// Has the controller of the stack look at it, and starts one if there is none.
    fn wake(&mut self, stack: &str) {
        let (deployer, stack) = (self.deployer.clone(), stack.to_owned());
        self.workers.wake(stack.clone(), |wakes| StackWorker { deployer, stack, wakes });
    }

    async fn follow(&mut self, mut watcher: Watcher) -> Result<Infallible, Lagged> {
        loop {
            tokio::select! {
                commit = watcher.next() => notice(&*commit?, self),
                _ = self.workers.next_ended() => {}
            }
        }
    }
}

impl Deployer {
    /// Runs the deployments of all stacks. Never returns.
    pub fn run(self) -> BoxFuture<'static, ()> {
        Box::pin(self.follow_changes())
    }

    async fn follow_changes(self) {
        let workers =
            Workers::new(Activity::Deployment, Policy::doubling(REFUSED_DELAY, REFUSED_DELAY));
        let mut controllers = Controllers { deployer: self.clone(), workers };
        loop {
            let removed = |kind| Select { actions: vec![Action::Remove], ..Select::kind(kind) };
            let deployments = skep_records::select::<Deployment>(&[""; 0]);
            let (_, watcher) = self.store.watch(Selector::any([
                deployments,
                removed(Kind::Config),
                Select::kind(Kind::Service),
            ]));
            for stack in self.migrate_all().await {
                controllers.wake(&stack);
            }
            let Err(Lagged) = controllers.follow(watcher).await;
        }
    }

    /// Migrates the deployments that are only in configs, and removes what earlier leaders have
    /// left. Returns all stacks.
    async fn migrate_all(&self) -> BTreeSet<String> {
        let _lock = self.stacks.lock_all().await;
        let view = self.store.view();
        let deployments = skep_records::list_readable::<Deployment>(&view, &[]);
        let mut stacks = BTreeSet::from_iter(deployments.map(|deployment| deployment.stack));
        stacks.extend(
            view.all::<Config>().filter_map(|config| stack_of(&**config)).map(str::to_owned),
        );
        drop(view);
        for stack in &stacks {
            for change in [skep_deployer::remove_stale, skep_deployer::migrate] {
                let writes = change(&self.store.view(), stack);
                match writes {
                    Ok(writes) => self.apply_or_log(&writes).await,
                    Err(error) => debug!(stack, %error, "reading the history of a stack failed"),
                }
            }
            tokio::task::yield_now().await;
        }
        let writes = skep_deployer::remove_unused_parts(&self.store.view());
        self.apply_or_log(&writes).await;
        stacks
    }

    /// Applies writes, and only logs a failure. Use this for writes that the next deployment or the
    /// next leader repeats.
    async fn apply_or_log(&self, writes: &[Write]) {
        if let Err(failed) = self.apply(writes, &Writer::default()).await {
            debug!(error = %failed.error, "updating the history of a stack failed");
        }
    }

    /// Runs the deployments of a stack until none is left, and its volumes have their files.
    async fn control(&self, stack: &str, wakes: &mut Wakes) {
        let controller = if self.volumes.is_some() {
            Controller::with_files(stack)
        } else {
            Controller::new(stack)
        };
        let mut control = Control { controller, files_due_at: Some(Instant::now()), waiting: None };
        let shared = self.stacks.get(stack);
        let mut changed_at = Instant::now();
        loop {
            let mut rest = Duration::ZERO;
            let has_more = self.step(stack, &mut control, &mut rest).await;
            *shared.replaceable.lock() = control.controller.replaceable(Instant::now());
            sleep(rest).await;
            if !has_more && control.files_due_at.is_none() {
                return;
            }
            let interval = changed_at.elapsed() / STEP_INTERVAL_DIVISOR;
            let interval = interval.clamp(STEP_INTERVAL_MIN, STEP_INTERVAL_MAX);
            if timeout(interval, wakes.next()).await.is_ok() {
                changed_at = Instant::now();
                control.files_due_at = Some(changed_at);
            }
        }
    }

    /// Gives the deployment that waits for its files another attempt, or fails it.
    async fn step_files(&self, stack: &str, control: &mut Control, rest: &mut Duration) {
        let (Some(volumes), Some(number)) = (&self.volumes, control.controller.number()) else {
            return;
        };
        control.waiting.take_if(|(waiting, _)| *waiting != number);
        let (_, since) = control.waiting.get_or_insert((number, Instant::now()));
        match self.give_files(volumes, stack, number, since.elapsed()).await {
            Ok(()) => control.waiting = None,
            Err(NoFiles::Later) => *rest += REFUSED_DELAY,
            Err(NoFiles::Failed(why)) => {
                control.waiting = None;
                control.controller.fail(why);
            }
        }
    }

    /// Makes one step, and adds to the time that the loop must `rest`. Returns whether the stack
    /// has more to do.
    async fn step(&self, stack: &str, control: &mut Control, rest: &mut Duration) -> bool {
        let _lock = self.stacks.lock(stack).await;
        if control.files_due_at.is_some_and(|due_at| due_at <= Instant::now()) {
            let must_retry = self.follow_revisions(stack, Running::Continues).await;
            control.files_due_at = must_retry.then(|| Instant::now() + FILES_RETRY_DELAY);
        }
        let now = Now { instant: Instant::now(), time: self.now() };
        let step = self.with_swarm(&self.store.view(), |swarm| control.controller.step(swarm, now));
        *rest += now.instant.elapsed() * REST_FACTOR;
        let writes = match step {
            Ok(Some(writes)) => writes,
            Ok(None) => return false,
            Err(error) => {
                warn!(stack, %error, "the deployments of a stack cannot be run");
                return false;
            }
        };
        if control.controller.needs_files() {
            self.step_files(stack, control, rest).await;
            return true;
        }
        let controller = &mut control.controller;
        if controller.has_failed() {
            // When the client learns of the failure, the files are back already.
            self.follow_revisions(stack, Running::HasFailed).await;
        }
        let number = controller.number();
        let check =
            |tx: &Tx| number.map_or(Ok(()), |number| check_not_cancelled(tx, stack, number));
        let writer = Writer { stack, author: controller.author(), precondition: Some(&check) };
        match self.apply(&writes, &writer).await {
            Ok(()) => {}
            Err(failed) if failed.is_transient() => {
                debug!(stack, error = %failed.error, "a write of a deployment failed; retrying")
            }
            Err(failed) => {
                let write = failed.write.describe();
                warn!(failing = Activity::Deployment.id(), subject = stack, write, error = %failed.error, "a write of a deployment was refused");
                controller.refused(failed.write, &failed.error.to_string());
                *rest += REFUSED_DELAY;
            }
        }
        true
    }
}

/// Wakes controllers for the stacks that a commit concerns, and logs the deployments that it starts
/// or ends.
fn notice(commit: &Commit, controllers: &mut Controllers) {
    for event in &commit.events {
        let stack = match event {
            Event::Config(change) => change.object().and_then(|config| stack_of(&**config)),
            Event::Service(change) if change.new.is_none() || has_files(change) => {
                change.object().and_then(|service| stack_of(&**service))
            }
            _ => None,
        };
        stack.inspect(|stack| controllers.wake(stack));
        if let (Event::Resource(change), Some(deployment)) =
            (event, skep_records::changed::<Deployment>(event))
        {
            controllers.wake(&deployment.stack);
            match change.old.as_deref().map(skep_records::decode::<Deployment>) {
                Some(Ok(before)) if before.state != deployment.state => log_state(&deployment),
                Some(Ok(_) | Err(_)) | None => {}
            }
        }
    }
}

/// Returns whether the old or the new version of the service has project files in its volumes. If
/// so, the change may make the volumes need other files.
fn has_files(change: &Change<Service>) -> bool {
    let mut versions = change.old.iter().chain(&change.new);
    versions.any(|service| files::label(service.task_spec()).is_some())
}

fn log_state(deployment: &Deployment) {
    let Deployment { stack, number, error, .. } = deployment;
    match deployment.state() {
        DeploymentState::Failed => warn!(stack, number, error, "deployment failed"),
        state => info!(stack, number, "deployment {}", state_word(state)),
    }
}
