//! The log writer in virtual time.

use rand::RngExt;

use super::delivery::attach_as_etcd;
use super::event::SimEvent;
use super::invariants::Violation;
use super::node::Work;
use super::program::Program;
use super::sabotage::Sabotage;
use super::world::World;
use crate::node::log_writer::merge;
use crate::storage::sim_disk::Faults;
use crate::{LogStore as _, StorageError, wire};

/// Duration of a write in milliseconds.
const WRITE_MS: std::ops::Range<u64> = 1..5;
/// Duration of a write to a stalled disk.
const STALLED_WRITE_MS: std::ops::Range<u64> = 100..1_500;
/// Extra latency of a snapshot.
const SNAPSHOT_MS: std::ops::Range<u64> = 5..60;

impl<P: Program> World<P> {
    /// Starts the next task of the log writer if it is idle.
    pub(super) fn start_writing(&mut self, place: usize) {
        let sabotage = self.sabotage();
        let stalled = self.places[place].stalled_until_ms > self.queue.now_ms;
        let Some(member) = self.places[place].running_mut() else { return };
        if member.writing || member.queue.is_empty() {
            return;
        }
        member.writing = true;
        let life = member.life;
        let early = sabotage == Some(Sabotage::AnswerBeforePersist);
        let range = if stalled || early { STALLED_WRITE_MS } else { WRITE_MS };
        let delay = self.rng.random_range(range);
        self.queue.after(delay, SimEvent::Written { place, life });
    }

    pub(super) fn written(&mut self, place: usize, life: u32) -> Result<(), Violation> {
        let Some(member) = self.in_life(place, life) else { return Ok(()) };
        member.writing = false;
        let outcome = self.write_next(place);
        if let Err(error) = outcome {
            return self.storage_failed(place, &error);
        }
        self.round(place)
    }

    /// Executes the log writer's next task, merging consecutive batches.
    pub(super) fn write_next(&mut self, place: usize) -> Result<(), StorageError> {
        let early = self.sabotage() == Some(Sabotage::AnswerBeforePersist);
        let Some(member) = self.places[place].running_mut() else { return Ok(()) };
        let life = member.life;
        match member.queue.pop_front() {
            None => {}
            Some(Work::Append { mut number, mut batch }) => {
                while let Some(Work::Append { .. }) = member.queue.front() {
                    let Some(Work::Append { number: later, batch: next }) =
                        member.queue.pop_front()
                    else {
                        break;
                    };
                    number = later;
                    merge(&mut batch, next);
                }
                member.log.append(&batch)?;
                if !early {
                    member.core.persisted(number);
                }
            }
            Some(Work::SaveSnapshot(staged)) => {
                let meta = staged.meta.clone();
                if member.log.save_snapshot(staged)? {
                    let bytes = member.log.sizes().snapshot_bytes;
                    member.core.snapshot_saved(meta, bytes);
                } else {
                    member.core.snapshot_failed()
                }
            }
            Some(Work::Compact(through)) => member.log.compact(through)?,
            Some(Work::ReadSnapshot { to, mut message }) => match member.log.read_snapshot()? {
                Some(snapshot) => {
                    if self.places[place].etcd_snapshots {
                        attach_as_etcd(&mut message, snapshot)
                    } else {
                        wire::attach_snapshot(&mut message, snapshot)
                    }
                    let extra_ms = self.rng.random_range(SNAPSHOT_MS);
                    self.send(place, life, &to.addr, *message, extra_ms);
                }
                None => {
                    member.core.report_snapshot(to.raft_id, false);
                    member.core.force_snapshot();
                }
            },
        }
        Ok(())
    }

    /// Handles a failure of a member's log: the member stops, and restarts later. A failure without
    /// an injected disk fault is a violation.
    pub(super) fn storage_failed(
        &mut self,
        place: usize,
        error: &StorageError,
    ) -> Result<(), Violation> {
        self.note(format_args!("place {place} stops: {error}"));
        if !(self.places[place].disk_fails && matches!(error, StorageError::Io { .. })) {
            let detail = format!("place {place}, whose disk is well: {error}");
            return Err(Violation::new("storage", detail));
        }
        self.kill(place);
        let pause = self.rng.random_range(100..2_000);
        self.queue.after(pause, SimEvent::Start { place });
        Ok(())
    }

    /// Executes the log writer's current task partially, up to a power failure.
    pub(super) fn write_until_cut(&mut self, place: usize) {
        if self.places[place].running().is_some_and(|member| member.writing)
            && self.rng.random_bool(0.6)
        {
            let disk = self.places[place].disk.clone();
            let power_out_at = Some(disk.changes() + self.rng.random_range(0..12));
            disk.set_faults(Faults { power_out_at, ..self.healthy_disk() });
            // The result is irrelevant: nobody learns of it.
            let _ = self.write_next(place);
        }
    }
}
