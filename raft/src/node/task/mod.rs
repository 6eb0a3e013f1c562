//! The node's task: passes inputs to the core and executes its output.
//!
//! Each round takes all queued inputs and runs the core once, so work is batched automatically
//! under load. Nothing here waits for the disk or for a peer.

mod input;
mod output;

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    future::poll_fn,
    sync::Arc,
    time::Duration,
};

use futures::FutureExt as _;
use tokio::{
    sync::{Notify, mpsc, oneshot, watch},
    time::{Instant, sleep_until},
};

use super::{
    command::{Command, Reply, Report},
    log_writer::{LogEvent, LogTask, LogWriter},
    proposals::Proposals,
};
use crate::{
    Clock, KeyId, ProbeError, RaftId, Refusal, Sizes, SnapshotStage, StageError, StagedSnapshot,
    StateMachine, Status, StopReason, Timing, Transport,
    core::{Answer, Core, RequestId},
    message_check::PeerMessage,
};

/// Maximum messages, reports or requests per round, so that ticks and disk results are not starved.
const TAKEN_PER_ROUND_MAX: usize = 1024;

/// Delay until followers are notified of a commit that no append or heartbeat has told them (see
/// [`Core::notify_commits`]). Longer than a single writer's pause between two writes, and too short
/// to notice.
const COMMIT_NOTIFY_DELAY: Duration = Duration::from_millis(5);

/// The longest time that proposals wait for the commit of the previous batch. Each batch costs
/// every member a sync and messages, so a busy group commits more with fewer batches. A group with
/// slow links or disks still has several in flight.
const BATCH_DELAY_MAX: Duration = Duration::from_millis(5);

/// The request id of the transfer that the node itself starts before it stops.
const HAND_OVER: RequestId = RequestId(0);

/// Results of background work other than the log writer's.
pub enum Finished {
    Staged(Result<StagedSnapshot, StageError>),
    Probed { request: RequestId, outcome: Result<(), ProbeError> },
    LeaderChecked { leader: RaftId, is_gone: bool },
}

/// The queues that the task reads.
pub struct Inbox {
    pub messages: mpsc::Receiver<PeerMessage>,
    pub reports: mpsc::Receiver<Report>,
    pub commands: mpsc::Receiver<Command>,
    pub done: mpsc::Receiver<LogEvent>,
    pub finished: mpsc::Receiver<Finished>,
}

/// The state of the node's task: the core, and everything that executes its output.
pub struct Task<S> {
    pub core: Core,
    pub state_machine: S,
    pub transport: Arc<dyn Transport>,
    pub proposals: Arc<Proposals>,
    pub wake: Arc<Notify>,
    pub log: LogWriter,
    pub stage: Arc<dyn SnapshotStage>,
    /// Held while a snapshot is being staged.
    pub staging: mpsc::Sender<Infallible>,
    pub finished: mpsc::Sender<Finished>,
    pub status: watch::Sender<Arc<Status>>,
    pub state: NodeState,
}

/// The task's own state, besides the core's.
#[derive(Default)]
pub struct NodeState {
    replies: BTreeMap<RequestId, Reply>,
    last_request: u64,
    answers: Vec<(RequestId, Answer)>,
    /// The reply channels of callers that wait for a disk check.
    disk_checks: Vec<oneshot::Sender<()>>,
    sizes: Sizes,
    keys_in_use: Arc<BTreeSet<KeyId>>,
    leading: bool,
    stop: Option<StopReason>,
    /// Ticks until the node stops even if work is still in progress.
    stopping: Option<u32>,
    handing_over: bool,
    /// The new tick length, after a change.
    new_tick: Option<Duration>,
    last_tick: Option<Instant>,
    /// When to notify followers of commits.
    notify_commits_at: Option<Instant>,
    /// When the next batch of proposals stops waiting for the last one.
    next_batch_at: Option<Instant>,
}

impl NodeState {
    /// Creates the initial state, with the keys in use and the disk usage of the log store.
    pub fn new(keys_in_use: BTreeSet<KeyId>, sizes: Sizes) -> Self {
        NodeState { keys_in_use: Arc::new(keys_in_use), sizes, ..NodeState::default() }
    }
}

/// Resolves at `at`, or never if it is `None`.
async fn due(at: Option<Instant>) {
    match at {
        Some(at) => sleep_until(at).await,
        None => std::future::pending().await,
    }
}

/// Ticks that are due together.
struct Ticks {
    count: u32,
    length: Duration,
}

/// Waits for a tick, and also collects up to `paused` further ticks that are already due.
/// Cancel-safe.
async fn next_ticks(clock: &mut impl Clock, length: Duration, paused: u32) -> Ticks {
    clock.allow_delay(paused);
    poll_fn(|cx| clock.poll_tick(cx, length)).await;
    let mut count = 1;
    while count <= paused && poll_fn(|cx| clock.poll_tick(cx, length)).now_or_never().is_some() {
        count += 1;
    }
    Ticks { count, length }
}

impl<S: StateMachine> Task<S> {
    /// Runs until the node stops. Returns the reason.
    pub async fn run(
        mut self,
        mut inbox: Inbox,
        timing: Timing,
        mut clock: impl Clock,
    ) -> StopReason {
        let mut tick = timing.tick;
        let mut messages = Vec::new();
        loop {
            self.round();
            if let Some(reason) = self.state.stop.take() {
                return self.finish(reason);
            }
            let paused = u32::try_from(self.core.paused_ticks()).unwrap_or(0);
            let next_ticks = next_ticks(&mut clock, tick, paused);
            self.wait(&mut inbox, next_ticks, &mut messages, timing).await;
            tick = self.state.new_tick.take().unwrap_or(tick);
        }
    }

    /// Waits for input and takes all that is queued.
    async fn wait(
        &mut self,
        inbox: &mut Inbox,
        next_ticks: impl Future<Output = Ticks>,
        messages: &mut Vec<PeerMessage>,
        timing: Timing,
    ) {
        let (notify_due, batch_due) =
            (due(self.state.notify_commits_at), due(self.state.next_batch_at));

        tokio::select! {
            biased;
            ticks = next_ticks => self.tick(&ticks),
            done = inbox.done.recv() => match done {
                Some(done) => self.done(done),
                None => self.stop(StopReason::Fault("the log writer has ended".to_owned())),
            },
            Some(finished) = inbox.finished.recv() => self.finished(finished),
            _ = inbox.messages.recv_many(messages, TAKEN_PER_ROUND_MAX) => {}
            () = batch_due => self.state.next_batch_at = None,
            () = self.wake.notified(), if self.state.next_batch_at.is_none() => {}
            command = inbox.commands.recv() => match command {
                Some(command) => self.command(command, timing),
                None => self.stop(StopReason::Asked),
            },
            Some(report) = inbox.reports.recv() => self.report(report),
            () = notify_due => {
                self.state.notify_commits_at = None;
                self.core.notify_commits();
            }
        }

        // Take whatever else is queued, so that the next round handles it as one batch.
        while let Ok(done) = inbox.done.try_recv() {
            self.done(done);
        }
        while let Ok(finished) = inbox.finished.try_recv() {
            self.finished(finished);
        }
        while messages.len() < TAKEN_PER_ROUND_MAX {
            let Ok(message) = inbox.messages.try_recv() else { break };
            messages.push(message);
        }
        for message in messages.drain(..) {
            self.core.step(message);
        }
        for _ in 0..TAKEN_PER_ROUND_MAX {
            let Ok(command) = inbox.commands.try_recv() else { break };
            self.command(command, timing);
        }
        for _ in 0..TAKEN_PER_ROUND_MAX {
            let Ok(report) = inbox.reports.try_recv() else { break };
            self.report(report);
        }
    }

    /// Passes queued proposals to the core.
    fn take_proposals(&mut self) {
        let drained = self.proposals.drain();
        if !drained.proposals.is_empty() {
            self.state.next_batch_at = Some(Instant::now() + BATCH_DELAY_MAX);
            let proposals = drained.proposals.into_iter();
            self.core.propose(proposals.map(|proposal| (proposal.ticket, proposal.data)));
        }
        if drained.broken {
            self.core.break_epoch();
        }
    }

    /// Runs the core until it has no more output, then publishes the status and sends the replies.
    fn round(&mut self) {
        while self.state.stop.is_none() {
            if self.core.in_flight() == 0
                || self.state.next_batch_at.is_some_and(|at| at <= Instant::now())
            {
                self.state.next_batch_at = None;
            }
            if self.state.next_batch_at.is_none() {
                self.take_proposals();
            }
            let output = self.core.ready();
            if output.is_empty() {
                break;
            }
            self.perform(output);
        }

        if self.state.stopping.is_some() && !self.state.handing_over && self.core.in_flight() == 0 {
            self.stop(StopReason::Asked);
        }
        if self.state.notify_commits_at.is_none() && self.core.commits_unsent() {
            self.state.notify_commits_at = Some(Instant::now() + COMMIT_NOTIFY_DELAY);
        }

        // Publish first, so that a caller who gets a reply sees a status that matches it.
        self.publish();
        if !self.state.disk_checks.is_empty() && !self.core.has_unchecked_disks() {
            for reply in self.state.disk_checks.drain(..) {
                // The requester may be gone.
                let _ = reply.send(());
            }
        }
        for (request, answer) in std::mem::take(&mut self.state.answers) {
            if request == HAND_OVER {
                self.state.handing_over = false;
                self.wake.notify_one();
            } else if let Some(reply) = self.state.replies.remove(&request) {
                reply.send(answer);
            }
        }
    }

    /// Makes the node stop after this round. If it is called again, the first reason is kept.
    fn stop(&mut self, reason: StopReason) {
        self.state.stop.get_or_insert(reason);
    }

    /// Publishes the current status. Watchers always see it, but are woken only by significant
    /// changes.
    fn publish(&mut self) {
        let status = Status {
            sizes: self.state.sizes,
            keys_in_use: self.state.keys_in_use.clone(),
            ..self.core.status()
        };
        self.status.send_if_modified(|published| {
            let changed = !status.differs_only_in_progress(published);
            *published = Arc::new(status);
            changed
        });
    }

    fn finish(mut self, reason: StopReason) -> StopReason {
        self.core.flush();
        for persist in self.core.ready().persist {
            self.submit(LogTask::Append { number: persist.number, batch: persist.batch });
        }
        self.following(Refusal::ShuttingDown);
        tracing::info!(own = %RaftId(self.core.own().0), "the raft node stops: {reason}");
        reason
    }
}
