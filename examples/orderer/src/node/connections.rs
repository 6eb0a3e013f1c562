//! Cached connections to the other orderers.

use std::{collections::HashMap, sync::OnceLock};

use parking_lot::Mutex;
use skep_raft::{Membership, NodeHandle, RaftId};
use skep_raft_peers::Group;
use tonic::{Status, transport::Channel};

use crate::wire::peer_client::PeerClient;

/// Maximum cached connections: more than a chain has orderers.
const CHANNELS_MAX: usize = 64;
/// Maximum size of a message: a block has at most 1.5 MiB.
pub const MESSAGE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The connections. Unavailable until this orderer is a member.
#[derive(Default)]
pub struct Connections {
    group: OnceLock<Group>,
    channels: Mutex<HashMap<String, Channel>>,
}

impl Connections {
    /// Sets the group after this orderer has become a member. Only the first call has an effect.
    pub fn entered(&self, group: Group) {
        let _ = self.group.set(group);
    }

    /// The group.
    pub fn group(&self) -> Result<&Group, Status> {
        let group = self.group.get();
        group.ok_or_else(|| Status::unavailable("this orderer is not a member of a chain yet"))
    }

    /// The raft node.
    pub fn node(&self) -> Result<&NodeHandle, Status> {
        self.group().map(Group::node)
    }

    /// A connection to the orderer at this address.
    pub fn dial(&self, addr: &str) -> Result<PeerClient<Channel>, Status> {
        let mut channels = self.channels.lock();
        let channel = match channels.get(addr) {
            Some(channel) => channel.clone(),
            None => {
                if channels.len() >= CHANNELS_MAX {
                    channels.clear();
                }
                let channel = self.group()?.dial(addr)?;
                channels.insert(addr.to_owned(), channel.clone());
                channel
            }
        };
        Ok(PeerClient::new(channel)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX))
    }

    /// A connection to the leader, if it is another orderer.
    pub fn leader(&self) -> Result<PeerClient<Channel>, Status> {
        let status = self.node()?.status();
        let leader = status.leader.filter(|leader| *leader != status.own);
        let addr = leader.and_then(|leader| addr_of(&status.members, leader));
        self.dial(&addr.ok_or_else(no_leader)?)
    }

    /// The addresses of the other members, reachable ones first.
    pub fn others(&self) -> Vec<String> {
        let Ok(node) = self.node() else { return Vec::new() };
        let status = node.status();
        let others = status.members.members().filter(|member| member.raft_id != status.own);
        let mut others: Vec<_> =
            others.map(|member| (!status.reachable(member.raft_id), member.addr.clone())).collect();
        others.sort();
        others.into_iter().map(|(_, addr)| addr).collect()
    }
}

fn addr_of(members: &Membership, raft_id: RaftId) -> Option<String> {
    members.get(raft_id).map(|member| member.addr.clone())
}

/// There is no leader at the moment. Nothing was done.
pub fn no_leader() -> Status {
    Status::unavailable("the chain has no leader at the moment; nothing was ordered, try again")
}
