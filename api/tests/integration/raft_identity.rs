//! How a manager treats a caller that has moved, is a clone of a member, or is not known yet.

use std::{sync::Arc, time::Duration};

use skep_api::{GrpcTransport, Health, ManagerProcess, RaftServices};
use skep_ca::Role;
use skep_proto::{
    clones,
    raftpb::{self, MessageType},
    skep::{RaftFrame, raft_stream_client::RaftStreamClient},
    swarmkit::{
        JoinRequest, LeaveRequest, ProcessRaftMessageRequest, RaftMember, raft_client::RaftClient,
        raft_membership_client::RaftMembershipClient,
    },
};
use skep_raft::Membership;
use tokio::{sync::mpsc, time};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, service::Routes, transport::Channel};

use crate::support::{
    cluster::{Cluster, channel},
    manager::Manager,
    raft::{FakeNode, member, message},
    within,
};

fn process(node_id: &str, instance: u64) -> ManagerProcess {
    ManagerProcess { node_id: node_id.to_owned(), instance }
}

/// Starts a manager that answers health checks as this process.
async fn listen(home: &Cluster, process: ManagerProcess) -> Manager {
    let security = home.node(&process.node_id, Role::Manager);
    Manager::start(security, Routes::new(Health::remote().with_process(process).service())).await
}

/// Starts the leader, node-1. Returns it with its raft node, and with a channel from node-2.
async fn leader(home: &Cluster) -> (Manager, FakeNode, Channel) {
    let (services, node) = (RaftServices::new(), FakeNode::new(1));
    let routes = Routes::new(services.raft())
        .add_service(services.raft_stream())
        .add_service(services.raft_membership());
    let manager = Manager::start(home.node("node-1", Role::Manager), routes).await;
    services.serve_with(Arc::new(node.clone()), GrpcTransport::new(manager.pool.clone()));
    let client = channel(&home.node("node-2", Role::Manager), &manager.addr);
    (manager, node, client)
}

#[tokio::test]
async fn a_member_can_move_vote_and_leave_unless_its_original_still_answers() {
    let (home, caller) = (Cluster::new("cluster-1"), process("node-2", 1));
    let new = listen(&home, caller.clone()).await;
    for (case, at_old_address, is_clone) in [
        ("the machine has both addresses", caller.clone(), false),
        ("another manager has got the old address", process("node-3", 1), false),
        ("the original still runs", process("node-2", 2), true),
    ] {
        let old = listen(&home, at_old_address).await;
        let (leader, node, client) = leader(&home).await;
        node.set_members(Membership::new([member(1, &leader.addr), member(2, &old.addr)], []));
        let mut membership = RaftMembershipClient::new(client.clone());

        let context = Some(member(2, &new.addr).encode().into());
        let vote = raftpb::Message { context, ..message(MessageType::MsgVote, 2, 1, 0) };
        let vote = ProcessRaftMessageRequest { message: Some(vote) };
        RaftClient::new(client).process_raft_message(vote).await.expect("OK, even if dropped");
        let joined = membership.join(JoinRequest { addr: new.addr.clone() }).await;
        let own = RaftMember { raft_id: 2, ..Default::default() };
        let mut request = Request::new(LeaveRequest { node: Some(own) });
        caller.write(request.metadata_mut());
        let left = membership.leave(request).await;

        assert_eq!(node.taken().is_empty(), is_clone, "the vote request, if {case}");
        for refusal in [joined.err(), left.err()] {
            let original = refusal.as_ref().map(clones::original_in);
            assert_eq!(original, is_clone.then_some(Some(&*old.addr)), "{case}: {refusal:?}");
        }
    }
}

#[tokio::test]
async fn a_joiner_cannot_advertise_the_address_of_another_manager() {
    let home = Cluster::new("cluster-1");
    let other = listen(&home, process("node-3", 1)).await;
    let (_leader, _, client) = leader(&home).await;

    let request = JoinRequest { addr: other.addr.clone() };
    let refusal = RaftMembershipClient::new(client).join(request).await.expect_err("refused");

    assert!(refusal.message().contains("is that of the manager node-3"), "{refusal}");
}

/// Only a manager that sends no version must reconnect, to be checked again.
#[tokio::test]
async fn a_current_manager_keeps_its_stream_although_it_is_not_known_as_a_member_yet() {
    let (_leader, _, client) = leader(&Cluster::new("cluster-1")).await;
    let (frames, sent) = mpsc::channel(1);
    let opened = RaftStreamClient::new(client).exchange(ReceiverStream::new(sent)).await;
    let mut acks = opened.expect("accepted").into_inner();
    let mut exchange = async |ack| {
        frames.send(RaftFrame { messages: Vec::new(), ack }).await.ok()?;
        let answer = within("an ack", acks.message()).await.ok()??;
        Some(answer.ack)
    };
    assert_eq!(exchange(1).await, Some(1));

    time::pause();
    time::advance(Duration::from_secs(11)).await;
    time::resume();

    assert_eq!([exchange(2).await, exchange(3).await], [Some(2), Some(3)]);
}
