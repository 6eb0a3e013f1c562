//! The Docker Engine on a manager's machine. It needs the gossip port, which the manager has until
//! then.

use std::net::IpAddr;

use skep_objects::node::has_no_engine;
use skep_proto::swarmkit::{Node, NodeDescription};
use skep_raft_group::MemberState;

/// Whether an engine that registers from this address is new on the machine of a manager.
pub fn is_new_local_engine(
    known: &Node,
    description: Option<&NodeDescription>,
    addr: &str,
    members: &[MemberState],
) -> bool {
    let before = known.status.as_ref().map_or("", |status| &status.addr);
    let addr = addr.parse::<IpAddr>().ok().map(|addr| addr.to_canonical());
    let is_managers = || members.iter().any(|member| addr.is_some() && member.ip() == addr);
    before.parse().ok() != addr && !has_no_engine(description) && is_managers()
}
