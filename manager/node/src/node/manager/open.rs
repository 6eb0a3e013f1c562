//! The raft node of a manager: its log on disk, and its start.

use std::{collections::BTreeMap, path::Path, sync::Arc};

use rand::Rng as _;
use skep_api::{ChannelPool, GrpcTransport, RaftDial, RaftServices, raft_transport::Refusal};
use skep_raft::{
    Config as RaftConfig, Keyring, NodeHandle, RaftId, StartError,
    storage::{FileLog, FileLogConfig, RealDisk},
};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;
use tracing::warn;

use super::{join::GroupEntry, wire::Frontend};
use crate::node::{
    NodeError,
    address::is_specific,
    join_group,
    machine::{Leadership, Machine, RaftProposer},
    raft_compatibility::Admission,
    stock_payloads::StorePayloads,
};

/// Opens the log. With `joins`, also checks for free disk space: a member that cannot store a log
/// would cost the group a vote.
pub async fn open_log(
    raft_dir: &Path,
    keyring: &Keyring,
    joins: bool,
) -> Result<FileLog, NodeError> {
    let disk = RealDisk::open(raft_dir).map_err(|error| NodeError::Files {
        path: raft_dir.display().to_string(),
        reason: format!("the raft folder cannot be opened: {error}"),
    })?;
    let log = FileLog::new(Arc::new(disk), keyring, FileLogConfig::default());
    if !joins {
        return Ok(log);
    }
    let checking = skep_host::spawn_blocking(move || log.check_free_space().map(|()| log));
    let checked = checking.await.map_err(|error| NodeError::Ended(error.to_string()))?;
    Ok(checked.map_err(StartError::from)?)
}

/// A raft node that has started.
pub struct RunningRaft {
    pub raft: NodeHandle,
    /// The services that other managers call.
    pub services: RaftServices,
    pub leadership: watch::Receiver<Leadership>,
    /// The members that refuse this one, and why.
    pub refusals: watch::Receiver<BTreeMap<RaftId, Refusal>>,
}

/// Starts the raft node over the log and the store.
pub async fn start_raft(
    entry: GroupEntry,
    log: FileLog,
    frontend: &Frontend,
) -> Result<RunningRaft, NodeError> {
    let Frontend { security, store, pool, advertise, raft_runtime, process, .. } = frontend;
    // Separate connections: heartbeats must not wait behind forwarded calls of workers.
    let raft_pool = ChannelPool::new(Arc::new(RaftDial(security.clone())));
    let proposer = Arc::new(RaftProposer::default());
    let (machine, leadership) = Machine::new(store.clone(), proposer.clone());
    let mut config = RaftConfig::new(entry.timing, rand::rng().next_u64());
    config.addr = is_specific(advertise).then(|| advertise.to_owned());
    if let Some(seed) = &entry.seed {
        config.snapshot_entries = seed.snapshot_interval;
    }

    let joined_as = entry.joined_as();
    let starting = raft_runtime.spawn(async move {
        let transport = GrpcTransport::with_payloads(raft_pool, Arc::new(StorePayloads));
        let raft = skep_raft::start(config, entry.start, log, machine, Arc::new(transport.clone()))
            .await?;
        proposer.connect(raft.clone());
        transport.report_to(Arc::new(raft.clone()));
        Ok::<_, StartError>((raft, transport))
    });
    let started = AbortOnDropHandle::new(starting)
        .await
        .map_err(|error| NodeError::Ended(error.to_string()))?;

    if let (Err(_), Some(raft_id)) = (&started, joined_as) {
        // The group has admitted a member that failed to start, so remove it again.
        if let Err(reason) = join_group::leave(pool, &entry.initial_members, raft_id, process).await
        {
            warn!(%reason, "the raft group still counts this manager, which has no log");
        }
    }

    let (raft, transport) = started?;
    let refusals = transport.refusals();
    let services = RaftServices::new();
    let admission = Admission::new(raft.clone(), store.clone(), pool.clone());
    services.serve_with(Arc::new(admission), transport);
    Ok(RunningRaft { raft, services, leadership, refusals })
}
