//! The gRPC service for other orderers.

use std::sync::Arc;

use futures::StreamExt as _;
use tonic::{Request, Response, Status, Streaming};

use super::{
    clients::{self, Services},
    read::Items,
    submit::{Acks, to_orderer},
};
use crate::{
    core::consenters::{Change, Consenter},
    wire::{
        self, Block, ChangeRequest, ChangeResponse, Envelope, Header, IdentifyRequest, Identity,
        RangeRequest, change_request, peer_server::Peer,
    },
};

/// The gRPC service for other orderers.
pub struct Members {
    /// Shared by all services.
    pub services: Arc<Services>,
}

#[tonic::async_trait]
impl Peer for Members {
    type OrderStream = Acks;
    type HeadersStream = Items<Header>;
    type BlocksStream = Items<Block>;

    async fn identify(&self, _: Request<IdentifyRequest>) -> Result<Response<Identity>, Status> {
        let member = self.services.submissions.connections.node().is_ok();
        Ok(Response::new(Identity { id: self.services.id.clone(), member }))
    }

    async fn order(&self, request: Request<Streaming<Envelope>>) -> Result<Response<Acks>, Status> {
        let acks = self.services.submissions.order_here(request.into_inner().into());
        Ok(Response::new(Box::pin(acks.map(|ack| ack.map_err(to_orderer)))))
    }

    async fn change(
        &self,
        request: Request<ChangeRequest>,
    ) -> Result<Response<ChangeResponse>, Status> {
        let change = match request.into_inner().change {
            Some(change_request::Change::Add(wire::Consenter { id, addr })) => {
                Change::Add(Consenter { id, addr })
            }
            Some(change_request::Change::Remove(id)) => Change::Remove(id),
            None => return Err(Status::invalid_argument("no change is given")),
        };
        let block = clients::order_change(&self.services, &change).await?;
        Ok(Response::new(ChangeResponse { block }))
    }

    async fn headers(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<Items<Header>>, Status> {
        let (from, through) = self.range(request.into_inner())?;
        Ok(Response::new(self.services.headers(from, through)))
    }

    async fn blocks(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<Items<Block>>, Status> {
        let (from, through) = self.range(request.into_inner())?;
        Ok(Response::new(self.services.blocks(from, Some(through))))
    }
}

impl Members {
    /// Checks that the range exists. An orderer that is behind asks another one rather than wait.
    fn range(&self, range: RangeRequest) -> Result<(u64, u64), Status> {
        let RangeRequest { from, through } = range;
        let height = self.services.reader.height();
        if from > through || through >= height {
            let text = format!("no blocks {from} to {through}; this orderer has {height}");
            return Err(Status::out_of_range(text));
        }
        Ok((from, through))
    }
}
