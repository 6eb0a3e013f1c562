//! `skep.v1.Maintenance` and `skep.v1.Shutdowns`.

use skep_api::Caller;
use skep_control::{control::errors::ControlError, origin::Author};
use skep_proto::skep::{
    CancelRebootsRequest, EmptyMachineRequest, EmptyMachineResponse, GetRebootsRequest,
    ListImageUpdatesRequest, ListImageUpdatesResponse, RebootRound, StartRebootsRequest,
    UpdateImagesRequest, UpdateImagesResponse, maintenance_server, shutdowns_server::Shutdowns,
};
use skep_records::{image_updates, reboots};
use skep_store::{Refusal, View};
use tonic::{Request, Response, Status};

use crate::Maintenance;

type Reply<T> = Result<Response<T>, Status>;

impl Maintenance {
    /// Returns the leader's state, including every acknowledged write. Fails on a follower, to
    /// which the gateway passes a call if the leader does not implement the method.
    async fn current(&self) -> Result<View, Status> {
        self.group.read_barrier().await.map_err(ControlError::from)?;
        if self.store.leads() {
            Ok(self.store.view())
        } else if skep_objects::node::stock_manager(&self.store.view()).is_some() {
            Err(Status::unimplemented("the leader is a stock manager"))
        } else {
            Err(ControlError::Refused(Refusal::NotLeader).into())
        }
    }
}

#[tonic::async_trait]
impl maintenance_server::Maintenance for Maintenance {
    async fn update_images(
        &self,
        request: Request<UpdateImagesRequest>,
    ) -> Reply<UpdateImagesResponse> {
        self.current().await?;
        self.update_on_request(&Author::of(&request), request.get_ref()).await.map(Response::new)
    }

    async fn list_image_updates(
        &self,
        _: Request<ListImageUpdatesRequest>,
    ) -> Reply<ListImageUpdatesResponse> {
        let updates = image_updates::updates(&*self.current().await?);
        Ok(Response::new(ListImageUpdatesResponse { updates }))
    }

    async fn start_reboots(&self, request: Request<StartRebootsRequest>) -> Reply<RebootRound> {
        self.current().await?;
        self.start_round(request.get_ref()).await.map(Response::new)
    }

    async fn get_reboots(&self, _: Request<GetRebootsRequest>) -> Reply<RebootRound> {
        Ok(Response::new(reboots::round(&*self.current().await?).map_err(ControlError::from)?))
    }

    async fn cancel_reboots(&self, _: Request<CancelRebootsRequest>) -> Reply<RebootRound> {
        self.current().await?;
        self.cancel_round().await.map(Response::new)
    }
}

#[tonic::async_trait]
impl Shutdowns for Maintenance {
    async fn empty_machine(
        &self,
        request: Request<EmptyMachineRequest>,
    ) -> Reply<EmptyMachineResponse> {
        let caller = request.extensions().get::<Caller>();
        let caller = caller.ok_or_else(|| Status::internal("the call has no caller"))?;
        self.current().await?;
        let is_done = self.empty(&caller.node_id, request.get_ref()).await?;
        Ok(Response::new(EmptyMachineResponse { is_done }))
    }
}
