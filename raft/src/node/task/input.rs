//! Passes ticks, commands and the results of other tasks to the core.

use std::sync::Arc;

use skep_work::Activity;
use tokio::time::Instant;

use super::{Finished, HAND_OVER, Task, Ticks};
use crate::{
    RotateError, StageError, StateMachine, StopReason, StorageError, Timing,
    core::RequestId,
    node::{
        command::{Command, Reply, Report},
        log_writer::{LogEvent, LogTask, SubmitError},
    },
    wire,
};

/// A tick counts as late if it arrives more than this many tick lengths after it was due.
const LATE_TICK: u32 = 1;

impl<S: StateMachine> Task<S> {
    pub(super) fn done(&mut self, done: LogEvent) {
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

    pub(super) fn finished(&mut self, finished: Finished) {
        match finished {
            Finished::Staged(Ok(staged)) => self.submit(LogTask::SaveSnapshot(staged)),
            Finished::Staged(Err(StageError::Storage(error))) => self.storage_failed(error),
            Finished::Staged(Err(StageError::Contents(error))) => {
                let cause = std::error::Error::source(&error).unwrap_or(&error);
                tracing::error!(
                    failing = Activity::RaftSnapshot.id(),
                    "a raft snapshot could not be taken: {cause}"
                );
                self.core.snapshot_failed();
            }
            Finished::Probed { request, outcome } => self.core.probed(request, outcome),
            Finished::LeaderChecked { leader, is_gone } => {
                self.core.leader_checked(leader, is_gone);
            }
        }
    }

    pub(super) fn report(&mut self, report: Report) {
        match report {
            Report::Unreachable(to) => self.core.report_unreachable(to),
            Report::Reachable(to) => self.core.report_reachable(to),
            Report::Disconnected(from) => self.core.report_disconnected(from),
            Report::Snapshot { to, delivered } => self.core.report_snapshot(to, delivered),
            Report::Removed => self.core.report_removed(),
        }
    }

    pub(super) fn command(&mut self, command: Command, timing: Timing) {
        match command {
            Command::Read { reply } => {
                let request = self.request(Reply::Read(reply));
                self.core.read(request);
            }
            Command::Join { node_id, addr, learns, reply } => {
                let request = self.request(Reply::Join(reply));
                if learns {
                    self.core.join_as_learner(request, node_id, addr)
                } else {
                    self.core.join(request, node_id, addr)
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
            Command::CheckDisks { reply } => {
                self.core.check_disks();
                self.state.disk_checks.retain(|earlier| !earlier.is_closed());
                self.state.disk_checks.push(reply);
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

    pub(super) fn tick(&mut self, ticks: &Ticks) {
        let (now, expected) = (Instant::now(), (ticks.count + LATE_TICK) * ticks.length);
        if self.state.last_tick.replace(now).is_some_and(|last| now - last > expected) {
            self.core.tick_is_late();
        }
        for _ in 0..ticks.count {
            self.core.tick();
        }
        if let Some(left) = &mut self.state.stopping {
            *left = left.saturating_sub(ticks.count);
            if *left == 0 {
                self.stop(StopReason::Asked);
            }
        }
    }
}
