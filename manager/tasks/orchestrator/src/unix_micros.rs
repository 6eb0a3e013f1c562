//! Timestamps that can be compared and added to. Values out of range are clamped, so that a peer's
//! invalid timestamp cannot stop the orchestrator.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use skep_proto::{
    prost_types,
    prost_types::Timestamp,
    swarmkit::{Task, TaskStatus},
};

/// Microseconds since 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct UnixMicros(i64);

impl UnixMicros {
    /// Adds a duration.
    pub(super) fn after(self, time: Duration) -> UnixMicros {
        UnixMicros(self.0.saturating_add(i64::try_from(time.as_micros()).unwrap_or(i64::MAX)))
    }

    /// Returns the next whole second. Repeating timers that are aligned to it fire together, so
    /// their wake-ups do not add up.
    pub(super) fn next_second(self) -> UnixMicros {
        UnixMicros((self.0 / 1_000_000).saturating_add(1).saturating_mul(1_000_000))
    }

    /// Returns the time elapsed since `earlier`, or zero if that is later.
    pub(super) fn since(self, earlier: UnixMicros) -> Duration {
        Duration::from_micros(u64::try_from(self.0.saturating_sub(earlier.0)).unwrap_or(0))
    }

    /// Whether less than `time` has passed since then. A timestamp in the future comes from another
    /// clock, or from before this one was set back, so nothing waits for it.
    pub(super) fn is_recent(self, time: Duration, now: UnixMicros) -> bool {
        self <= now && now.since(self) < time
    }

    /// Converts microseconds since the Unix epoch.
    pub(super) fn from_micros(micros: i64) -> UnixMicros {
        UnixMicros(micros)
    }

    /// Returns the microseconds since the Unix epoch.
    pub(super) fn as_micros(self) -> i64 {
        self.0
    }

    /// Returns when the task was created, by the clock of the manager that created it.
    pub(super) fn created(task: &Task) -> UnixMicros {
        task.meta.as_ref().and_then(|meta| meta.created_at).unwrap_or_default().into()
    }

    /// Returns when the task reached its state, by the manager's clock, or else by the worker's.
    pub(super) fn of_status(status: &TaskStatus) -> UnixMicros {
        status.applied_at.or(status.timestamp).unwrap_or_default().into()
    }
}

impl From<Timestamp> for UnixMicros {
    fn from(time: Timestamp) -> UnixMicros {
        let micros = i64::from(time.nanos) / 1_000;
        UnixMicros(time.seconds.saturating_mul(1_000_000).saturating_add(micros))
    }
}

impl From<SystemTime> for UnixMicros {
    fn from(time: SystemTime) -> UnixMicros {
        UnixMicros::default().after(time.duration_since(UNIX_EPOCH).unwrap_or_default())
    }
}

impl From<UnixMicros> for SystemTime {
    fn from(moment: UnixMicros) -> SystemTime {
        UNIX_EPOCH + moment.since(UnixMicros::default())
    }
}

/// Converts a duration from a spec. A negative one becomes zero.
pub(super) fn span(duration: prost_types::Duration) -> Duration {
    Duration::try_from(duration).unwrap_or_default()
}
