//! Probes silent engines to find out whether they are alive.
//!
//! An engine that has closed its connection, or whose heartbeat is missing, is probed at once: a
//! Docker Engine listens on its gossip port for as long as it runs. If that port does not answer
//! either, the session expires at once. That counts only for engines whose port answered this
//! leader before, because a firewall may be in between. An engine that does answer has the full
//! grace. A refused connection is waited for longer than silence: it comes at once, also from a
//! firewall or while the engine restarts, and containers outlive their engine.

use std::{
    io::ErrorKind,
    net::{IpAddr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicU8, Ordering},
    },
    time::Duration,
};

use futures::{StreamExt as _, stream::FuturesUnordered};
use skep_host::net::Stream;
use skep_objects::node::GOSSIP_PORT;
use skep_proto::swarmkit::Node;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use super::{leadership::Leadership, sessions::Session};

/// The interval between checks for silent engines.
const INTERVAL: Duration = Duration::from_secs(1);
/// Attempts to reach a machine that does not answer.
const ATTEMPTS: u32 = 3;
/// Attempts while connections are refused. They take as long as the grace of a small swarm.
const REFUSED_ATTEMPTS: u32 = 8;
/// Delay between two attempts.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// Engines are on the local network, so 1 s is enough.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// New engines whose port is tried each second.
const FIRST_PROBES_MAX: usize = 20;
/// Maximum concurrent probes. More silent engines are a mass failure, which the brake delays
/// anyway.
pub(super) const PROBES_MAX: usize = 64;

/// The known state of an engine's gossip port.
#[derive(Debug)]
pub struct EnginePort(AtomicU8);

/// An engine opens the port only when it has the keys from the first message of its session. Its
/// first heartbeat comes before that, and the second one long after.
const NEW: u8 = 0;
const HEARD_ONCE: u8 = 1;
const UNTRIED: u8 = 2;
const ANSWERED: u8 = 3;
const UNKNOWN: u8 = 4;
const PROBING: u8 = 5;

impl EnginePort {
    /// Creates the port's state for a new session. A node without an engine has no port.
    pub fn new(has_engine: bool) -> EnginePort {
        EnginePort(AtomicU8::new(if has_engine { NEW } else { UNKNOWN }))
    }

    /// Counts the first heartbeats.
    pub fn heartbeat(&self) {
        match self.0.load(Ordering::Relaxed) {
            NEW => self.set(HEARD_ONCE),
            HEARD_ONCE => self.set(UNTRIED),
            _ => {}
        }
    }

    /// Returns whether a probe of the port can tell that the engine is alive. It cannot in the
    /// state `UNKNOWN`, as on a node without an engine.
    pub fn may_answer(&self) -> bool {
        !self.is(UNKNOWN)
    }

    fn is(&self, state: u8) -> bool {
        self.0.load(Ordering::Relaxed) == state
    }

    fn set(&self, state: u8) {
        self.0.store(state, Ordering::Relaxed);
    }
}

/// Probes engines while this manager leads. Never returns.
pub(super) async fn run(leadership: &Leadership) {
    let mut ticks = interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut asking = FuturesUnordered::new();
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            Some(()) = asking.next() => continue,
        }
        let now = leadership.listened();
        let mut first = 0;
        leadership.sessions.for_each(|session| {
            if asking.len() >= PROBES_MAX {
                return;
            }
            let is_new = session.port.is(UNTRIED) && first < FIRST_PROBES_MAX;
            if is_new || session.port.is(ANSWERED) && session.heartbeat.is_overdue(now) {
                first += usize::from(is_new);
                session.port.set(PROBING);
                asking.push(ask(leadership, session.clone(), is_new));
            }
        });
    }
}

async fn ask(leadership: &Leadership, session: Arc<Session>, is_new: bool) {
    let addr = leadership.store.view().get::<Node>(&session.node).and_then(|node| {
        let status = node.status.as_ref()?;
        status.addr.parse::<IpAddr>().ok()
    });
    let Some(addr) = addr else { return session.port.set(UNKNOWN) };
    if is_new {
        let answer = probe_port(addr).await;
        return session.port.set(if answer == Answer::Open { ANSWERED } else { UNKNOWN });
    }
    for attempt in 1..=REFUSED_ATTEMPTS {
        if attempt > 1 {
            sleep(RETRY_DELAY).await;
        }
        if !session.heartbeat.is_overdue(leadership.listened()) {
            return session.port.set(ANSWERED);
        }
        match probe_port(addr).await {
            // The engine is alive, and gets the full grace period. It may still fail in that time,
            // so it is probed again.
            Answer::Open => return session.port.set(ANSWERED),
            Answer::Silence if attempt >= ATTEMPTS => break,
            Answer::Silence | Answer::Refused => {}
        }
    }
    tracing::info!(node = %session.node, %addr, "the engine is silent, and its gossip port does not answer");
    leadership.liveness.lock().gone(&session.node, session.id, leadership.listened());
}

/// The result of a probe of a gossip port.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Answer {
    /// An engine listens there.
    Open,
    /// The machine is up, and no engine listens.
    Refused,
    /// The machine cannot be reached.
    Silence,
}

pub(super) async fn probe_port(addr: IpAddr) -> Answer {
    let addr = SocketAddr::new(addr, GOSSIP_PORT).to_string();
    match timeout(CONNECT_TIMEOUT, Stream::connect(&addr)).await {
        Ok(Ok(_)) => Answer::Open,
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Answer::Refused,
        Ok(Err(_)) | Err(_) => Answer::Silence,
    }
}
