//! Sends commands about volumes over a node's link.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use skep_proto::skep::{ContainerCall, NodeCommand, VolumeCommand, container_frame::Kind};
use skep_volumes::{Data, Nodes};
use tonic::Status;

use super::links::Links;

#[async_trait::async_trait]
impl Nodes for Links {
    async fn call(
        &self,
        daemon_id: &str,
        command: VolumeCommand,
        input: Data,
    ) -> Result<Data, Status> {
        let command = NodeCommand {
            call: Some(ContainerCall::default()),
            volume: Some(command),
            ..Default::default()
        };
        let input =
            input.map_ok(Kind::Data).chain(stream::iter([Ok(Kind::End(true))])).map_ok(Into::into);
        let call =
            Links::call(self, daemon_id, command, input.boxed()).await.map_err(|_| no_answer())?;
        let answer = stream::try_unfold(call, |mut call| async {
            match call.output.message().await.ok().flatten().and_then(|frame| frame.kind) {
                Some(Kind::Data(data)) => Ok(Some((data, call))),
                Some(Kind::End(_)) => Ok(None),
                Some(Kind::Failure(failure)) => {
                    Err(Status::new(failure.code.into(), failure.message))
                }
                _ => Err(no_answer()),
            }
        });
        Ok(answer.boxed())
    }
}

fn no_answer() -> Status {
    Status::unavailable("skepd there does not answer; check the node and its network")
}
