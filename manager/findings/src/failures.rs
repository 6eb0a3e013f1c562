//! Background activities that keep failing. Each is a finding with the activity as its ID.

use std::{collections::BTreeMap, time::Duration};

use skep_diagnosis::{Finding, Severity, finding::shortened};
use skep_input::duration::duration_text;
use skep_proto::skep::RepeatedFailure;
use skep_work::Activity;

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
            let finding = Finding::new("", severity, what, Activity::advice_for(activity));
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
