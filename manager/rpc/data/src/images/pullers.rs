//! The leader's loop that labels the nodes whose `skepd` serves the swarm's images. The scheduler
//! reads only the store, and a label outlasts a restart of that `skepd`.

use std::time::Duration;

use skep_proto::{
    pairing::{self, DAEMON_LABEL, IMAGES_LABEL},
    skep::SwarmImage,
    swarmkit::Node,
};
use skep_resource_usage::{Reports, Samples};
use skep_store::{Selector, Store};
use tokio::time::sleep;

/// The time between two looks at the reports.
const INTERVAL: Duration = Duration::from_secs(2);

/// Keeps `IMAGES_LABEL` on the nodes that serve the swarm's images. Does nothing in a swarm without
/// images. Never returns; safe to drop.
pub async fn label_pullers(store: Store, reports: Reports) {
    loop {
        let images = skep_records::select::<SwarmImage>(&[] as &[&str]);
        let (view, mut changes) = store.watch(Selector::any([images]));
        let has_images = skep_records::list::<SwarmImage>(&view, &[]).next().is_some();
        let samples = has_images.then(|| reports.samples());
        let stale = samples.iter().flat_map(|samples| {
            view.all::<Node>().filter_map(|node| Some((node.id.clone(), change(node, samples)?)))
        });
        let stale = Vec::from_iter(stale);
        drop(view);
        let written = store.batch(stale, |tx, (id, serves)| {
            let Some(mut node) = tx.get_text::<Node>(&id).map(|node| Node::clone(node)) else {
                return Ok(());
            };
            let labels = pairing::labels_mut(&mut node);
            if serves {
                labels.insert(IMAGES_LABEL.to_owned(), "true".to_owned());
            } else {
                labels.remove(IMAGES_LABEL);
            }
            tx.update(node).map(drop)
        });
        // The next look repeats a write that has failed.
        written.await;
        tokio::select! {
            _ = changes.next() => {}
            () = sleep(INTERVAL), if has_images => {}
        }
    }
}

/// Returns whether the node serves the images, or `None` if that is unknown or its label already
/// agrees.
fn change(node: &Node, samples: &Samples) -> Option<bool> {
    pairing::label(node, DAEMON_LABEL)?;
    let serves = samples.of_node(node)?.serves_images;
    (serves != pairing::label(node, IMAGES_LABEL).is_some()).then_some(serves)
}
