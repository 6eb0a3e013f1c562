//! Checks the version of a manager that asks to join, or opens a raft stream to this one.

use std::time::Duration;

use skep_proto::version;
use tonic::{Status, metadata::MetadataMap};

use super::GrpcTransport;
use crate::versions;

/// The lifetime of a stream from a manager whose version is unknown. The manager then opens a new
/// stream, and is checked again.
const RECHECK_DELAY: Duration = Duration::from_secs(10);

impl GrpcTransport {
    /// Refuses the manager at `addr`, which asks to join, if it is too old.
    pub(crate) async fn check_joiner(&self, addr: &str) -> Result<(), Status> {
        versions::check_manager(&self.inner.pool, addr).await
    }

    /// Refuses a manager that is too old. Returns the time after which its stream must end.
    ///
    /// A manager whose version cannot be queried is accepted for a while, because only its messages
    /// can show that it has joined or moved. It gets no answers before its version is known.
    pub(crate) async fn check_sender(
        &self,
        node_id: &str,
        metadata: &MetadataMap,
    ) -> Result<Option<Duration>, Status> {
        // The gateway has already checked the version in the header.
        if metadata.contains_key(version::HEADER) {
            return Ok(None);
        }

        let raft_id = self.inner.members.load().by_node(node_id).map(|member| member.raft_id);
        let Some(peer) = raft_id.and_then(|raft_id| self.peer(raft_id)) else {
            return Ok(Some(RECHECK_DELAY));
        };
        let addr = peer.addr();
        let Ok(channel) = self.inner.pool.apart(&addr) else { return Ok(Some(RECHECK_DELAY)) };
        match versions::check_peer(channel, &addr, metadata).await {
            Ok(()) => Ok(None),
            Err(status) if versions::too_old(&status).is_some() => {
                self.inner.refusals.note(peer.id, &addr, &status);
                Err(status)
            }
            Err(_) => Ok(Some(RECHECK_DELAY)),
        }
    }
}
