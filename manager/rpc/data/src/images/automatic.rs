//! The leader's loop, which cleans the nodes whose disks fill up.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use skep_objects::{
    images::image_cleanup::{ImageCleanup, used_percent},
    names,
    node::is_paired_daemon,
};
use skep_proto::{
    skep::{ContainerAccess, DiskSpace},
    swarmkit::Node,
};
use skep_work::{Activity, Failure, Next, Policy, Worker, Workers};
use tokio::{
    sync::{Semaphore, watch},
    time::{Instant, MissedTickBehavior, interval},
};
use tracing::info;

use super::Cleaner;

/// Nodes report their disks at this interval.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// A node that stays full is cleaned at this interval, and whenever the usage of its disk changes.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);
const BACKOFF: Policy = Policy::doubling(Duration::from_secs(15), REPEAT_INTERVAL);
/// Nodes that are cleaned at a time.
const NODES_MAX: usize = 64;

/// The state that all workers share.
struct Context {
    cleaner: Cleaner,
    /// The nodes whose disks are full, by node ID.
    full_nodes: watch::Sender<BTreeMap<String, FullNode>>,
    /// The semaphore is fair, so nodes whose disks stay full do not starve the others.
    permits: Semaphore,
}

#[derive(Clone)]
struct FullNode {
    node: Arc<Node>,
    used_percent: u64,
}

/// Cleans one node while its disk is too full.
struct Cleanup {
    context: Arc<Context>,
    node: Arc<Node>,
    last_success: Option<Success>,
}

struct Success {
    used_percent: u64,
    ended_at: Instant,
}

/// Runs the automatic cleanup of images on the nodes. Never returns; safe to drop.
pub async fn run(cleaner: Cleaner) {
    let permits = Semaphore::new(NODES_MAX);
    let context = Arc::new(Context { cleaner, full_nodes: Default::default(), permits });
    let mut workers = Workers::new(Activity::ImageCleanup, BACKOFF);
    let mut ticks = interval(CHECK_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            _ = workers.next_ended() => continue,
        }
        context.full_nodes.send_replace(full_nodes(&context.cleaner));
        let full_nodes = context.full_nodes.borrow();
        workers.retain(|id| full_nodes.contains_key(id));
        for (id, FullNode { node, .. }) in full_nodes.iter() {
            let create =
                |_| Cleanup { context: context.clone(), node: node.clone(), last_success: None };
            workers.wake(id.clone(), create);
        }
    }
}

impl Worker for Cleanup {
    fn subject(&self) -> String {
        names::hostname(&self.node).to_owned()
    }

    async fn pass(&mut self) -> Result<Next, Failure> {
        let full = self.context.full_nodes.borrow().get(&self.node.id).cloned();
        let Some(FullNode { node, used_percent }) = full else { return Ok(Next::Gone) };
        self.last_success.take_if(|last| {
            last.used_percent != used_percent || last.ended_at.elapsed() >= REPEAT_INTERVAL
        });
        if self.last_success.is_none() {
            let _permit = self.context.permits.acquire().await;
            clean(&self.context.cleaner, &node).await?;
            self.last_success = Some(Success { used_percent, ended_at: Instant::now() });
        }
        Ok(Next::OnChange)
    }
}

/// Returns the nodes whose image disks are too full, by ID.
fn full_nodes(cleaner: &Cleaner) -> BTreeMap<String, FullNode> {
    let view = cleaner.store.view();
    let setting = ImageCleanup::of(&view);
    if setting == ImageCleanup::Off {
        return BTreeMap::new();
    }
    let samples = cleaner.reports.samples();
    let due = view.all::<Node>().filter(|node| !is_paired_daemon(node)).filter_map(|node| {
        let report =
            samples.of_node(node).filter(|report| report.access() == ContainerAccess::All)?;
        let disk = report.image_disk.as_ref().filter(|disk| setting.is_due(disk))?;
        Some((node.id.clone(), FullNode { node: node.clone(), used_percent: used_percent(disk) }))
    });
    due.collect()
}

async fn clean(cleaner: &Cleaner, node: &Node) -> Result<(), Failure> {
    let is_due = |disk: &DiskSpace| ImageCleanup::of(&cleaner.store.view()).is_due(disk);
    let name = names::hostname(node);
    let error = match cleaner.clean(node, false, is_due).await {
        Ok(outcome) => {
            for image in &outcome.removed {
                info!(node = name, image = image.references.first(), "removed an old image");
            }
            outcome.errors.into_iter().next()
        }
        Err(status) => Some(status.message().to_owned()),
    };
    error.map_or(Ok(()), |error| Err(Failure::new("cannot remove old images", error)))
}
