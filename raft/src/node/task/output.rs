//! Executes the core's output.

use super::{Finished, Task};
use crate::{
    Refusal, StageError, StateMachine, StopReason,
    core::{Event, Output},
    node::log_writer::{LogTask, SubmitError},
};

impl<S: StateMachine> Task<S> {
    pub(super) fn perform(&mut self, output: Output) {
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

    /// Spawns work that waits for other nodes, and sends its result to this task.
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

    pub(super) fn following(&mut self, why: Refusal) {
        self.close_queue(why);
        if std::mem::take(&mut self.state.leading) {
            // Update the status before the state machine refuses anything, so that new requests go
            // to the next leader.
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

    /// Submits a task to the log writer. The core limits its writes in flight, so a full queue is a
    /// fault. If the thread has ended, its last event reports the reason.
    pub(super) fn submit(&mut self, work: LogTask) {
        if let Err(SubmitError::Full(_)) = self.log.submit(work) {
            self.stop(StopReason::Fault("the log writer's queue is full".to_owned()));
        }
    }
}
