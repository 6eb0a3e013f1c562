//! `skep.v1.Restore`: receives a backup, to restore it or to rehearse that.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use skep_backup_file::CONTENT_BYTES_MAX;
use skep_proto::skep::{
    BackupFacts, RehearseRestoreResponse, RestoreBackupRequest, RestoreBackupResponse,
    RestoreOptions, restore_server::Restore,
};
use tonic::{Request, Response, Status, Streaming};

use crate::{
    daemon::{self, Daemon, DaemonError, RestoreRequest, State},
    node::{RestorePlan, rehearse},
};

/// The most memory that is allocated up front. The announced length is not trusted beyond that.
const RESERVED_BYTES_MAX: u64 = 256 << 20;

/// The service of one daemon.
pub struct RestoreService {
    daemon: Daemon,
    rehearsal: Arc<tokio::sync::Mutex<()>>,
}

impl RestoreService {
    /// Creates the service of a daemon.
    pub fn new(daemon: Daemon) -> RestoreService {
        RestoreService { daemon, rehearsal: Arc::default() }
    }
}

#[tonic::async_trait]
impl Restore for RestoreService {
    async fn restore_backup(
        &self,
        request: Request<Streaming<RestoreBackupRequest>>,
    ) -> Result<Response<RestoreBackupResponse>, Status> {
        // Refuse before the backup is uploaded. The daemon checks again later.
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
        let (RestoreOptions { force, advertise_addr, availability, .. }, facts, content) =
            receive(request).await?;
        let advertise = daemon::advertise(&advertise_addr)?;
        let availability = daemon::availability(&availability)?;
        let plan = RestorePlan { facts, content, force };
        let request = RestoreRequest { advertise, availability, plan };
        let identity = self.daemon.restore(request).await?.identity();
        Ok(Response::new(RestoreBackupResponse {
            node_id: identity.node_id.to_string(),
            cluster_id: identity.cluster_id.to_string(),
        }))
    }

    async fn rehearse_restore(
        &self,
        request: Request<Streaming<RestoreBackupRequest>>,
    ) -> Result<Response<RehearseRestoreResponse>, Status> {
        let busy =
            |_| Status::unavailable("another rehearsal is running; try again when it has ended");
        let turn = self.rehearsal.clone().try_lock_owned().map_err(busy)?;
        let (_, facts, content) = receive(request).await?;
        let daemon = self.daemon.clone();
        // Run in a separate task, so that the rehearsal's folder is deleted even if the caller
        // disconnects.
        let rehearsing = tokio::spawn(async move {
            let _turn = turn;
            rehearse(facts, content, daemon.config()).await
        });
        rehearsing
            .await
            .map_err(|error| Status::internal(error.to_string()))?
            .map_err(DaemonError::from)?;
        Ok(Response::new(RehearseRestoreResponse {}))
    }
}

/// Reads the options and the content.
async fn receive(
    request: Request<Streaming<RestoreBackupRequest>>,
) -> Result<(RestoreOptions, BackupFacts, Bytes), Status> {
    let mut parts = request.into_inner();
    let mut options = parts.message().await?.and_then(|first| first.options).unwrap_or_default();
    let Some(facts) = options.facts.take() else {
        return Err(Status::invalid_argument("the first message has no facts of a backup"));
    };
    let wrong_length =
        || Status::invalid_argument("the content has another length than its facts say");
    if facts.content_bytes > CONTENT_BYTES_MAX {
        return Err(wrong_length());
    }
    let mut content = BytesMut::with_capacity(facts.content_bytes.min(RESERVED_BYTES_MAX) as usize);
    while let Some(part) = parts.message().await? {
        if (content.len() + part.content.len()) as u64 > facts.content_bytes {
            return Err(wrong_length());
        }
        content.extend_from_slice(&part.content);
    }
    if content.len() as u64 != facts.content_bytes {
        return Err(wrong_length());
    }
    Ok((options, facts, content.freeze()))
}
