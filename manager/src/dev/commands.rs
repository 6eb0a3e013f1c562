//! How simulated nodes answer the commands of managers.

use std::future::pending;

use skep_client::containers::FrameSender;
use skep_proto::skep::{
    ContainerFailure, NodeCommand, container_frame::Kind, node_links_client::NodeLinksClient,
};
use tonic::{Code, transport::Channel};

/// Answers a manager's command. Commands for the proxy succeed, as if it had each routes file. All
/// other commands are refused.
pub async fn answer(command: NodeCommand, channel: Channel) {
    let (output, frames) = FrameSender::new(Kind::AnswerTo(command.call_id));
    let _call = NodeLinksClient::new(channel).answer(frames).await;
    let message = "this node is simulated, and has no containers, images or volumes".to_owned();
    let refusal = ContainerFailure { code: Code::FailedPrecondition.into(), message };
    output
        .send(if command.proxy.is_some() { Kind::End(true) } else { Kind::Failure(refusal) })
        .await;
    // The manager ends the call when it has read the answer.
    pending().await
}
