//! Background activities that keep failing. Each is a finding with the activity as its ID.

use std::{collections::BTreeMap, time::Duration};

use skep_diagnosis::{
    Finding, Id, Object, ObjectKind, Risk, Severity, Title, finding::shortened, title,
};
use skep_input::duration::duration_text;
use skep_proto::skep::RepeatedFailure;
use skep_work::Activity;

use super::{Facts, name, objects};

/// Returns the risk of following the advice for a failing activity.
fn risk(activity: Activity) -> Risk {
    use Activity::*;
    match activity {
        NodeDistrustsRoot | NodeUnknown => Risk::StopsTasks,
        DuplicateSwarm => Risk::LosesData,
        Allocation | AuditLog | Autoscaler | Backup | BackupRuns | CertificateRenewal
        | CertificateSigning | ClusterVolumes | Deployment | HttpsCertificates | ImageCleanup
        | ImageFiles | ImageRecords | ImageUpdates | Reboots | LeaderStart | Listener | Logging
        | ManagerAddress | ManagerStart | NetworkKeys | Notifications | Orchestration | Pairing
        | ProxyKeyRemoval | ProxyUpdates | RaftSnapshot | RoleChange | ScheduledJobs
        | Scheduling | StaleVxlan | UserCertificate | VolumeOperations => Risk::None,
    }
}

/// Reports the repeated failures of managers, with one finding for each manager and activity.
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
            let subjects: Vec<&String> = failures
                .iter()
                .map(|failure| &failure.subject)
                .filter(|subject| !subject.is_empty())
                .collect();
            if !subjects.is_empty() {
                what = format!("{what}; concerns {}", shortened(&subjects));
            }
            // Any TLS client, such as a monitoring probe, looks like such a node.
            let severity = if activity == Activity::NodeDistrustsRoot.id() {
                Severity::Warning
            } else {
                Severity::Problem
            };
            let advice = Activity::advice_for(activity);
            let risk = Activity::from_id(activity).map_or(Risk::None, risk);
            let mut finding = Finding::new(activity.into(), severity, title(activity), what)
                .advice(risk, advice)
                .objects([objects::manager(manager)])
                .parts(subjects.iter().copied());
            if activity == Activity::Notifications.id() {
                let receivers =
                    subjects.iter().map(|name| Object::named(ObjectKind::Receiver, name));
                finding = finding.objects(receivers);
            }
            found.push(finding);
        }
    }
    if found.is_empty() && facts.has_group() {
        found.push(Finding::fine(Id::Background, "no background activity keeps failing"));
    }
    found
}

fn title(activity: &str) -> Title {
    match Activity::from_id(activity) {
        Some(Activity::Backup) => title!("scheduled backups keep failing"),
        Some(Activity::ClusterVolumes) => title!("work on cluster volumes keeps failing"),
        Some(Activity::HttpsCertificates) => title!("certificates cannot be stored"),
        Some(Activity::ImageCleanup) => title!("the removal of old images keeps failing"),
        Some(Activity::Notifications) => title!("notifications keep failing"),
        Some(Activity::ProxyUpdates) => title!("updates of proxies keep failing"),
        Some(Activity::VolumeOperations) => title!("an operation on volumes keeps failing"),
        _ => title!("a background activity keeps failing"),
    }
}
