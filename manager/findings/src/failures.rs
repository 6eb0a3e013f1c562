//! Background activities that keep failing. Each is a finding with the activity as its ID.

use std::{collections::BTreeMap, time::Duration};

use skep_diagnosis::{Finding, Severity, finding::shortened};
use skep_input::duration::duration_text;
use skep_proto::skep::RepeatedFailure;

use super::{Facts, name};

/// One finding for each activity of each manager.
pub fn failures(facts: &Facts<'_>) -> Vec<Finding> {
    let mut found = Vec::new();
    for (manager, report) in facts.reports() {
        let mut by_activity: BTreeMap<&str, Vec<&RepeatedFailure>> = BTreeMap::new();
        for failure in &report.failures {
            by_activity.entry(&failure.activity).or_default().push(failure);
        }
        for (activity, failures) in by_activity {
            let RepeatedFailure { text, count, seconds, .. } = failures[0];
            let since = duration_text(Duration::from_secs(*seconds));
            let mut what = format!("{}, {count} times in {since}: {text}", name(manager));
            let subjects: Vec<&String> =
                failures.iter().map(|own| &own.subject).filter(|own| !own.is_empty()).collect();
            if !subjects.is_empty() {
                what = format!("{what}; concerns {}", shortened(&subjects));
            }
            // Any TLS client, such as a monitoring probe, looks like such a node.
            let severity = if activity == "node-distrusts-root" {
                Severity::Warning
            } else {
                Severity::Problem
            };
            let finding = Finding::new("", severity, what, advice(activity));
            found.push(
                Finding { id: activity.to_owned().into(), ..finding }.objects([&manager.node_id]),
            );
        }
    }
    if found.is_empty() && facts.has_group() {
        found.push(Finding::fine("background", "no background activity keeps failing"));
    }
    found
}

fn advice(activity: &str) -> &'static str {
    match activity {
        "backup" => "Check that the folder of --backup-dir is mounted, writable and not full.",
        "notifications" => "Check the receiver with 'skep notify test'.",
        "raft-snapshot" => "Check the disks of the managers, and their limit of open files.",
        "logging" => "Check what reads the log of skepd, such as journald.",
        "listener" => "Raise the limit of open files (LimitNOFILE in the systemd unit).",
        "stale-vxlan" => {
            "If the interface is down, tasks of its network cannot start there: delete it as root. skepd needs `ip` and CAP_NET_ADMIN for that."
        }
        "manager-address" => {
            "Check that the other managers can reach the address that this one advertises."
        }
        "certificate-signing" | "certificate-renewal" => {
            "Check the leader's log, and the external CA if there is one."
        }
        "duplicate-swarm" => {
            "Decide which swarm stays, and stop the managers of the other: see 'Two swarms with one ID' in docs/operations/backup.md."
        }
        "node-unknown" | "node-distrusts-root" => {
            "It joined, or the root was rotated, after the backup that this swarm was restored from; or it belongs to another \
             swarm. Its containers keep running. Let it leave, which stops them, and join again."
        }
        _ => "Check the log of that manager. The finding ends shortly after the failures.",
    }
}
