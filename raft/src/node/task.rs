//! The node's task: passes inputs to the core and executes its output.
//!
//! Each round takes all queued inputs and runs the core once, so work is batched automatically under load. Nothing here
//! waits for the disk or for a peer.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    future::poll_fn,
    sync::Arc,
    time::Duration,
};

use futures::FutureExt as _;
use tokio::{
    sync::{Notify, mpsc, watch},
    time::{Instant, sleep_until},
};

use super::{
    command::{Command, Reply, Report},
    log_writer::{LogEvent, LogTask, LogWriter, SubmitError},
    proposals::Proposals,
};
use crate::{
    Clock, KeyId, ProbeError, RaftId, Refusal, RotateError, Sizes, SnapshotStage, StageError,
    StagedSnapshot, StateMachine, Status, StopReason, StorageError, Timing, Transport,
    core::{Answer, Core, Event, Output, RequestId},
    message_check::PeerMessage,
    wire,
};

/// Maximum messages, reports or requests per round, so that ticks and disk results are not starved.
const TAKEN_PER_ROUND_MAX: usize = 1024;

/// Delay until followers are notified of a commit that no append or heartbeat has told them (see
/// [`Core::notify_commits`]). Longer than a single writer's pause between two writes, and too short to notice.
const COMMIT_NOTIFY_DELAY: Duration = Duration::from_millis(5);

/// The longest time that proposals wait for the commit of the previous batch. Each batch costs every member a sync and messages,
/// so a busy group commits more with fewer batches. A group with slow links or disks still has several in flight.
const BATCH_DELAY_MAX: Duration = Duration::from_millis(5);

/// A tick is late after this many tick lengths.
const LATE_TICK: u32 = 2;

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

/// See the module.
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
    /// The initial state, with the keys in use and the disk usage of the log store.
    pub fn new(keys_in_use: BTreeSet<KeyId>, sizes: Sizes) -> Self {
        NodeState { keys_in_use: Arc::new(keys_in_use), sizes, ..NodeState::default() }
    }
}

/// Resolves at a time, or never.
async fn due(at: Option<Instant>) {
    match at {
        Some(at) => sleep_until(at).await,
        None => std::future::pending().await,
    }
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
            let next_tick = poll_fn(|cx| clock.poll_tick(cx, tick)).map(|()| tick);
            self.wait(&mut inbox, next_tick, &mut messages, timing).await;
            tick = self.state.new_tick.take().unwrap_or(tick);
        }
    }

    /// Waits for input and takes all that is queued.
    async fn wait(
        &mut self,
        inbox: &mut Inbox,
        next_tick: impl Future<Output = Duration>,
        messages: &mut Vec<PeerMessage>,
        timing: Timing,
    ) {
        let (notify_due, batch_due) =
            (due(self.state.notify_commits_at), due(self.state.next_batch_at));
        tokio::select! {
            biased;
            length = next_tick => self.tick(length),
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

    /// Runs the core once.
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
        self.publish();
        for (request, answer) in std::mem::take(&mut self.state.answers) {
            if request == HAND_OVER {
                self.state.handing_over = false;
                self.wake.notify_one();
            } else if let Some(reply) = self.state.replies.remove(&request) {
                reply.send(answer);
            }
        }
    }

    fn perform(&mut self, output: Output) {
        for envelope in output.send {
            self.transport.send(&envelope.to, envelope.message);
        }
        for envelope in output.send_snapshot {
            let to = envelope.to.raft_id;
            if self.log.submit(LogTask::ReadSnapshot(Box::new(envelope))).is_err() {
                self.core.report_snapshot(to, false);
            }
        }
        for persist in output.persist {
            self.submit(LogTask::Append { number: persist.number, batch: persist.batch });
        }
        for event in output.events {
            if self.state.stop.is_some() {
                return;
            }
            self.event(event);
        }
        if let Some(leader) = output.check_leader {
            let check = self.transport.is_gone(&leader);
            self.in_background(async move {
                Finished::LeaderChecked { leader: leader.raft_id, is_gone: check.await }
            });
        }
    }

    /// Runs something that waits for others, and hands its result to this task.
    fn in_background(&self, work: impl Future<Output = Finished> + Send + 'static) {
        let finished = self.finished.clone();
        tokio::spawn(async move {
            // If the node has stopped, the result is not needed.
            let _ = finished.send(work.await).await;
        });
    }

    fn event(&mut self, event: Event) {
        match event {
            Event::Apply(entries) => {
                let index = entries.first().map_or(0, |entry| entry.index);
                if let Err(error) = self.state_machine.apply(entries) {
                    self.state_machine_failed(index, &error);
                }
            }
            Event::Refused(ticket, why) => self.state_machine.refused(ticket, why),
            Event::EpochEnded(why) => self.close_queue(why),
            Event::Leading(epoch, commit_index) => {
                self.state.leading = true;
                self.proposals.open(epoch);
                self.state_machine.leading(epoch, commit_index);
            }
            Event::Following => self.following(Refusal::NotLeader),
            Event::Restore { index, data } => match self.state_machine.restore(index, data) {
                Ok(membership) => self.core.restored(membership),
                Err(error) => self.state_machine_failed(index, &error),
            },
            Event::TakeSnapshot { meta, membership } => {
                let write = self.state_machine.snapshot();
                let (stage, finished) = (self.stage.clone(), self.finished.clone());
                let staging = self.staging.clone();
                let writing = skep_host::spawn_blocking(move || {
                    let staged = write(&membership).map_err(StageError::from);
                    let staged = staged.and_then(|contents| stage.stage(meta, contents));
                    drop((stage, staging));
                    staged
                });
                tokio::spawn(async move {
                    if let Ok(staged) = writing.await {
                        // If the node has stopped, the result is not needed.
                        let _ = finished.send(Finished::Staged(staged)).await;
                    }
                });
            }
            Event::Compact(through) => self.submit(LogTask::Compact(through)),
            Event::Members(membership) => {
                self.transport.members_changed(&membership, self.core.own());
            }
            Event::Probe { request, addr } => {
                let probe = self.transport.probe(&addr);
                self.in_background(
                    async move { Finished::Probed { request, outcome: probe.await } },
                );
            }
            Event::Answer(request, answer) => self.state.answers.push((request, answer)),
            Event::Ended(reason) => self.stop(reason),
        }
    }

    /// Refuses queued proposals and all further ones.
    fn close_queue(&mut self, why: Refusal) {
        for proposal in self.proposals.close(why) {
            self.state_machine.refused(proposal.ticket, why);
        }
    }

    fn following(&mut self, why: Refusal) {
        self.close_queue(why);
        if std::mem::take(&mut self.state.leading) {
            // Update the status before the state machine refuses anything, so that new requests go to the next leader.
            self.publish();
            self.state_machine.following();
        }
    }

    fn state_machine_failed(&mut self, index: u64, error: &dyn std::error::Error) {
        let mut detail = error.to_string();
        let mut source = error.source();
        while let Some(cause) = source {
            detail = format!("{detail}: {cause}");
            source = cause.source();
        }
        self.stop(StopReason::StateMachine { index, detail });
    }

    /// The core limits its writes in flight, so the queue has room. If the thread has ended, its last event says why.
    fn submit(&mut self, work: LogTask) {
        if let Err(SubmitError::Full(_)) = self.log.submit(work) {
            self.stop(StopReason::Fault("the log writer's queue is full".to_owned()));
        }
    }

    fn done(&mut self, done: LogEvent) {
        match done {
            LogEvent::Persisted { number, sizes } => {
                self.state.sizes = sizes;
                self.core.persisted(number);
            }
            LogEvent::SnapshotSaved { meta, sizes } => {
                self.state.sizes = sizes;
                self.core.snapshot_saved(meta, sizes.snapshot_bytes);
            }
            LogEvent::SnapshotDropped => self.core.snapshot_failed(),
            LogEvent::SnapshotRead { mut envelope, snapshot } => match snapshot {
                Some(snapshot) => {
                    wire::attach_snapshot(&mut envelope.message, snapshot);
                    self.transport.send(&envelope.to, envelope.message);
                }
                None => {
                    // The snapshot may be corrupt; a new one will replace it.
                    self.core.report_snapshot(envelope.to.raft_id, false);
                    self.core.force_snapshot();
                }
            },
            LogEvent::Keys { in_use, sizes, rotated } => {
                self.state.sizes = sizes;
                self.state.keys_in_use = Arc::new(in_use);
                if let Some((reply, outcome)) = rotated {
                    self.core.force_snapshot();
                    // The requester may be gone.
                    let _ = reply.send(outcome);
                }
            }
            LogEvent::Failed(error) => self.storage_failed(error),
        }
    }

    fn storage_failed(&mut self, error: StorageError) {
        tracing::error!("the raft log failed, so this member stops: {error}");
        self.stop(StopReason::Storage(Arc::new(error)));
    }

    fn finished(&mut self, finished: Finished) {
        match finished {
            Finished::Staged(Ok(staged)) => self.submit(LogTask::SaveSnapshot(staged)),
            Finished::Staged(Err(StageError::Storage(error))) => self.storage_failed(error),
            Finished::Staged(Err(StageError::Contents(error))) => {
                tracing::error!(
                    failing = "raft-snapshot",
                    "a raft snapshot could not be taken: {error:?}"
                );
                self.core.snapshot_failed();
            }
            Finished::Probed { request, outcome } => self.core.probed(request, outcome),
            Finished::LeaderChecked { leader, is_gone } => {
                self.core.leader_checked(leader, is_gone);
            }
        }
    }

    fn report(&mut self, report: Report) {
        match report {
            Report::Unreachable(to) => self.core.report_unreachable(to),
            Report::Reachable(to) => self.core.report_reachable(to),
            Report::Disconnected(from) => self.core.report_disconnected(from),
            Report::Snapshot { to, delivered } => self.core.report_snapshot(to, delivered),
            Report::Removed => self.core.report_removed(),
        }
    }

    fn command(&mut self, command: Command, timing: Timing) {
        match command {
            Command::Read { reply } => {
                let request = self.request(Reply::Read(reply));
                self.core.read(request);
            }
            Command::Join { node_id, addr, learns, reply } => {
                let request = self.request(Reply::Join(reply));
                match learns {
                    true => self.core.join_as_learner(request, node_id, addr),
                    false => self.core.join(request, node_id, addr),
                }
            }
            Command::Remove { raft_id, reply } => {
                let request = self.request(Reply::Remove(reply));
                self.core.remove(request, raft_id);
            }
            Command::Transfer { to, reply } => {
                // Earlier proposals are allowed to commit first.
                self.take_proposals();
                let request = self.request(Reply::Transfer(reply));
                self.core.transfer_to(request, to);
            }
            Command::RequestLeadership { to, reply } => {
                let request = self.request(Reply::Transfer(reply));
                self.core.request_leadership(request, to);
            }
            Command::Rotate { keys, reply } => {
                let given = self.log.submit(LogTask::Rotate { keys, reply });
                if let Err(SubmitError::Full(work)) = given
                    && let LogTask::Rotate { reply, .. } = *work
                {
                    // The requester may be gone.
                    let _ = reply.send(Err(RotateError::Busy));
                }
            }
            Command::Configure(settings) => {
                // An unchanged length must not delay the next tick.
                if let Some(tick) = self.core.configure(settings) {
                    self.state.new_tick = Some(tick);
                }
            }
            Command::TakeSnapshot => self.core.force_snapshot(),
            Command::Stop { hand_over } => {
                if !hand_over {
                    self.stop(StopReason::Asked);
                } else if self.state.stopping.is_none() {
                    self.take_proposals();
                    self.state.stopping = Some(timing.election_ticks);
                    self.state.handing_over = self.core.is_leader();
                    self.core.close();
                    if self.state.handing_over {
                        self.core.transfer_to(HAND_OVER, None);
                    }
                }
            }
        }
    }

    fn request(&mut self, reply: Reply) -> RequestId {
        self.state.last_request += 1;
        let request = RequestId(self.state.last_request);
        self.state.replies.insert(request, reply);
        request
    }

    fn tick(&mut self, length: Duration) {
        let now = Instant::now();
        if self.state.last_tick.replace(now).is_some_and(|last| now - last > LATE_TICK * length) {
            self.core.tick_is_late();
        }
        self.core.tick();
        if let Some(left) = &mut self.state.stopping {
            *left = left.saturating_sub(1);
            if *left == 0 {
                self.stop(StopReason::Asked);
            }
        }
    }

    /// The first reason is kept.
    fn stop(&mut self, reason: StopReason) {
        self.state.stop.get_or_insert(reason);
    }

    /// Watchers are woken only by significant changes, but always see the current status.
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
