//! `skep.v1.SwarmImages`.

use std::sync::Arc;

use skep_api::CallerKind;
use skep_ca::Clock;
use skep_control::{
    control::errors::ControlError,
    origin::{Author, Origin},
};
use skep_images::{ImageError, Images, named};
use skep_proto::skep::{
    Blob, ListMissingBlobsRequest, ListSwarmImagesRequest, ListSwarmImagesResponse, MissingBlobs,
    PutSwarmImageRequest, RemoveSwarmImageResponse, SwarmImage, SwarmImageRequest,
    SwarmImageSummary, UploadBlobRequest, swarm_images_server::SwarmImages,
};
use skep_raft_group::RaftGroup;
use skep_records::swarm_images;
use skep_store::{Refusal, Store, Tx};
use tonic::{Request, Response, Status, Streaming};

/// The images of the swarm, for clients.
#[derive(Clone)]
pub struct SwarmImagesService {
    /// The cluster's objects.
    pub store: Store,
    /// The raft group.
    pub group: Arc<dyn RaftGroup>,
    /// The time of day.
    pub clock: Clock,
    /// The files of this manager.
    pub images: Images,
}

impl SwarmImagesService {
    /// Rejects the call unless this manager is the leader. The gateway passes a call to a
    /// follower's own service if the leader does not know the method. Such a leader would give
    /// tasks no tokens.
    fn check_leader<T>(&self, request: &Request<T>) -> Result<(), Status> {
        if self.store.leads() {
            return Ok(());
        }
        let own = self.group.own_raft_id();
        if self.group.members().iter().any(|member| member.leader && member.raft_id != own)
            && Origin::of(request).is_some_and(|origin| origin.caller.kind == CallerKind::Local)
        {
            return Err(Status::failed_precondition(
                "the leader cannot keep images; upgrade it, or choose another with 'skep raft transfer'",
            ));
        }
        Err(ControlError::Refused(Refusal::NotLeader).into())
    }
}

fn allows(author: &Author, tx: &Tx, request: &impl skep_access::Request) -> Result<(), ImageError> {
    author.check(tx, request).map_err(|refusal| ImageError::Refused(refusal.to_string()))
}

#[tonic::async_trait]
impl SwarmImages for SwarmImagesService {
    async fn list_missing_blobs(
        &self,
        request: Request<ListMissingBlobsRequest>,
    ) -> Result<Response<MissingBlobs>, Status> {
        let digests = self.images.missing(request.into_inner()).await?;
        Ok(Response::new(MissingBlobs { digests, error: String::new() }))
    }

    async fn upload_blob(
        &self,
        request: Request<Streaming<UploadBlobRequest>>,
    ) -> Result<Response<Blob>, Status> {
        let (author, now) = (Author::of(&request), self.clock.now().into());
        let sees_all = author.if_restricted(&self.store.view(), now, |_| Ok(()))?.is_none();
        Ok(Response::new(self.images.upload(request.into_inner(), sees_all).await?))
    }

    async fn put_swarm_image(
        &self,
        request: Request<PutSwarmImageRequest>,
    ) -> Result<Response<SwarmImage>, Status> {
        self.check_leader(&request)?;
        let (author, request) = (Author::of(&request), request.into_inner());
        let put = self.images.put(request.clone(), |tx| allows(&author, tx, &request));
        Ok(Response::new(put.await?))
    }

    async fn list_swarm_images(
        &self,
        _: Request<ListSwarmImagesRequest>,
    ) -> Result<Response<ListSwarmImagesResponse>, Status> {
        self.group.read_barrier().await.map_err(ControlError::from)?;
        let view = self.store.view();
        let stored = swarm_images::all(&view).map_err(ImageError::from)?;
        let names = if stored.is_empty() { None } else { named::in_specs(&view).ok() };
        let summary = |image: SwarmImage| SwarmImageSummary {
            service_names: named::services(&view, &image),
            is_named: names.as_ref().is_none_or(|names| named::includes(names, &image)),
            image: Some(SwarmImage { token: String::new(), ..image }),
        };
        let images = stored.into_iter().map(summary).collect();
        let managers = self.group.members().len().try_into().unwrap_or(u32::MAX);
        Ok(Response::new(ListSwarmImagesResponse { images, managers }))
    }

    async fn remove_swarm_image(
        &self,
        request: Request<SwarmImageRequest>,
    ) -> Result<Response<RemoveSwarmImageResponse>, Status> {
        self.check_leader(&request)?;
        let (author, request) = (Author::of(&request), request.into_inner());
        self.images.remove(&request, |tx| allows(&author, tx, &request)).await?;
        Ok(Response::new(RemoveSwarmImageResponse {}))
    }

    async fn reveal_swarm_image(
        &self,
        request: Request<SwarmImageRequest>,
    ) -> Result<Response<SwarmImage>, Status> {
        let SwarmImageRequest { repository, digest } = request.into_inner();
        let image = skep_records::get(&self.store.view(), &[repository, digest]);
        let image = image.map_err(ImageError::from)?;
        image.map(Response::new).ok_or_else(|| Status::not_found("the swarm has no such image"))
    }
}
