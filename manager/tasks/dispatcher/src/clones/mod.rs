//! Keeps a node's identity on one machine, although a clone of its disk has the same certificate.
//!
//! A request for a session is a claim to the identity. `rules` decides about it. A machine that
//! keeps claiming while the session of another one gets heartbeats is a clone: `listing` writes it
//! into the node's label, and `empty_session` stops the tasks that it may run.

pub(crate) mod empty_session;
pub(crate) mod listing;
mod rules;

use std::{net::IpAddr, sync::Arc, time::Duration};

use dashmap::DashMap;
use skep_objects::node::clones::{self, CLONES_MAX, Machine};
use skep_proto::{
    ids::NodeId,
    pairing::{DAEMON_LABEL, ENGINE_LABEL, label},
    swarmkit::Node,
};
use skep_store::Tables;
use tokio::{
    sync::{Mutex, OwnedMutexGuard},
    time::{Instant, sleep},
};

use self::rules::{Decision, Facts, Home, Incumbent};
use super::{
    engine_probe::{Answer, probe_port},
    leadership::Leadership,
    sessions::Session,
    timing::CLAIM_TIMEOUT,
};

/// A machine is a clone if it has kept claiming across this many heartbeats of the session. A
/// node's own earlier requests, which a stalled manager forwards late, span fewer.
const HEARTBEATS_OF_PROOF: u32 = 3;
/// The interval at which a waiting claim looks at the session again. Few claims ever wait.
const RECHECK_INTERVAL: Duration = Duration::from_millis(20);

/// A request for a session.
pub(super) struct Claim<'a> {
    pub node: NodeId,
    /// The machine that it comes from.
    pub machine: Machine,
    /// The caller's last session. Empty if it has had none since its start.
    pub session_id: &'a str,
}

/// Why a claim gets no session.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    /// The machine with the identity may still be there. The caller should try again.
    InUse { incumbent: Machine },
    /// The caller is a clone of this machine.
    Clone { original: Machine },
}

/// Lets one claim of each node at a time become a session. Otherwise two machines could both find
/// the identity free.
#[derive(Default)]
pub(super) struct RegistrationLocks(DashMap<NodeId, Arc<Mutex<()>>>);

impl RegistrationLocks {
    async fn lock(&self, node: NodeId) -> OwnedMutexGuard<()> {
        let lock = self.0.entry(node).or_default().clone();
        lock.lock_owned().await
    }

    /// Forgets a node that was removed.
    pub fn forget(&self, node: &NodeId) {
        self.0.remove(node);
    }
}

/// The machines that have claimed an identity while one session had it.
#[derive(Debug, Default)]
pub struct Rivals(Vec<Rival>);

#[derive(Debug)]
struct Rival {
    machine: Machine,
    /// The session's count of heartbeats when this machine was last seen.
    last_count: u64,
    /// The number of times that the count had grown when this machine was seen again.
    proofs: u32,
}

impl Rivals {
    /// Notes that the machine is claiming while the session has had `count` heartbeats. Returns
    /// whether a heartbeat since the last call proves that they are two machines.
    fn observe(&mut self, machine: &Machine, count: u64) -> bool {
        let Some(rival) = self.0.iter_mut().find(|rival| rival.machine == *machine) else {
            if self.0.len() >= CLONES_MAX {
                self.0.remove(0);
            }
            self.0.push(Rival { machine: machine.clone(), last_count: count, proofs: 0 });
            return false;
        };
        let has_grown = std::mem::replace(&mut rival.last_count, count) < count;
        rival.proofs += u32::from(has_grown);
        has_grown && rival.proofs >= HEARTBEATS_OF_PROOF
    }
}

/// Decides whether the claim gets the node's session. Hold the guard until its stream is open.
///
/// A claim waits a few seconds if that may show whether the machine with the identity is silent.
pub(super) async fn admit(
    leadership: &Leadership,
    claim: &Claim<'_>,
) -> Result<OwnedMutexGuard<()>, Refusal> {
    let deadline = Instant::now() + CLAIM_TIMEOUT;
    let mut silent_ip = None;
    loop {
        let guard = leadership.registering.lock(claim.node).await;
        let session = leadership.sessions.of(&claim.node);
        // The registration refuses a node that does not exist.
        let Some(facts) = facts(leadership, claim, session.as_deref()) else { return Ok(guard) };
        let incumbent = facts.stored.clone();

        match (rules::decide(&facts), session) {
            (Decision::Admit, _) | (Decision::AwaitHeartbeat, None) => return Ok(guard),
            (Decision::Probe(ip), _) if silent_ip == Some(ip) => return Ok(guard),
            (Decision::Refuse, _) => {
                listing::note_claim(leadership, claim);
                return Err(Refusal::Clone { original: incumbent });
            }
            (Decision::Probe(ip), _) => {
                drop(guard);
                if has_engine_of(leadership, &claim.node, ip).await {
                    return Err(Refusal::InUse { incumbent });
                }
                silent_ip = Some(ip);
            }
            (Decision::AwaitHeartbeat, Some(session)) => {
                drop(guard);
                if session.rivals.lock().observe(&claim.machine, session.heartbeat_count()) {
                    listing::add(leadership, claim).await;
                    return Err(Refusal::Clone { original: incumbent });
                }
                if Instant::now() >= deadline {
                    return Err(Refusal::InUse { incumbent });
                }
                sleep(RECHECK_INTERVAL).await;
            }
        }
    }
}

/// Collects what the rules need. Returns `None` if the node does not exist.
fn facts(leadership: &Leadership, claim: &Claim<'_>, session: Option<&Session>) -> Option<Facts> {
    let view = leadership.store.view();
    let node = view.get::<Node>(&claim.node)?;
    let now = leadership.listened();
    let incumbent = session.map(|session| Incumbent {
        is_named: session.id.as_str() == claim.session_id,
        is_answering: session.is_answering(now),
        is_heartbeat_due: session.is_heartbeat_due(now),
        may_have_gossip_port: session.port.may_answer(),
    });
    Some(Facts {
        claimant: claim.machine.clone(),
        has_had_session: !claim.session_id.is_empty(),
        is_listed: clones::listed(clones::listing_node(&view, node)).contains(&claim.machine),
        stored: Machine::of(node),
        is_down: skep_objects::node::is_down(node),
        home: home(leadership, &view, node),
        incumbent,
    })
}

/// Finds the address at which another part of the node's machine is known to be.
fn home(leadership: &Leadership, tables: &Tables, node: &Node) -> Option<Home> {
    let members = leadership.group.members();
    let seat =
        |id: &str| Some(members.iter().find(|member| member.node_id == id)?.ip()?.to_string());

    if let Some(daemon) = label(node, DAEMON_LABEL) {
        return seat(daemon).map(Home::OfEngine);
    }
    let engine_ip = || Some(Machine::of(tables.get_text::<Node>(label(node, ENGINE_LABEL)?)?).ip);
    seat(&node.id).or_else(engine_ip).map(Home::OfDaemon)
}

/// Whether the engine of this node's machine answers on the gossip port of this address.
async fn has_engine_of(leadership: &Leadership, node: &NodeId, ip: IpAddr) -> bool {
    if probe_port(ip).await != Answer::Open {
        return false;
    }

    // Another machine may have got the address, and then the port is that of its engine.
    let (view, ip) = (leadership.store.view(), ip.to_string());
    let own = view.get::<Node>(node).map(|node| &clones::listing_node(&view, node).id);
    let is_connected =
        |other: &Node| other.id.parse().is_ok_and(|id| leadership.sessions.of(&id).is_some());
    let mut others = skep_objects::node::machines(&view).filter(|other| Some(&other.id) != own);
    !others.any(|other| Machine::of(other).ip == ip && is_connected(other))
}
