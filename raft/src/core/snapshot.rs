//! When to take a snapshot, and how much of the log to drop once it is durable.

use std::collections::BTreeMap;

use raft::{ProgressState, eraftpb::Entry};

use super::{Core, Event};
use crate::{RaftId, SnapshotMeta};

/// The log in memory may be kept longer than configured, up to this many bytes, for followers that
/// would otherwise need a whole snapshot.
const KEPT_BYTES_MAX: u64 = 128 * 1024 * 1024;

/// A snapshot is due only when the entries since the last one hold at least its size divided by
/// this number. So a large state is not rewritten constantly while small entries arrive fast, and
/// writing it costs at most twice its growth.
const MIN_GROWTH_DIVISOR: u64 = 2;

/// A failed snapshot is retried after this many entries, or after `RETRY_ELECTIONS`.
const RETRY_ENTRIES: u64 = 1_000;
/// A failed snapshot is retried after this many election timeouts at the latest.
const RETRY_ELECTIONS: u64 = 10;

/// Election timeouts after which a snapshot transfer without a report is retried. The transport
/// reports much sooner; this covers lost reports, since raft itself would wait for ever. Long
/// enough for a large snapshot over a slow connection: a minute, or ten with SwarmKit's ticks.
const SENDING_ELECTIONS_MAX: u64 = 60;

/// The state that decides when the next snapshot is due, and the transfers in progress.
#[derive(Debug)]
pub struct Snapshots {
    /// The last entry in the newest snapshot, taken or received.
    last: u64,
    bytes_since: u64,
    /// Size of the newest snapshot.
    bytes: u64,
    /// The index of the snapshot in progress.
    taking: Option<u64>,
    not_before: u64,
    retry_tick: Option<u64>,
    /// A snapshot is needed regardless of what was applied since (the keys were rotated), and the
    /// log should be compacted up to it.
    forced: bool,
    compact_all: bool,
    /// The tick at which each running snapshot transfer to a follower started.
    sending: BTreeMap<RaftId, u64>,
}

impl Snapshots {
    pub fn new(last: u64, bytes: u64) -> Self {
        Snapshots {
            last,
            bytes_since: 0,
            bytes,
            taking: None,
            not_before: 0,
            retry_tick: None,
            forced: false,
            compact_all: false,
            sending: BTreeMap::new(),
        }
    }

    pub fn count(&mut self, entry: &Entry) {
        self.bytes_since += entry.data.len() as u64;
    }

    pub fn restored(&mut self, index: u64, bytes: usize) {
        self.last = index;
        self.bytes_since = 0;
        self.bytes = bytes as u64;
    }
}

impl Core {
    /// Requests a snapshot soon, regardless of what was applied since the last one, and compaction
    /// of the log up to it.
    pub fn force_snapshot(&mut self) {
        self.snapshots.forced = true;
    }

    pub(super) fn take_snapshot_if_due(&mut self) {
        let applied = self.raw.raft.raft_log.applied;
        let state = &self.snapshots;
        if state.taking.is_some() || applied <= state.last || self.writes.installing() {
            return;
        }
        let many = applied - state.last >= self.config.snapshot_entries
            || state.bytes_since >= self.config.snapshot_bytes;
        let due = many && state.bytes_since >= state.bytes / MIN_GROWTH_DIVISOR
            || state.bytes_since >= self.config.log_bytes_max;
        let retries = state.retry_tick.is_some_and(|tick| tick <= self.ticks);
        if !(state.forced || retries || due && applied >= state.not_before) {
            return;
        }
        let Some(term) = self.raw.store().term_at(applied) else { return };
        let ids = self.raw.raft.prs().conf().voters().ids();
        let mut voters: Vec<_> = ids.iter().map(RaftId).collect();
        voters.sort_unstable();
        let meta = SnapshotMeta { index: applied, term, voters };
        let state = &mut self.snapshots;
        state.taking = Some(applied);
        state.retry_tick = None;
        state.compact_all = std::mem::take(&mut state.forced);
        state.bytes_since = 0;
        let membership = self.membership.clone();
        self.out.events.push(Event::TakeSnapshot { meta, membership });
    }

    /// Reports that this member's snapshot is durable, and compacts the log. `bytes` is the size of
    /// the snapshot's data.
    pub fn snapshot_saved(&mut self, meta: SnapshotMeta, bytes: u64) {
        self.snapshots.taking = None;
        if self.ended || meta.index <= self.snapshots.last {
            return;
        }
        self.snapshots.last = meta.index;
        self.snapshots.bytes = bytes;
        let through = self.compact_through(meta.index);
        self.raw.mut_store().saved(meta);
        if through >= self.raw.store().first() {
            self.raw.mut_store().compact(through);
            self.out.events.push(Event::Compact(through));
        }
    }

    /// Reports that a snapshot could not be encoded, or was obsolete, and schedules a retry.
    pub fn snapshot_failed(&mut self) {
        self.snapshots.taking = None;
        self.snapshots.not_before = self.raw.raft.raft_log.applied + RETRY_ENTRIES;
        let delay = RETRY_ELECTIONS * u64::from(self.config.timing.election_ticks);
        self.snapshots.retry_tick = Some(self.ticks + delay);
    }

    pub(super) fn tick_snapshots(&mut self) {
        let receiving = |(id, progress): (&u64, &raft::Progress)| {
            (progress.state == ProgressState::Snapshot).then_some(RaftId(*id))
        };
        let receiving: Vec<_> = self.raw.raft.prs().iter().filter_map(receiving).collect();
        self.snapshots.sending.retain(|id, _| receiving.contains(id));
        let limit = SENDING_ELECTIONS_MAX * u64::from(self.config.timing.election_ticks);
        for id in receiving {
            let since = *self.snapshots.sending.entry(id).or_insert(self.ticks);
            if self.ticks - since > limit {
                self.snapshots.sending.remove(&id);
                self.report_snapshot(id, false);
            }
        }
    }

    /// Returns the index of the last entry to drop after a snapshot at `index`. Keeps the entries
    /// that up-to-date followers, and those receiving a snapshot, need next.
    fn compact_through(&self, index: u64) -> u64 {
        if self.snapshots.compact_all {
            return index;
        }
        let store = self.raw.store();
        let kept = store.count_within(index, self.config.keep_entries, self.config.keep_bytes);
        let through = index.saturating_sub(kept);
        if !self.is_leader() || self.raw.store().bytes() > KEPT_BYTES_MAX {
            return through;
        }
        let needed = self.raw.raft.prs().iter().filter_map(|(_, progress)| match progress.state {
            ProgressState::Replicate if progress.recent_active => Some(progress.matched),
            ProgressState::Snapshot => Some(progress.pending_snapshot),
            _ => None,
        });
        needed.fold(through, u64::min)
    }
}
