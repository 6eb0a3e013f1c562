//! The steps of a run, as the runner of `skep-volumes` takes them, and what the kinds share.

use std::{collections::BTreeSet, future::pending, pin::pin, time::Duration};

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
    Result, VolumeError, no_input, refuse,
    runner::{self, Interruptions, RETRY_TIMEOUT, Steps},
};
use skep_work::Activity;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info, warn};

use crate::{Backups, runs};

/// The maximum number of attempts at a run's copy or download.
const ATTEMPTS_MAX: u32 = 3;
/// How long to wait for a node's next progress report. A node sends one at least every 10 s.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(120);
/// The interval between writes of the progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// The maximum size of a progress message. A real one has about 100 bytes.
const PROGRESS_BYTES_MAX: usize = 1 << 16;
/// The interval at which a run looks whether a cleanup has ended.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(5);

/// Gives each started or cancelled run a worker. Never returns; safe to drop.
pub async fn run_all(backups: &Backups, mut rng: StdRng) {
    let writer = rng.random();
    let create = |run| Runner {
        backups: backups.clone(),
        run,
        rng: StdRng::from_rng(&mut rng),
        writer,
        interruptions: Interruptions::default(),
        errors_for_deployers: BTreeSet::new(),
    };
    let is_due = |run: &BackupRun| run.started_at > 0 || run.is_cancelled;
    runner::run_all(&backups.volumes.store, Activity::BackupRuns, is_due, create).await;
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

impl Steps for Runner {
    type Run = BackupRun;

    fn state(&mut self) -> (&Store, &mut BackupRun, &mut Interruptions) {
        (&self.backups.volumes.store, &mut self.run, &mut self.interruptions)
    }

    fn subject(&self) -> String {
        self.run.title()
    }

    fn is_cancelled(run: &BackupRun) -> bool {
        run.is_cancelled && run.phase() != Phase::Replacing
    }

    async fn steps(&mut self) -> Result<()> {
        let (began, timed_out) =
            (Instant::now(), timed_out(self.backups.clone(), self.run.clone()));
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
        let result = tokio::select! {
            biased;
            error = timed_out => Err(self.for_deployers(error)),
            result = steps => result,
        };
        // An attempt lasts that long only if the node was there for it.
        if began.elapsed() >= RETRY_TIMEOUT {
            self.interruptions.reset();
        }
        result
    }

    async fn retry(&mut self, message: String) -> Result<bool> {
        self.set(|run| run.message = message).await.map(|()| true)
    }

    async fn end(&mut self, result: Result<()>) -> Result<()> {
        self.for_deployers(VolumeError::Cancelled);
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
}

impl Runner {
    pub fn store(&self) -> &Store {
        &self.backups.volumes.store
    }

    /// Lets the deployers of the service read this error, if the run ends with it.
    pub fn for_deployers(&mut self, error: VolumeError) -> VolumeError {
        self.errors_for_deployers.insert(error.to_string());
        error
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
            sleep(CLEANUP_INTERVAL).await;
        }
    }

    /// Begins a copy or a download. `change` enters its phase.
    pub async fn begin(
        &mut self,
        change: impl FnOnce(&mut Tx, &mut BackupRun) -> Result<()> + Send,
    ) -> Result<()> {
        if self.run.attempts >= ATTEMPTS_MAX {
            let why = self.interruptions.cause.as_deref().unwrap_or("the leader has changed");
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
}

pub fn enter(run: &mut BackupRun, phase: Phase) {
    run.set_phase(phase);
    run.done_bytes = 0;
    run.total_bytes = 0;
    run.message.clear();
}

/// Returns when the run has used up its time. An import has a limit of its own.
async fn timed_out(backups: Backups, run: BackupRun) -> VolumeError {
    let allowed = Duration::from_secs(run.timeout_seconds.try_into().unwrap_or(0));
    let passed = backups.now().saturating_sub(run.started_at).try_into().unwrap_or(0);
    if let Some(left) = allowed.checked_sub(Duration::from_secs(passed)).filter(|it| !it.is_zero())
    {
        sleep(left).await;
    }
    let stored = || get_readable::<BackupRun>(&backups.volumes.store.view(), &run.key());
    if allowed.is_zero() || stored().is_some_and(|run| run.phase() == Phase::Replacing) {
        return pending().await;
    }
    VolumeError::Refused(format!("it has not ended within {}", duration_text(allowed)))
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
