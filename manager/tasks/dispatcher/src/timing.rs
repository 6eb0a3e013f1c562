//! Periods and limits of the dispatcher. Pure.

use std::time::Duration;

use rand::RngExt;
use skep_objects::cluster::DEFAULT_HEARTBEAT_PERIOD;

/// Random deviation of each heartbeat period, so that nodes that registered together spread out.
pub const HEARTBEAT_JITTER: Duration = Duration::from_millis(500);
/// A node is lost after this many periods without a heartbeat.
pub const GRACE_PERIODS: u32 = 3;
/// After a change of leader nodes get twice the grace: they must first notice, and find the new
/// one.
pub const UNKNOWN_GRACE_PERIODS: u32 = 2 * GRACE_PERIODS;
/// Heartbeats of all nodes together in a second. Beyond, the period grows with the number of nodes.
/// Each costs the leader less than 100 µs, so all together take a twentieth of a core at most.
pub const HEARTBEATS_PER_SECOND_MAX: u32 = 500;
/// Heartbeats are due at multiples of this, so that many arrive together: one after the other, each
/// costs half as much as alone. Short enough for the next slot to be far from the end of the grace.
pub const HEARTBEAT_SLOT: Duration = Duration::from_millis(250);
/// Replaces `HEARTBEAT_SLOT` for long heartbeat periods, when there are so many nodes that none of
/// them is in the processor's cache.
pub const LONG_HEARTBEAT_SLOT: Duration = Duration::from_secs(1);
/// A heartbeat that is delayed by more than this, or by half a period, is missing.
pub const HEARTBEAT_TOLERANCE: Duration = Duration::from_secs(2);
/// How long a node that was declared down counts as part of one mass failure.
pub const RECENT_LOSS_WINDOW: Duration = Duration::from_secs(10 * 60);
/// How long nodes wait for an answer (SwarmKit's agents 5 s). Then they give up their session, and
/// register again.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a few nodes need to reconnect after losing their sessions: a call's timeout and their
/// longest backoff.
pub const RECONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// Registrations that two cores handle in a second, at the least.
pub const REGISTRATIONS_PER_SECOND: u32 = 1_000;
/// How long a session's first assignments wait for the end of a reconnect storm.
pub const STORM_WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// The number of heartbeat periods for which a new leader resumes the previous leader's sessions
/// and answers calls in them. A node that is refused one period later still has half of its grace
/// period.
pub const FORMER_SESSION_PERIODS: u32 = 2;
/// Timeout of the quorum check before a sweep. Without a quorum no node expires.
pub const QUORUM_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a new leader waits before it records that a node's state is not known. Most nodes are
/// back by then, and each of those costs no write. The grace period still starts with the
/// leadership. More nodes take longer.
pub const UNKNOWN_RECORD_DELAY: Duration = Duration::from_secs(2);
/// The maximum number of registrations of one node within `REGISTRATION_WINDOW`.
pub const REGISTRATIONS_MAX: u32 = 3;
/// The window in which a node's registrations count towards `REGISTRATIONS_MAX`.
pub const REGISTRATION_WINDOW: Duration = Duration::from_secs(8);
/// How long a node is down before its tasks are orphaned.
pub const ORPHANED_AFTER: Duration = Duration::from_secs(24 * 60 * 60);
/// The interval between scans for expired nodes. It is far below the shortest sensible grace
/// period, and cheap on an idle machine.
pub const SWEEP_INTERVAL: Duration = Duration::from_millis(250);
/// How long reports of transient states are delayed, to combine several into one write (SwarmKit
/// delays all reports as long).
pub const TRANSIENT_STATUS_DELAY: Duration = Duration::from_millis(100);
/// Minimum time between two writes of stable states. Not noticeable, and enough to share log
/// entries at thousands of tasks a second.
pub const STATUS_WRITE_INTERVAL: Duration = Duration::from_millis(10);
/// Tasks per write: one log entry, so that writes keep the order of the reports.
pub const REPORT_WRITE_MAX: usize = skep_store::BATCH_CHANGES_MAX;
/// Concurrent writes of reports. With a round trip of 10 ms enough for 300,000 reports a second.
/// Also bounds what is rewritten after a refusal.
pub const REPORT_WRITES_IN_FLIGHT_MAX: usize = 16;
/// Delay before refused reports are retried, until the store accepts proposals again or leadership
/// ends.
pub const REPORT_RETRY_DELAY: Duration = Duration::from_millis(100);
/// How long a registration waits for a new leader to start serving. Engines give up after 5 s.
pub const LEADER_START_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a registration waits to see whether the node's session is still in use. Engines give up
/// after 5 s.
pub const CLAIM_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a new engine on a manager's machine waits for its session. With the first message it
/// tries once to bind the gossip port, which the manager must release first.
pub const GOSSIP_PORT_RELEASE_DELAY: Duration = Duration::from_millis(500);
/// How long a node gets to configure a new load balancer: several times what an engine on a busy
/// machine needs. (SwarmKit's batching happens to give it 100 ms.)
pub const LOAD_BALANCER_SETTLE_DELAY: Duration = Duration::from_millis(250);
/// Maximum delay of a single container while it waits for a load balancer. `docker run` waits for
/// 20 s.
pub const LOAD_BALANCER_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval for checking deferred tasks.
pub const DEFERRED_RECHECK_INTERVAL: Duration = Duration::from_millis(25);

/// How long the first assignments of a session wait for secret drivers. The node's other tasks get
/// no changes meanwhile.
pub const DRIVER_SECRETS_TIMEOUT: Duration = Duration::from_secs(5);
/// Queued writes of node states; senders wait when the queue is full. More than the nodes of one
/// leader, so that all of them can register at once.
pub const NODE_WRITES_QUEUED_MAX: usize = 16_384;
/// Writes per batch: a few log entries, so that the first does not wait for the last.
pub const NODE_WRITES_BATCH_MAX: usize = 1_000;
/// How long a session's first message waits for the network keys of a new cluster. Agents give up
/// after 5 s.
pub const KEYS_TIMEOUT: Duration = Duration::from_secs(2);
/// The weight of each manager in session messages (SwarmKit's).
pub const MANAGER_WEIGHT: i64 = 10;

/// Returns the heartbeat period to give to a node: `period` plus or minus a random amount of up to
/// `jitter`.
pub fn jittered(period: Duration, jitter: Duration, rng: &mut impl RngExt) -> Duration {
    // At least half of the configured period, however short that is.
    let jitter = jitter.min(period / 2);
    let off = rng.random_range(Duration::ZERO..=2 * jitter);
    period - jitter + off
}

/// Shortens a period that starts `now` so that it ends with a slot. Short ones stay as they are.
pub fn to_slot(now: Duration, period: Duration) -> Duration {
    let slot = [LONG_HEARTBEAT_SLOT, HEARTBEAT_SLOT].into_iter().find(|slot| period >= 10 * *slot);
    let past_slot = slot.map_or(0, |slot| (now + period).as_micros() % slot.as_micros());
    period - Duration::from_micros(u64::try_from(past_slot).unwrap_or(0))
}

/// Returns the heartbeat period for a cluster of this size: the configured one, or a longer one if
/// there are many nodes.
pub fn period_for(configured: Duration, nodes: usize) -> Duration {
    configured.max(time_for(nodes, HEARTBEATS_PER_SECOND_MAX))
}

/// Returns how long after a heartbeat the next one is overdue.
pub fn overdue_after(period: Duration) -> Duration {
    period + HEARTBEAT_TOLERANCE.min(period / 2)
}

/// Returns how long this many nodes need to reconnect after losing their sessions.
pub fn reconnect_timeout(nodes: usize) -> Duration {
    RECONNECT_TIMEOUT + time_for(nodes, REGISTRATIONS_PER_SECOND)
}

/// Returns how long a new leader waits before it records which nodes have not registered.
pub fn unknown_record_delay(nodes: usize) -> Duration {
    UNKNOWN_RECORD_DELAY + time_for(nodes, REGISTRATIONS_PER_SECOND)
}

/// Returns how long it takes to process `nodes` nodes at this rate.
pub fn time_for(nodes: usize, per_second: u32) -> Duration {
    Duration::from_secs(1).saturating_mul(u32::try_from(nodes).unwrap_or(u32::MAX)) / per_second
}

/// Returns the cluster's configured heartbeat period, or the default if it is absent, negative or
/// zero.
pub fn configured_period(cluster: Option<&skep_proto::swarmkit::Cluster>) -> Duration {
    cluster
        .and_then(|c| c.spec.as_ref())
        .and_then(|s| s.dispatcher.as_ref())
        .and_then(|d| d.heartbeat_period)
        .and_then(|p| Duration::try_from(p).ok())
        .filter(|p| !p.is_zero())
        .unwrap_or(DEFAULT_HEARTBEAT_PERIOD)
}

/// Counts the recent registrations of one node.
#[derive(Clone, Copy, Debug)]
pub struct Registrations {
    since: Duration,
    count: u32,
}

impl Registrations {
    /// Counts the first registration, at `now` by the leadership's clock.
    pub fn first(now: Duration) -> Registrations {
        Registrations { since: now, count: 1 }
    }

    /// Counts another one; false when that is one too many.
    pub fn another(&mut self, now: Duration) -> bool {
        if now.saturating_sub(self.since) >= REGISTRATION_WINDOW {
            *self = Registrations::first(now);
            return true;
        }
        self.count = self.count.saturating_add(1);
        self.count <= REGISTRATIONS_MAX
    }
}

/// Within this time after it has registered, an engine has reported the containers that it lost.
pub const FIRST_REPORTS_TIMEOUT: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use rand::{SeedableRng, rngs::StdRng};
    use skep_proto::{prost_types, swarmkit};

    use super::*;

    #[test]
    fn the_period_handed_out_is_off_by_the_jitter_at_most() {
        let mut rng = StdRng::seed_from_u64(1);
        let (mut low, mut high) = (Duration::MAX, Duration::ZERO);
        for _ in 0..2_000 {
            let period = jittered(DEFAULT_HEARTBEAT_PERIOD, HEARTBEAT_JITTER, &mut rng);
            low = low.min(period);
            high = high.max(period);
        }
        let ms = Duration::from_millis;
        assert!(low >= ms(4_500) && low < ms(4_520), "{low:?}");
        assert!(high <= ms(5_500) && high > ms(5_480), "{high:?}");
        for _ in 0..100 {
            let period = jittered(ms(100), HEARTBEAT_JITTER, &mut rng);
            assert!(period >= ms(50) && period <= ms(150), "{period:?}");
        }
    }

    #[test]
    fn the_period_grows_with_the_cluster_beyond_2500_nodes() {
        let seconds = |nodes| period_for(DEFAULT_HEARTBEAT_PERIOD, nodes).as_secs();
        assert_eq!([10, 1_000, 2_500, 10_000, 100_000].map(seconds), [5, 5, 5, 20, 200]);
    }

    #[test]
    fn heartbeats_are_due_together_and_never_later() {
        let ms = Duration::from_millis;
        for (now, period, expected) in [
            (0, 5_000, 5_000),
            (1, 5_000, 4_999),
            (100, 5_200, 5_150),
            (249, 5_000, 4_751),
            (100, 2_499, 2_499),
            (100, 10, 10),
            (300, 20_400, 19_700),
        ] {
            assert_eq!(to_slot(ms(now), ms(period)), ms(expected), "{now} {period}");
        }
    }

    #[test]
    fn the_configured_period_must_be_positive_to_count() {
        let with = |seconds: Option<i64>| {
            let heartbeat_period =
                seconds.map(|seconds| prost_types::Duration { seconds, nanos: 0 });
            let dispatcher = Some(swarmkit::DispatcherConfig { heartbeat_period });
            let spec = Some(swarmkit::ClusterSpec { dispatcher, ..Default::default() });
            configured_period(Some(&swarmkit::Cluster { spec, ..Default::default() }))
        };
        assert_eq!(configured_period(None), DEFAULT_HEARTBEAT_PERIOD);
        assert_eq!(with(None), DEFAULT_HEARTBEAT_PERIOD);
        assert_eq!(with(Some(0)), DEFAULT_HEARTBEAT_PERIOD);
        assert_eq!(with(Some(-3)), DEFAULT_HEARTBEAT_PERIOD);
        assert_eq!(with(Some(20)), Duration::from_secs(20));
    }

    #[test]
    fn a_fourth_registration_within_eight_seconds_is_one_too_many() {
        let s = Duration::from_secs;
        let mut node = Registrations::first(s(100));
        assert!(node.another(s(101)));
        assert!(node.another(s(102)));
        assert!(!node.another(s(103)));
        assert!(!node.another(s(107)));
        assert!(node.another(s(108)), "the window is over");
        assert!(node.another(s(109)));
        assert!(node.another(s(110)));
        assert!(!node.another(s(111)));
    }
}
