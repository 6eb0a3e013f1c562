//! Takes each run from its stored phase to its end.
//!
//! 1. The queue starts the runs whose turn has come, and gives each a worker.
//! 2. The worker runs the steps of its kind, until they end, time out or are cancelled.
//! 3. After an interruption it tries again, for up to two minutes.
//! 4. It stores the result, and has the node remove the temporary volumes.

use std::{collections::BTreeSet, pin::pin, time::Duration};

use bytes::{Buf as _, BytesMut};
use futures::TryStreamExt as _;
use prost::Message as _;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use skep_input::duration::duration_text;
use skep_proto::skep::{
    BackupRun, ResticCommand, ResticProgress, VolumeCommand, VolumeOperation,
    backup_run::{Kind, Phase},
    volume_command::Action,
};
use skep_records::{Typed as _, backups::open_runs, get, get_readable, save, select};
use skep_store::{Selector, Store, Tx};
use skep_volumes::{
    Result, VolumeError,
    interruptions::{Interruptions, RETRY_TIMEOUT},
    no_input, refuse,
};
use skep_work::{Activity, Attempts, Failure, Next, Policy, Worker, Workers};
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info, warn};

use crate::{Backups, queue, runs};

const BACKOFF: Policy = Policy::doubling(Duration::from_millis(500), Duration::from_secs(5));
/// The maximum number of attempts at a run's copy or download.
const ATTEMPTS_MAX: u32 = 3;
/// How long to wait for a node's next progress report. A node sends one at least every 10 s.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(120);
/// The interval between writes of the progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// The maximum size of a progress message. A real one has about 100 bytes.
const PROGRESS_BYTES_MAX: usize = 1 << 16;
/// The interval at which waiting runs are looked at without a change.
const QUEUE_INTERVAL: Duration = Duration::from_secs(5);

pub async fn run_all(backups: &Backups, mut rng: StdRng) {
    let store = &backups.volumes.store;
    let writer = rng.random();
    let mut workers = Workers::new(Activity::BackupRuns, BACKOFF);
    let mut attempts = Attempts::new(Activity::BackupRuns, "the queue".to_owned());

    loop {
        let (view, mut changes) = store.watch(Selector::any([select::<BackupRun>(&[""; 0])]));
        let open = open_runs(&view);
        drop(view);

        // Start the waiting runs whose turn has come.
        let is_idle = open.is_empty();
        let has_turn = !queue::startable(&open, backups.now()).is_empty();
        if has_turn && let Err(error) = store.update(runs::start).await {
            attempts.failed(Failure::new("cannot start a backup; retrying", error));
        } else {
            attempts.succeeded();
        }

        // Give each started or cancelled run a worker.
        for run in open.into_iter().filter(|run| run.started_at > 0 || run.is_cancelled) {
            if !workers.contains(&run.number) {
                workers.wake(run.number, |_| {
                    let backups = backups.clone();
                    let rng = StdRng::from_rng(&mut rng);
                    Runner {
                        backups,
                        run,
                        rng,
                        writer,
                        interruptions: Interruptions::default(),
                        errors_for_deployers: BTreeSet::new(),
                    }
                });
            }
        }

        tokio::select! {
            _ = changes.next() => {}
            _ = workers.next_ended() => {}
            () = sleep(QUEUE_INTERVAL), if !is_idle => {}
        }
    }
}

pub struct Runner {
    pub backups: Backups,
    /// The run as it was written last.
    pub run: BackupRun,
    pub rng: StdRng,
    /// Identifies this leader in the history of backups.
    pub writer: u32,
    pub interruptions: Interruptions,
    /// The errors that deployers may read. Others may quote the URL of the repository.
    pub errors_for_deployers: BTreeSet<String>,
}

impl Worker for Runner {
    fn subject(&self) -> String {
        self.run.title()
    }

    async fn pass(&mut self) -> std::result::Result<Next, Failure> {
        // A write that has failed may have been committed.
        match get_readable::<BackupRun>(&self.store().view(), &self.run.key()) {
            Some(run) if !run.has_ended() => self.run = run,
            _ => return Ok(Next::Gone),
        }
        let began = Instant::now();
        let result = self.attempt().await;
        // An attempt lasts that long only if the node was there for it.
        if began.elapsed() >= RETRY_TIMEOUT {
            self.interruptions.reset();
        }
        let next = match result {
            Err(VolumeError::Interrupted(why) | VolumeError::OutcomeUnknown(why))
                if self.interruptions.may_retry() =>
            {
                let shown = self.set(|run| run.message = format!("retrying: {why}")).await;
                shown.map(|()| Next::AfterBackoff)
            }
            result => self.end(result).await.map(|()| Next::Gone),
        };
        next.map_err(|error| Failure::new("cannot store the state of a backup; retrying", error))
    }
}

impl Runner {
    pub fn store(&self) -> &Store {
        &self.backups.volumes.store
    }

    async fn attempt(&mut self) -> Result<()> {
        let aborted = aborted(self.backups.clone(), self.run.clone());
        let steps = async {
            match self.run.kind() {
                Kind::Volumes => self.save_volumes().await,
                Kind::Swarm => self.save_state().await,
                Kind::Restore => self.restore().await,
                Kind::Check => self.check().await,
                Kind::Cleanup => self.clean_up().await,
                Kind::Drill => self.drill().await,
            }
        };
        let error = tokio::select! {
            biased;
            error = aborted => error,
            result = steps => return result,
        };
        Err(self.for_deployers(error))
    }

    /// Lets the deployers of the service read this error, if the run ends with it.
    pub fn for_deployers(&mut self, error: VolumeError) -> VolumeError {
        self.errors_for_deployers.insert(error.to_string());
        error
    }

    async fn end(&mut self, result: Result<()>) -> Result<()> {
        let mut errors = Vec::from_iter(self.run.left_out_errors.values().cloned());
        errors.extend(result.as_ref().err().map(ToString::to_string));
        let is_for_deployers =
            !errors.is_empty() && errors.iter().all(|it| self.errors_for_deployers.contains(it));
        self.write(|tx, run| {
            let key = [run.operation_number.to_string()];
            if let Some(operation) = get_readable::<VolumeOperation>(tx, &key)
                && operation.is_for_backup
                && !operation.has_ended()
                && run.kind() == Kind::Volumes
            {
                save(tx, &VolumeOperation { is_cancelled: true, ..operation })?;
            }
            run.is_message_for_deployers = is_for_deployers;
            runs::end(tx, run, &result)
        })
        .await?;
        let run = self.run.title();
        let reason = &self.run.message;
        match self.run.phase() {
            Phase::Failed => warn!(run, reason, "a run of the repository has failed"),
            Phase::Done if !self.run.left_out.is_empty() => {
                warn!(run, reason, "a backup is partial")
            }
            phase => info!(run, result = phase.word(), "a run of the repository has ended"),
        }
        self.discard().await;
        Ok(())
    }

    /// Removes the temporary volumes. A node that is away cleans up by itself.
    pub async fn discard(&self) {
        let BackupRun { node_id, transfer_id, .. } = &self.run;
        let is_drill = self.run.kind() == Kind::Drill;
        let mut names = if is_drill { vec![self.drill_name()] } else { self.run.names() };
        names.extend(self.run.left_out.iter().map(|part| part.name.clone()));
        for name in names.iter().filter(|_| *transfer_id != 0) {
            let command = VolumeCommand::new(Action::Discard, name, *transfer_id);
            if let Err(error) = self.backups.volumes.ask(node_id, command).await {
                debug!(%error, "cannot discard a transfer");
            }
        }
    }

    /// Checks that the node can use the repository.
    pub async fn probe(&mut self) -> Result<()> {
        self.await_cleanup().await;
        let is_on_same_disk = self.backups.probe(&self.run.node_id, self.run.names()).await?;
        self.set(|run| run.is_on_same_disk = is_on_same_disk).await
    }

    /// Waits for a cleanup that has started during this run's copy.
    pub async fn await_cleanup(&self) {
        let is_cleaning = |run: &BackupRun| run.kind() == Kind::Cleanup && run.started_at > 0;
        while open_runs(&self.store().view()).iter().any(is_cleaning) {
            sleep(QUEUE_INTERVAL).await;
        }
    }

    /// Begins a copy or a download. `change` enters its phase.
    pub async fn begin(
        &mut self,
        change: impl FnOnce(&mut Tx, &mut BackupRun) -> Result<()>,
    ) -> Result<()> {
        if self.run.attempts >= ATTEMPTS_MAX {
            let why = self.run.message.trim_start_matches("retrying: ");
            let why = if why.is_empty() { "the leader has changed" } else { why };
            return refuse(format!("it was interrupted {ATTEMPTS_MAX} times: {why}"));
        }
        self.write(|tx, run| {
            run.attempts += 1;
            change(tx, run)
        })
        .await?;
        self.interruptions.reset();
        Ok(())
    }

    pub fn new_id(&mut self) -> u64 {
        self.rng.random_range(1..u64::MAX)
    }

    /// Builds a node command for the run's transfer of a volume or a host path. It has the access
    /// to the repository of `worker_id`.
    pub async fn command(
        &self,
        action: Action,
        name: &str,
        worker_id: &str,
        part: ResticCommand,
    ) -> Result<VolumeCommand> {
        let access = Some(self.backups.access_for_node(&self.run.node_id, worker_id).await?);
        let restic = Some(ResticCommand { access, ..part });
        Ok(VolumeCommand { restic, ..VolumeCommand::new(action, name, self.run.transfer_id) })
    }

    /// Runs a long command on the node, stores its progress, and returns its last message.
    pub async fn transfer(&mut self, command: VolumeCommand) -> Result<ResticProgress> {
        let mut last = ResticProgress::default();
        self.follow(command, &mut last).await.map(|()| last)
    }

    /// Like [`transfer`](Self::transfer), but `last` has the last message also after a failure.
    pub async fn follow(
        &mut self,
        command: VolumeCommand,
        last: &mut ResticProgress,
    ) -> Result<()> {
        let hostname = self.run.hostname.clone();
        let silent = |_| VolumeError::Interrupted(format!("node {hostname} does not answer"));
        let call = self.backups.volumes.call(&self.run.node_id, command, no_input());
        let mut answer = pin!(timeout(SILENCE_TIMEOUT, call).await.map_err(silent)??);
        let mut buffer = BytesMut::new();
        let mut shown_at = Instant::now();
        while let Some(data) =
            timeout(SILENCE_TIMEOUT, answer.try_next()).await.map_err(silent)??
        {
            buffer.extend_from_slice(&data);
            while let Some(progress) = take_progress(&mut buffer) {
                *last = progress;
            }
            if buffer.len() > PROGRESS_BYTES_MAX {
                return refuse(format!("the answer of node {hostname} is invalid"));
            }
            if shown_at.elapsed() >= PROGRESS_INTERVAL {
                let show = |run: &mut BackupRun| {
                    run.message.clear();
                    run.done_bytes = last.done_bytes;
                    run.total_bytes = run.total_bytes.max(last.total_bytes);
                };
                // A write of the progress that fails is no reason to end the transfer.
                let _ = self.set(show).await;
                shown_at = Instant::now();
            }
        }
        Ok(())
    }

    /// Waits for the end of the run's snapshot or import, and stores its progress and its downtime.
    pub async fn until_operation_ends(&mut self) -> Result<VolumeOperation> {
        let key = [self.run.operation_number.to_string()];
        loop {
            let selector = Selector::any([select::<VolumeOperation>(&key)]);
            let (view, mut changes) = self.store().watch(selector);
            let Some(operation) = get::<VolumeOperation>(&view, &key)? else {
                return refuse("the record of its operation is gone; see 'skep volume ls'");
            };
            drop(view);
            self.set(|run| {
                run.message.clone_from(&operation.message);
                if run.kind() == Kind::Volumes {
                    run.done_bytes = operation.copied_bytes;
                    run.total_bytes = operation.size_bytes;
                }
                if !run.stopped_service_names.is_empty() {
                    run.downtime_millis = downtime_millis(&operation).unwrap_or(0);
                }
            })
            .await?;
            if operation.has_ended() {
                return Ok(operation);
            }
            let _ = changes.next().await;
        }
    }

    pub async fn set(&mut self, change: impl FnOnce(&mut BackupRun)) -> Result<()> {
        self.write(|_, run| {
            change(run);
            Ok(())
        })
        .await
    }

    /// Runs a transaction on the stored run.
    pub async fn write(
        &mut self,
        change: impl FnOnce(&mut Tx, &mut BackupRun) -> Result<()>,
    ) -> Result<()> {
        let key = self.run.key();
        let written = self.backups.volumes.store.update(|tx| {
            let Some(old) = get::<BackupRun>(tx, &key)?.filter(|run| !run.has_ended()) else {
                return refuse("the run has ended");
            };
            let mut new = old.clone();
            change(tx, &mut new)?;
            if new != old {
                save(tx, &new)?;
            }
            Ok(new)
        });
        self.run = written.await?;
        Ok(())
    }
}

pub fn enter(run: &mut BackupRun, phase: Phase) {
    run.set_phase(phase);
    run.done_bytes = 0;
    run.total_bytes = 0;
    run.message.clear();
}

/// Returns when the run is cancelled, or has used up its time. An import has a limit of its own.
async fn aborted(backups: Backups, run: BackupRun) -> VolumeError {
    let allowed = Duration::from_secs(run.timeout_seconds.try_into().unwrap_or(0));
    let passed = backups.now().saturating_sub(run.started_at).try_into().unwrap_or(0);
    let left = allowed.saturating_sub(Duration::from_secs(passed));
    let since = Instant::now();
    loop {
        let selector = Selector::any([select::<BackupRun>(&run.key())]);
        let (view, mut changes) = backups.volumes.store.watch(selector);
        let stored = match get::<BackupRun>(&view, &run.key()) {
            Ok(stored) => stored.unwrap_or_default(),
            // The queue no longer sees this run, and could start a cleanup beside it.
            Err(error) => return error.into(),
        };
        drop(view);
        let may_abort = stored.phase() != Phase::Replacing;
        if may_abort && stored.is_cancelled {
            return VolumeError::Cancelled;
        }
        let has_limit = may_abort && !allowed.is_zero();
        tokio::select! {
            biased;
            _ = changes.next() => {}
            () = sleep(left.saturating_sub(since.elapsed())), if has_limit => {
                let allowed = duration_text(allowed);
                return VolumeError::Refused(format!("it has not ended within {allowed}"));
            }
        }
    }
}

/// Takes the first message from the buffer, if it is complete.
fn take_progress(buffer: &mut BytesMut) -> Option<ResticProgress> {
    let mut rest = &buffer[..];
    let progress = ResticProgress::decode_length_delimited(&mut rest).ok()?;
    let used = buffer.len() - rest.len();
    buffer.advance(used);
    Some(progress)
}

fn downtime_millis(operation: &VolumeOperation) -> Option<u64> {
    let [stopped, restarted] = [operation.stopped_at?, operation.restarted_at?]
        .map(|at| at.seconds.saturating_mul(1000).saturating_add(i64::from(at.nanos) / 1_000_000));
    restarted.saturating_sub(stopped).try_into().ok()
}
