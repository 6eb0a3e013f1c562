//! Sends commands about images over a node's link.

use std::time::Duration;

use futures::{StreamExt as _, stream};
use prost::Message as _;
use skep_proto::skep::{
    ContainerCall, ImageCommand, NodeCommand, NodeImages, container_frame::Kind,
};
use tokio::time::timeout;
use tonic::Status;

use super::links::{Links, OpenCall};
use skep_rpc_data::images::Nodes;

/// Removing a large image from a slow disk takes minutes.
const CALL_TIMEOUT: Duration = Duration::from_secs(600);
/// The maximum size of a node's answer. It is enough for a list of 50,000 images.
const ANSWER_BYTES_MAX: usize = 16 << 20;

#[async_trait::async_trait]
impl Nodes for Links {
    async fn images(&self, node_id: &str, command: ImageCommand) -> Result<NodeImages, Status> {
        let command = NodeCommand {
            call: Some(ContainerCall::default()),
            images: Some(command),
            ..Default::default()
        };
        let call = self.call(node_id, command, stream::empty().boxed()).await;
        timeout(CALL_TIMEOUT, read(call.map_err(|_| no_answer())?))
            .await
            .map_err(|_| no_answer())?
    }
}

async fn read(mut call: OpenCall) -> Result<NodeImages, Status> {
    let mut answer = Vec::new();
    while answer.len() <= ANSWER_BYTES_MAX {
        match call.output.message().await.ok().flatten().and_then(|frame| frame.kind) {
            Some(Kind::Data(data)) => answer.extend_from_slice(&data),
            Some(Kind::End(_)) => {
                return NodeImages::decode(&*answer)
                    .map_err(|error| Status::internal(error.to_string()));
            }
            Some(Kind::Failure(failure)) => {
                return Err(Status::new(failure.code.into(), failure.message));
            }
            _ => return Err(no_answer()),
        }
    }
    Err(Status::resource_exhausted("the node has too many images to list"))
}

fn no_answer() -> Status {
    Status::failed_precondition("skepd there does not answer; check the node and its network")
}
