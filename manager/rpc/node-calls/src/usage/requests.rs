//! Asks the nodes that sample slowly for current samples.

use std::time::Duration;

use skep_objects::task::containers::reporter;
use skep_proto::skep::NodeCommand;
use skep_resource_usage::Reports;
use skep_store::{Event, Kind, Selector, Store};
use tokio::time::sleep;

use crate::containers::Links;

/// A node needs about this long to answer, so it is not asked twice.
const REQUEST_INTERVAL: Duration = Duration::from_secs(1);

/// Runs on every manager. Never returns; safe to drop.
pub async fn request_samples(store: Store, reports: Reports, links: Links) {
    let ask = |daemon: &str| {
        links.send(daemon, NodeCommand { wants_samples: true, ..Default::default() });
    };
    let on_request = async {
        loop {
            reports.samples_requested().await;
            reports.slow_nodes().iter().for_each(|daemon| ask(daemon));
            sleep(REQUEST_INTERVAL).await;
        }
    };
    // Its daemon then finds out at once whether the engine is stopped or frozen.
    let on_lost_engine = async {
        loop {
            let mut watcher = store.watch(Selector::kinds(&[Kind::Node])).1;
            while let Ok(commit) = watcher.next().await {
                let changed = commit.events.iter().filter_map(|event| match event {
                    Event::Node(change) => change.new.as_deref(),
                    _ => None,
                });
                let lost = changed.filter(|node| !node.is_ready()).map(reporter);
                lost.filter(|daemon| reports.is_slow(daemon)).for_each(ask);
            }
        }
    };
    tokio::join!(on_request, on_lost_engine);
}
