//! `skep.v1.Restore`: receives a backup for a daemon that is in no swarm.

use bytes::BytesMut;
use skep_backup::CONTENT_BYTES_MAX;
use skep_proto::skep::{
    RestoreBackupRequest, RestoreBackupResponse, RestoreOptions, restore_server::Restore,
};
use tonic::{Request, Response, Status, Streaming};

use crate::{
    daemon::{self, Daemon, DaemonError, RestoreRequest, State},
    node::RestorePlan,
};

/// Memory that is reserved before the content has shown to be that long.
const RESERVED_BYTES_MAX: u64 = 256 << 20;

/// The service of one daemon.
pub struct RestoreService {
    daemon: Daemon,
}

impl RestoreService {
    /// For one daemon.
    pub fn new(daemon: Daemon) -> RestoreService {
        RestoreService { daemon }
    }
}

#[tonic::async_trait]
impl Restore for RestoreService {
    async fn restore_backup(
        &self,
        request: Request<Streaming<RestoreBackupRequest>>,
    ) -> Result<Response<RestoreBackupResponse>, Status> {
        // Before anything is sent; the daemon checks again.
        if matches!(self.daemon.state(), State::Active(_)) {
            return Err(match self.daemon.engine() {
                None => DaemonError::AlreadyInSwarm.into(),
                // Leaving would reset the engine, whose node is in the backup.
                Some(_) => Status::failed_precondition(format!(
                    "this node is already part of a swarm. To restore over it and keep its containers, stop skepd, move {} \
                     away and start skepd again",
                    self.daemon.config().state_dir.display()
                )),
            });
        }
        let mut parts = request.into_inner();
        let first = parts.message().await?.and_then(|first| first.options);
        let Some(RestoreOptions { facts: Some(facts), force, advertise_addr, availability }) =
            first
        else {
            return Err(Status::invalid_argument("the first message has no facts of a backup"));
        };
        let advertise = daemon::advertise(&advertise_addr)?;
        let availability = daemon::availability(&availability)?;
        let wrong_length =
            || Status::invalid_argument("the content has another length than its facts say");
        if facts.content_bytes > CONTENT_BYTES_MAX {
            return Err(wrong_length());
        }
        let mut content =
            BytesMut::with_capacity(facts.content_bytes.min(RESERVED_BYTES_MAX) as usize);
        while let Some(part) = parts.message().await? {
            if (content.len() + part.content.len()) as u64 > facts.content_bytes {
                return Err(wrong_length());
            }
            content.extend_from_slice(&part.content);
        }
        if content.len() as u64 != facts.content_bytes {
            return Err(wrong_length());
        }
        let plan = RestorePlan { facts, content: content.freeze(), force };
        let request = RestoreRequest { advertise, availability, plan };
        let identity = self.daemon.restore(request).await?.identity();
        Ok(Response::new(RestoreBackupResponse {
            node_id: identity.node_id.to_string(),
            cluster_id: identity.cluster_id.to_string(),
        }))
    }
}
