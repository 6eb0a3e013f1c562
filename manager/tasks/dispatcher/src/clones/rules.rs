//! The rules for a claim to a node's identity: it moves only when its old machine is silent. Pure.

use std::net::IpAddr;

use skep_objects::node::clones::Machine;

/// The facts about a machine's claim to a node identity, and about that node.
pub struct Facts {
    /// The machine that claims the identity.
    pub claimant: Machine,
    /// Whether the claimant has had a session since its start.
    pub has_had_session: bool,
    /// Whether the node's label lists the claimant as a clone.
    pub is_listed: bool,
    /// The machine that has had the node's last session.
    pub stored: Machine,
    pub is_down: bool,
    pub home: Option<Home>,
    /// The node's session at this leader.
    pub incumbent: Option<Incumbent>,
}

/// The IP address at which another part of the node's machine is. A daemon and its engine have
/// separate sessions, which must not end up on two machines.
pub enum Home {
    /// The node is a daemon. It belongs where its raft member is, or else where its engine is.
    OfDaemon(String),
    /// The node is the engine of a manager, whose raft member has this address.
    OfEngine(String),
}

/// The session that has the identity.
pub struct Incumbent {
    /// Whether the claimant names this session as its last one.
    pub is_named: bool,
    /// Whether its stream is open, and no heartbeat is missing.
    pub is_answering: bool,
    /// Whether its node has already had to send the next heartbeat.
    pub is_heartbeat_due: bool,
    /// False if its gossip port did not answer even while its heartbeats came.
    pub may_have_gossip_port: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    Admit,
    /// The claimant is a known clone.
    Refuse,
    /// The session's next heartbeat shows whether there are two machines.
    AwaitHeartbeat,
    /// Admit the claimant unless the engine still listens at this address.
    Probe(IpAddr),
}

/// Decides about a claim.
pub fn decide(facts: &Facts) -> Decision {
    let Facts { claimant, stored, .. } = facts;
    let has_same_ip = claimant.ip == stored.ip;
    let (is_daemon_home, is_engine_home) = match &facts.home {
        Some(Home::OfDaemon(ip)) => (*ip == claimant.ip, false),
        Some(Home::OfEngine(ip)) => (false, *ip == claimant.ip),
        None => (false, false),
    };

    // A daemon follows its raft member or its engine, even if another machine has its session.
    if is_daemon_home && !has_same_ip {
        return Decision::Admit;
    }

    // A known clone has old data, so it must not take over while the original reboots.
    if facts.is_listed && claimant != stored && !is_engine_home {
        return Decision::Refuse;
    }

    if let Some(incumbent) = facts.incumbent.as_ref().filter(|incumbent| incumbent.is_answering) {
        // The leader may not notice that a connection through NAT has broken. The node does when
        // it sends a heartbeat. A clone of its memory names the session too, but at any time.
        let is_reconnect = incumbent.is_named && (has_same_ip || incumbent.is_heartbeat_due);
        return if is_reconnect { Decision::Admit } else { Decision::AwaitHeartbeat };
    }

    // A machine with several addresses reaches each manager from another one.
    let is_same_process = match &facts.incumbent {
        Some(incumbent) => incumbent.is_named,
        None => facts.has_had_session && claimant.has_hostname_of(stored),
    };
    // The seat of an engine's manager has moved only if its old machine is silent, or by force.
    if has_same_ip || is_same_process || is_engine_home || facts.is_down {
        return Decision::Admit;
    }

    // The old machine has no session, but it may only be looking for another manager.
    let can_probe = facts.incumbent.as_ref().is_none_or(|incumbent| incumbent.may_have_gossip_port);
    match stored.ip.parse::<IpAddr>() {
        Ok(ip) if can_probe && !ip.is_loopback() => Decision::Probe(ip),
        _ => Decision::Admit,
    }
}

#[cfg(test)]
mod tests {
    use super::{Decision::*, *};

    const OLD_IP: &str = "192.0.2.2";
    const NEW_IP: &str = "192.0.2.3";

    /// Decides about a claim from a new address. Each word changes one fact.
    fn decision(words: &str) -> Decision {
        let has = |word| words.split(' ').any(|given| given == word);
        let ip = if has("same-ip") { OLD_IP } else { NEW_IP };
        let home = if has("daemon-home") {
            Some(Home::OfDaemon(ip.into()))
        } else {
            has("engine-home").then(|| Home::OfEngine(ip.into()))
        };
        let incumbent = Incumbent {
            is_named: has("named"),
            is_answering: has("answering"),
            is_heartbeat_due: has("due"),
            may_have_gossip_port: !has("no-port"),
        };
        decide(&Facts {
            claimant: Machine::new(ip, if has("renamed") { "clone" } else { "web" }),
            has_had_session: has("named"),
            is_listed: has("listed"),
            stored: Machine::new(OLD_IP, "web"),
            is_down: has("down"),
            home,
            incumbent: (has("answering") || has("silent")).then_some(incumbent),
        })
    }

    #[test]
    fn an_identity_moves_only_when_its_old_machine_is_silent() {
        let probe = Probe(OLD_IP.parse().unwrap());
        for (words, expected, story) in [
            ("answering", AwaitHeartbeat, "a clone starts"),
            ("answering same-ip", AwaitHeartbeat, "a clone starts behind the same NAT"),
            ("answering named", AwaitHeartbeat, "a clone of the memory starts"),
            ("answering named same-ip", Admit, "the node reconnects"),
            ("answering named due", Admit, "its NAT has another address"),
            ("silent", probe, "the original may be looking for another manager"),
            ("silent no-port", Admit, "only heartbeats tell of a node behind NAT"),
            ("silent named", Admit, "the node reconnects from a new address"),
            ("", probe, "a clone starts during an election"),
            ("named", Admit, "the node reaches the new leader from its other address"),
            ("named renamed", probe, "a former incumbent returns during an election"),
            ("same-ip renamed", Admit, "the node restarts with another name"),
            ("down", Admit, "the machine has a new address"),
            ("down listed", Refuse, "the original of a known clone reboots"),
            ("down listed same-ip renamed", Refuse, "the same behind one NAT"),
            ("down listed same-ip", Admit, "original and clone look the same"),
            ("answering listed daemon-home", Admit, "a daemon follows its engine"),
            ("answering same-ip daemon-home", AwaitHeartbeat, "both daemons seem to be there"),
            ("engine-home", Admit, "a clone has forced a swarm of its own"),
            ("down listed engine-home", Admit, "the engine returns to its manager"),
            ("answering listed engine-home", AwaitHeartbeat, "but only if the other is silent"),
        ] {
            assert_eq!(decision(words), expected, "{story}");
        }
    }
}
