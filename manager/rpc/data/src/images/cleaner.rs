//! Removes the unwanted images of one node.

use std::{sync::Arc, time::Duration};

use skep_objects::task::containers::reporter;
use skep_proto::{
    skep::{DiskSpace, ImageCommand, NodeImage, NodeImages, PruneImagesResponse},
    swarmkit::Node,
};
use skep_raft_group::RaftGroup;
use skep_resource_usage::Reports;
use skep_store::Store;
use tokio::{sync::Mutex, time::Instant};
use tonic::{Code, Status};

use super::wanted::Wanted;

/// How long the list of wanted images is cached. Reading it decodes the history of every stack.
const WANTED_AGE_MAX: Duration = Duration::from_secs(1);

/// The nodes that this manager can call.
#[async_trait::async_trait]
pub trait Nodes: Send + Sync {
    /// Has the daemon with this ID list its images, or remove one. `ABORTED` means that only this
    /// image cannot be removed.
    async fn images(&self, node_id: &str, command: ImageCommand) -> Result<NodeImages, Status>;
}

/// Serves `skep.v1.Images`.
pub struct Cleaner {
    pub(super) store: Store,
    pub(super) reports: Reports,
    group: Arc<dyn RaftGroup>,
    nodes: Box<dyn Nodes>,
    cached: Mutex<Option<Cached>>,
}

struct Cached {
    wanted: Wanted,
    read_at: Instant,
}

impl Cleaner {
    /// Creates a cleaner for the nodes that send these reports.
    pub fn new(
        store: Store,
        group: Arc<dyn RaftGroup>,
        reports: Reports,
        nodes: impl Nodes + 'static,
    ) -> Cleaner {
        Cleaner { store, reports, group, nodes: Box::new(nodes), cached: Mutex::default() }
    }

    /// Removes images, the oldest first, while `needs_room` holds for the node's disk.
    pub(super) async fn clean(
        &self,
        node: &Node,
        is_dry_run: bool,
        needs_room: impl Fn(&DiskSpace) -> bool,
    ) -> Result<PruneImagesResponse, Status> {
        let listed = self.nodes.images(reporter(node), ImageCommand::default()).await?;
        // The node may have pulled an image just now, for a task that has no container yet.
        let listed_at = Instant::now();
        let mut disk = listed.disk.unwrap_or_default();
        let (mut outcome, free_before) = (PruneImagesResponse::default(), disk.free_bytes);
        for image in listed.images {
            if !needs_room(&disk) {
                break;
            }
            if !self.is_unwanted(&image, listed_at).await? {
                continue;
            }
            if is_dry_run {
                outcome.removed.push(image);
                continue;
            }
            let command = ImageCommand { remove_id: image.id.clone() };
            match self.nodes.images(reporter(node), command).await {
                Ok(answer) => {
                    disk = answer.disk.unwrap_or_default();
                    outcome.removed.push(image);
                }
                Err(status) => {
                    outcome.errors.push(status.message().to_owned());
                    if status.code() != Code::Aborted {
                        break;
                    }
                }
            }
        }
        outcome.freed_bytes = disk.free_bytes.saturating_sub(free_before);
        Ok(outcome)
    }

    async fn is_unwanted(&self, image: &NodeImage, listed_at: Instant) -> Result<bool, Status> {
        let mut cached = self.cached.lock().await;
        cached.take_if(|cached| {
            cached.read_at < listed_at || cached.read_at.elapsed() > WANTED_AGE_MAX
        });
        if cached.is_none() {
            *cached = Some(Cached { read_at: Instant::now(), wanted: self.read_wanted().await? });
        }
        Ok(cached.as_ref().is_some_and(|cached| cached.wanted.allows_removal(image)))
    }

    async fn read_wanted(&self) -> Result<Wanted, Status> {
        let unknown = |why: String| {
            Status::failed_precondition(format!("cannot tell which images are needed: {why}"))
        };
        self.group.read_barrier().await.map_err(|error| unknown(error.to_string()))?;
        let view = self.store.view();
        let wanted = skep_host::spawn_blocking(move || Wanted::of(&view)).await;
        wanted
            .map_err(|error| unknown(error.to_string()))?
            .map_err(|error| unknown(error.to_string()))
    }
}
