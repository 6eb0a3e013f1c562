//! Protects a member of the raft group from a clone of its machine, which has the same certificate
//! and raft ID. While the member answers at its address, no other process can change that address
//! or remove the member.

use skep_proto::clones;
use skep_raft::Member;
use tonic::Status;

use crate::{ChannelPool, ManagerProcess};

/// Checks that a node may have this address in the group. `member` is its present entry, if any.
pub(super) async fn check_address(
    pool: &ChannelPool,
    node_id: &str,
    member: Option<&Member>,
    addr: &str,
) -> Result<(), Status> {
    let claimant = ManagerProcess::at(pool, addr).await;
    if let Some(other) = claimant.as_ref().filter(|process| process.node_id != node_id) {
        return Err(Status::failed_precondition(format!(
            "the advertised address {addr} is that of the manager {}; advertise an address of this \
             machine",
            other.node_id
        )));
    }

    match member {
        Some(member) if member.addr != addr => check_process(pool, member, claimant).await,
        _ => Ok(()),
    }
}

/// Refuses `claimant` if another process of the member's node answers at the member's address.
pub(super) async fn check_process(
    pool: &ChannelPool,
    member: &Member,
    claimant: Option<ManagerProcess>,
) -> Result<(), Status> {
    let Some(incumbent) = ManagerProcess::at(pool, &member.addr).await else { return Ok(()) };
    // Another node may have got the address, and a machine can have the old and the new one.
    if incumbent.node_id != member.node_id || claimant == Some(incumbent) {
        return Ok(());
    }
    Err(clones::refusal(&member.addr))
}
