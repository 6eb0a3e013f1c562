//! Wakes the loops when something has changed that they read.

use std::{collections::BTreeSet, time::Duration};

use skep_objects::{
    node::is_lost,
    task::{containers::reporter, is_attachment},
};
use skep_proto::skep::{AcmeAccount, DashboardRoute, DnsChallenge, SiteCertificate};
use skep_records::Typed as _;
use skep_store::{Event, Watcher};
use tokio::time::{Instant, sleep};

use crate::{networks::is_on_project_network, sites::is_relevant};

/// The changes within this time are handled together.
const BATCH_DELAY: Duration = Duration::from_millis(50);

/// Returns at the next such change. Of tasks, only those of `service_ids` count.
pub async fn next(mut watcher: Watcher, service_ids: &BTreeSet<String>) {
    let matters = |event: &Event| match event {
        Event::Service(change) => {
            change.old.iter().chain(&change.new).any(|service| is_relevant(service))
        }
        Event::Task(change) => change.object().is_some_and(|task| {
            service_ids.contains(&task.service_id)
                || is_attachment(task) && is_on_project_network(task)
        }),
        Event::Resource(change) => change.object().is_some_and(|resource| {
            [AcmeAccount::KIND, DashboardRoute::KIND, DnsChallenge::KIND, SiteCertificate::KIND]
                .contains(&&*resource.kind)
        }),
        Event::Node(change) => {
            let [old, new] = [&change.old, &change.new]
                .map(|node| node.as_ref().map(|node| (is_lost(node), reporter(node))));
            old != new
        }
        // A route is closed while the secret with its users is missing.
        Event::Secret(_) => true,
        _ => false,
    };
    while watcher.next().await.is_ok_and(|commit| !commit.events.iter().any(matters)) {}
}

/// Waits after a pass over all names, so that a loop takes at most a third of a core.
pub async fn pause(pass_began: Instant) {
    sleep(BATCH_DELAY.max(2 * pass_began.elapsed())).await;
}
