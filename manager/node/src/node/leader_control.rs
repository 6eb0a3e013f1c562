//! Access to the leader's control API for a node that is not a manager.

use skep_api::ChannelPool;
use skep_proto::swarmkit::{ListNodesRequest, Node, control_client::ControlClient};
use tonic::{Status, transport::Channel};

/// Connects to the leader, which the manager at `addr` names, and lists the nodes. Only the leader
/// knows which managers are reachable.
pub async fn leader_control(
    pool: &ChannelPool,
    addr: &str,
) -> Result<(ControlClient<Channel>, Vec<Node>), Status> {
    let nodes = list_nodes(&mut control(pool, addr)?).await?;
    let mut managers = nodes.into_iter().filter_map(|node| node.manager_status);
    let leader = managers
        .find(|manager| manager.leader)
        .ok_or_else(|| Status::unavailable(format!("the manager at {addr} knows no leader")))?;
    let mut control = control(pool, &leader.addr)?;
    let nodes = list_nodes(&mut control).await?;
    Ok((control, nodes))
}

fn control(pool: &ChannelPool, addr: &str) -> Result<ControlClient<Channel>, Status> {
    let channel = pool.get(addr).map_err(|error| Status::unavailable(error.to_string()))?;
    Ok(ControlClient::new(channel).max_decoding_message_size(usize::MAX))
}

async fn list_nodes(control: &mut ControlClient<Channel>) -> Result<Vec<Node>, Status> {
    Ok(control.list_nodes(ListNodesRequest::default()).await?.into_inner().nodes)
}
