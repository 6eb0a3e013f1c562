//! Rule 3: what each kind of finding claims, and whether that was true.

use std::time::{Duration, SystemTime};

use serde_json::Value;

use super::{ALLOWANCE, Names, list, text};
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
    /// Each named service lacks tasks.
    ServiceIsShort,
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
            "service-replicas" | "sticky-slots" => Claim::ServiceIsShort,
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

/// Judges an item of `began` for the time at which its message was queued.
pub fn judge(item: &Value, message: &Message, facts: &Facts, names: &Names) -> Verdict {
    let queued_at = humantime::parse_rfc3339(text(&message.body, "time"));
    // The time is rounded down to seconds.
    let at = queued_at.map_or(message.received_at, |at| at + Duration::from_secs(1));
    match Claim::of(item) {
        Some(Claim::AboutHost) => Verdict::NotJudged,
        Some(claim) if was_true(claim, item, at, facts, names) => Verdict::True,
        _ => Verdict::False,
    }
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
        facts.held(at, window, |fact| failing_machine(fact).is_some() || fact == Fact::Drained)
    };
    match claim {
        Claim::MachineFails => all_failed(|_| true),
        Claim::EngineFails => {
            all_failed(|fact| !matches!(fact, Fact::Fault(_, FaultKind::FullDisk)))
        }
        Claim::EngineIsFrozen => all_failed(|fact| {
            use FaultKind::{Freeze, FrozenEngine};
            matches!(fact, Fact::Fault(_, Freeze | FrozenEngine) | Fact::Recovering(_))
        }),
        Claim::SomeMachineFails => some_failed,
        Claim::OverlayFails => some_failed || held(Fact::RequestsFail),
        Claim::DiskIsFull => facts.held(
            at,
            2 * ALLOWANCE,
            |fact| matches!(fact, Fact::Fault(machine, FaultKind::FullDisk) if is_named(machine)),
        ),
        Claim::ServiceIsShort => {
            // As a problem, it says that the service is down.
            let is_down =
                text(item, "id") == "service-replicas" && text(item, "severity") == "problem";
            were_short && (!is_down || services != [Service::Web] || held(Fact::RequestsFail))
        }
        Claim::TasksKeepFailing => {
            let was_bad = facts.held(at, FAILURE_WINDOW, |fact| fact == Fact::DeploymentFailed);
            were_short || services == [Service::Web] && was_bad
        }
        Claim::SiteFails => held(Fact::RequestsFail),
        Claim::DeploymentFailed => {
            held(Fact::DeploymentFailed) && services.iter().all(|service| *service == Service::Web)
        }
        Claim::JobFailed => held(Fact::Short(Service::Job)) || was_disturbed(ALLOWANCE),
        Claim::VolumeOperationFailed => {
            held(Fact::VolumeOperationFailed) || was_disturbed(BACKUP_WINDOW)
        }
        Claim::AboutHost => true,
    }
}

fn failing_machine(fact: Fact) -> Option<usize> {
    match fact {
        Fact::Fault(machine, _) | Fact::Recovering(machine) => Some(machine),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_item_is_judged_by_its_kind_its_objects_and_its_time() {
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let mut facts = Facts::default();
        for fact in [Fact::Fault(0, FaultKind::PowerCut), Fact::Short(Service::Web)] {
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
