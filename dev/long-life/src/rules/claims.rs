//! Rule 3: what each kind of finding claims, and whether that was true.

use std::time::{Duration, SystemTime};

use serde_json::Value;

use super::{ALLOWANCE, Names, list, outages::is_about_wrong_port, text};
use crate::{
    plan::FaultKind,
    record::{Fact, Facts, Message},
    workload::Service,
};

/// Failed tasks are counted over five minutes.
const FAILURE_WINDOW: Duration = Duration::from_secs(6 * 60);
/// A failed backup stays a finding until the next one, which is due after five minutes.
const BACKUP_WINDOW: Duration = Duration::from_secs(7 * 60);

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Claim {
    /// Each named machine has a fault.
    MachineFails,
    /// The engine of each named machine does not work.
    EngineFails,
    /// One of the named machines has a fault; any machine, if none is named.
    SomeMachineFails,
    EngineIsFrozen,
    OverlayFails,
    DiskIsFull,
    /// Forwarding is off on each named machine.
    PortsAreBlocked,
    /// Each named service lacks tasks.
    ServiceIsShort,
    /// About the past: each named service did not serve.
    ServiceWasDown,
    /// About the past: all machines were off.
    SwarmWasDown,
    TasksKeepFailing,
    SiteFails,
    DeploymentFailed,
    JobFailed,
    VolumeOperationFailed,
    /// About the load or the programs of the real machine, which the test does not control.
    AboutHost,
}

#[derive(Debug, PartialEq)]
pub enum Verdict {
    True,
    False,
    NotJudged,
}

impl Claim {
    /// `None` for a kind that nothing in this test should cause.
    pub fn of(item: &Value) -> Option<Claim> {
        Some(match text(item, "id") {
            "node-down"
            | "nodes-held"
            | "manager-unreachable"
            | "manager-stalled"
            | "daemon-down" => Claim::MachineFails,
            "engine" | "engine-stopped" => Claim::EngineFails,
            "quorum-lost"
            | "quorum-margin"
            | "no-leader"
            | "swarm-port"
            | "gossip-port"
            | "updates of proxies"
            | "notifications"
            | "certificate-renewal"
            | "image-cleanup" => Claim::SomeMachineFails,
            "engine-frozen" => Claim::EngineIsFrozen,
            "overlay-peers" | "overlay-traffic" => Claim::OverlayFails,
            "disk-space" | "raft-snapshot" => Claim::DiskIsFull,
            "published-ports" => Claim::PortsAreBlocked,
            "service-replicas" | "sticky-slots" => Claim::ServiceIsShort,
            "service-was-down" => Claim::ServiceWasDown,
            "swarm-was-down" => Claim::SwarmWasDown,
            "service-failures" => Claim::TasksKeepFailing,
            "https" | "site-down" | "site-certificate" => Claim::SiteFails,
            "service-update" | "deployment-failed" => Claim::DeploymentFailed,
            "scheduled-jobs" | "job-failed" => Claim::JobFailed,
            "backup-failed" | "swarm-backup" | "volume-backup" | "volume-operation"
            | "volume operations" => Claim::VolumeOperationFailed,
            "disk-slow" | "disk-hangs" | "memory" | "node-disk" | "engine-version" => {
                Claim::AboutHost
            }
            _ => return None,
        })
    }
}

/// Judges an item of `began` for the time at which its message was queued, or at which it says
/// that it has ended.
pub fn judge(item: &Value, message: &Message, facts: &Facts, names: &Names) -> Verdict {
    let stated = time(item, "ended_at").or_else(|| time(&message.body, "time"));
    // The time is rounded down to seconds.
    let at = stated.map_or(message.received_at, |at| at + Duration::from_secs(1));
    match Claim::of(item) {
        Some(Claim::AboutHost) => Verdict::NotJudged,
        Some(claim) if was_true(claim, item, at, facts, names) => Verdict::True,
        _ => Verdict::False,
    }
}

fn time(object: &Value, field: &str) -> Option<SystemTime> {
    humantime::parse_rfc3339(text(object, field)).ok()
}

fn was_true(claim: Claim, item: &Value, at: SystemTime, facts: &Facts, names: &Names) -> bool {
    let has_id = |id: &String| list(item, "object_ids").iter().any(|object| object == id);
    // The object of a failing activity is the manager that reports it. Its text has the cause.
    let reads_text = claim == Claim::SomeMachineFails || list(item, "object_ids").is_empty();
    let machines = names.machines.iter().enumerate();
    let machines = Vec::from_iter(machines.filter_map(|(machine, (id, name))| {
        let is_in_text = reads_text && text(item, "what").contains(name);
        (has_id(id) || is_in_text).then_some(machine)
    }));
    let services = names.services.iter().filter(|(id, _)| has_id(id));
    let services = Vec::from_iter(services.map(|(_, service)| *service));

    let held = |wanted| facts.held(at, ALLOWANCE, |fact| fact == wanted);
    let is_named = |machine| machines.is_empty() || machines.contains(&machine);
    let some_failed = facts.held(at, ALLOWANCE, |fact| failing_machine(fact).is_some_and(is_named));
    let all_failed = |counts: fn(Fact) -> bool| {
        let failed = |machine: &usize| {
            facts
                .held(at, ALLOWANCE, |fact| failing_machine(fact) == Some(*machine) && counts(fact))
        };
        some_failed && machines.iter().all(failed)
    };
    let were_short =
        !services.is_empty() && services.iter().all(|service| held(Fact::Short(*service)));
    let was_disturbed = |window| {
        facts.held(at, window, |fact| {
            matches!(fact, Fact::Fault(..) | Fact::Recovering(_) | Fact::Drained | Fact::Pruning)
        })
    };
    // For each named service, or for any if none is named.
    let held_for_services = |window, fact_of: fn(Service) -> Fact| {
        let has_held = |service: &Service| facts.held(at, window, |fact| fact == fact_of(*service));
        if services.is_empty() {
            Service::ALL.iter().any(has_held)
        } else {
            services.iter().all(has_held)
        }
    };
    let did_requests_fail = facts.held(at, ALLOWANCE, |fact| matches!(fact, Fact::RequestsFail(_)));
    let stated_length =
        time(item, "began_at").and_then(|began_at| at.duration_since(began_at).ok());
    let held_meanwhile =
        |wanted| stated_length.is_some_and(|length| facts.held(at, length, |fact| fact == wanted));
    match claim {
        Claim::SwarmWasDown => (0..names.machines.len())
            .all(|machine| held_meanwhile(Fact::Fault(machine, FaultKind::PowerCut))),
        Claim::ServiceWasDown => {
            let was_down = |service: &Service| match service.site() {
                Some(_) => held_meanwhile(Fact::RequestsFail(*service)),
                None => held_meanwhile(Fact::Short(*service)),
            };
            !services.is_empty() && services.iter().all(was_down)
        }
        Claim::MachineFails => all_failed(|_| true),
        Claim::EngineFails => {
            all_failed(|fact| !matches!(fact, Fact::Fault(_, FaultKind::FullDisk)))
        }
        Claim::EngineIsFrozen => all_failed(|fact| {
            use FaultKind::{EngineRestart, Freeze, FrozenEngine};
            matches!(
                fact,
                Fact::Fault(_, Freeze | FrozenEngine | EngineRestart) | Fact::Recovering(_)
            )
        }),
        Claim::SomeMachineFails => some_failed,
        Claim::OverlayFails => some_failed || did_requests_fail,
        Claim::PortsAreBlocked => {
            let was_off = |machine: &usize| held(Fact::Fault(*machine, FaultKind::ForwardingOff));
            !machines.is_empty() && machines.iter().all(was_off)
        }
        Claim::DiskIsFull => facts.held(
            at,
            2 * ALLOWANCE,
            |fact| matches!(fact, Fact::Fault(machine, FaultKind::FullDisk) if is_named(machine)),
        ),
        Claim::ServiceIsShort => {
            // As a problem, it says that the service is down.
            let is_down =
                text(item, "id") == "service-replicas" && text(item, "severity") == "problem";
            were_short
                && (!is_down
                    || services != [Service::Web]
                    || held(Fact::RequestsFail(Service::Web)))
        }
        Claim::TasksKeepFailing => {
            let was_broken = services == [Service::Blog]
                && facts.held(at, FAILURE_WINDOW, |fact| fact == Fact::BlogIsBroken);
            let were_ended = facts.held(at, FAILURE_WINDOW, |fact| fact == Fact::DockerCommands);
            were_short
                || was_broken
                || were_ended
                || held_for_services(FAILURE_WINDOW, Fact::DeploymentFailed)
        }
        Claim::SiteFails if is_about_wrong_port(item) => held(Fact::WrongPort),
        Claim::SiteFails if services == [Service::Proxy] => did_requests_fail,
        Claim::SiteFails => held_for_services(ALLOWANCE, Fact::RequestsFail),
        Claim::DeploymentFailed => held_for_services(ALLOWANCE, Fact::DeploymentFailed),
        Claim::JobFailed => held(Fact::Short(Service::Job)) || was_disturbed(ALLOWANCE),
        Claim::VolumeOperationFailed => {
            held(Fact::VolumeOperationFailed) || was_disturbed(BACKUP_WINDOW)
        }
        Claim::AboutHost => true,
    }
}

fn failing_machine(fact: Fact) -> Option<usize> {
    match fact {
        Fact::Fault(_, FaultKind::ForwardingOff) => None,
        Fact::Fault(machine, _) | Fact::Recovering(machine) => Some(machine),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_item_about_the_past_is_judged_for_the_time_that_it_states() {
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let mut facts = Facts::default();
        for fact in [Fact::Fault(0, FaultKind::PowerCut), Fact::Short(Service::Database)] {
            facts.set(fact, true, at(100));
            facts.set(fact, false, at(200));
        }
        for (id, machines, span, expected) in [
            ("swarm-was-down", 1, [90, 220], Verdict::True),
            ("swarm-was-down", 2, [90, 220], Verdict::False),
            ("service-was-down", 1, [90, 220], Verdict::True),
            ("service-was-down", 1, [210, 250], Verdict::False),
        ] {
            let names = Names {
                machines: vec![("a".into(), "node".into()); machines],
                services: vec![("db".into(), Service::Database)],
            };
            let [began_at, ended_at] =
                span.map(|time| humantime::format_rfc3339(at(time)).to_string());
            let item = json!({ "id": id, "object_ids": ["db"], "began_at": began_at, "ended_at": ended_at });
            let message = Message { received_at: at(1000), body: json!({}) };
            assert_eq!(judge(&item, &message, &facts, &names), expected, "{item}");
        }
    }

    #[test]
    fn an_item_is_judged_by_its_kind_its_objects_and_its_time() {
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let mut facts = Facts::default();
        for fact in [
            Fact::Fault(0, FaultKind::PowerCut),
            Fact::Fault(1, FaultKind::ForwardingOff),
            Fact::Short(Service::Web),
        ] {
            facts.set(fact, true, at(100));
            facts.set(fact, false, at(200));
        }
        let names = Names {
            machines: vec![("a".into(), "node-1".into()), ("b".into(), "node-2".into())],
            services: vec![("web".into(), Service::Web), ("db".into(), Service::Database)],
        };

        for (id, objects, seconds, expected) in [
            ("node-down", &["a"][..], 150, Verdict::True),
            ("node-down", &["a"], 250, Verdict::True),
            ("node-down", &["a"], 90, Verdict::False),
            ("node-down", &["a"], 270, Verdict::False),
            ("node-down", &["a", "b"], 150, Verdict::False),
            ("swarm-port", &["a", "b"], 150, Verdict::True),
            ("updates of proxies", &["b"], 150, Verdict::True),
            ("published-ports", &["b"], 150, Verdict::True),
            ("published-ports", &["a"], 150, Verdict::False),
            ("disk-space", &["a"], 150, Verdict::False),
            ("service-replicas", &["web"], 150, Verdict::True),
            ("service-replicas", &["db"], 150, Verdict::False),
            ("deployment-failed", &[], 150, Verdict::False),
            ("volume-split", &[], 150, Verdict::False),
        ] {
            let item = json!({ "id": id, "object_ids": objects, "what": "node-1" });
            let time = humantime::format_rfc3339(at(seconds)).to_string();
            let message = Message { received_at: at(1000), body: json!({ "time": time }) };
            assert_eq!(judge(&item, &message, &facts, &names), expected, "{item} at {seconds}");
        }
    }
}
