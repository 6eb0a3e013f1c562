//! `skep node prune`.

use skep_proto::{
    skep::{PruneImagesRequest, PruneImagesResponse, images_server::Images},
    swarmkit::Node,
};
use tonic::{Request, Response, Status};

use super::Cleaner;

#[tonic::async_trait]
impl Images for Cleaner {
    async fn prune_images(
        &self,
        request: Request<PruneImagesRequest>,
    ) -> Result<Response<PruneImagesResponse>, Status> {
        let PruneImagesRequest { node_id, dry_run } = request.into_inner();
        let node = self.store.view().get_text::<Node>(&node_id).cloned();
        let node = node.ok_or_else(|| Status::not_found(format!("node {node_id} not found")))?;
        let samples = self.reports.samples();
        if samples.of_node(&node).is_none_or(|report| report.image_disk.is_none()) {
            let old = "skepd there reports no images; upgrade it, and run it on the host";
            return Err(Status::failed_precondition(samples.obstacle(&node).unwrap_or(old)));
        }
        self.clean(&node, dry_run, |_| true).await.map(Response::new)
    }
}
