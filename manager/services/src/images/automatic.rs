//! The leader's loop, which cleans the nodes whose disks fill up.

use std::{collections::HashMap, sync::Arc, time::Duration};

use futures::{StreamExt as _, stream::FuturesUnordered};
use skep_objects::{
    image_cleanup::{ImageCleanup, used_percent},
    names,
    node::is_paired_daemon,
};
use skep_proto::{
    skep::{ContainerAccess, DiskSpace},
    swarmkit::Node,
};
use tokio::time::{Instant, MissedTickBehavior, interval};
use tracing::{info, warn};

use super::Cleaner;

/// Nodes report their disks at this interval.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Delay before a node is asked again, unless the usage of its disk changes.
const RETRY_DELAY: Duration = Duration::from_secs(60);
/// Nodes that are cleaned at a time.
const NODES_MAX: usize = 64;

struct Attempt {
    used_percent: u64,
    ended_at: Option<Instant>,
}

/// Never returns; safe to drop.
pub async fn run(cleaner: Cleaner) {
    let mut attempts: HashMap<String, Attempt> = HashMap::new();
    let (mut ticks, mut running) = (interval(CHECK_INTERVAL), FuturesUnordered::new());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            Some(id) = running.next() => {
                attempts.entry(id).and_modify(|attempt| attempt.ended_at = Some(Instant::now()));
                continue;
            }
        }
        let mut due = due_nodes(&cleaner);
        // Nodes that stay full must not keep others waiting.
        due.sort_by_key(|(node, _)| attempts.get(&node.id).map(|attempt| attempt.ended_at));
        let mut previous = std::mem::take(&mut attempts);
        for (node, used_percent) in due {
            let last = previous.remove(&node.id);
            if running.len() < NODES_MAX
                && last.as_ref().is_none_or(|last| last.allows_next(used_percent))
            {
                attempts.insert(node.id.clone(), Attempt { used_percent, ended_at: None });
                running.push(clean(&cleaner, node));
            } else {
                attempts.extend(last.map(|last| (node.id.clone(), last)));
            }
        }
    }
}

impl Attempt {
    fn allows_next(&self, used_percent: u64) -> bool {
        self.ended_at
            .is_some_and(|at| used_percent != self.used_percent || at.elapsed() >= RETRY_DELAY)
    }
}

/// The nodes whose disks are too full, with the used percentage.
fn due_nodes(cleaner: &Cleaner) -> Vec<(Arc<Node>, u64)> {
    let view = cleaner.store.view();
    let setting = ImageCleanup::of(&view);
    if setting == ImageCleanup::Off {
        return Vec::new();
    }
    let samples = cleaner.reports.samples();
    let due = view.all::<Node>().filter(|node| !is_paired_daemon(node)).filter_map(|node| {
        let report =
            samples.of_node(node).filter(|report| report.access() == ContainerAccess::All)?;
        let disk = report.image_disk.as_ref().filter(|disk| setting.is_due(disk))?;
        Some((node.clone(), used_percent(disk)))
    });
    due.collect()
}

/// Returns the ID of the node.
async fn clean(cleaner: &Cleaner, node: Arc<Node>) -> String {
    let is_due = |disk: &DiskSpace| ImageCleanup::of(&cleaner.store.view()).is_due(disk);
    let name = names::hostname(&node);
    let error = match cleaner.clean(&node, false, is_due).await {
        Ok(outcome) => {
            for image in &outcome.removed {
                info!(node = name, image = image.references.first(), "removed an old image");
            }
            outcome.errors.into_iter().next()
        }
        Err(status) => Some(status.message().to_owned()),
    };
    if let Some(error) = error {
        warn!(node = name, error, "cannot remove old images");
    }
    node.id.clone()
}
