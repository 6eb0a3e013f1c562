//! What a daemon reports about itself.

use std::{
    path::PathBuf,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use skep_api::ChannelPool;
use skep_backups::state::ScheduleStatus;
use skep_ca::{Clock, KeyFile, SecurityConfig};
use skep_diagnosis::machine;
use skep_logging::{failures, recent};
use skep_membership::gossip::GossipPortOwner;
use skep_objects::time::unix_seconds;
use skep_proto::skep::{
    BackupSchedule, DiagnosisMachine, DiagnosisReport, DiagnosisReportRequest,
    GetRaftStatusResponse, ManagerPeer,
};
use skep_rpc_workloads::networks::shortages;
use skep_store::Store;
use tokio::{
    sync::{Semaphore, watch},
    time::timeout,
};

use super::{connections, task_names};
use crate::{
    address::AddressStatus, engine::EngineHandle, leader::LeaderServices, metrics,
    node::RaftAdminService,
};

/// The timeout for each check of the machine. A disk that is slower than this counts as hung.
const MACHINE_TIMEOUT: Duration = Duration::from_secs(2);

/// The source of a daemon's reports. It works also outside of a swarm.
#[derive(Clone)]
pub struct Reporter {
    /// The state folder, whose disk is checked.
    pub state_dir: PathBuf,
    /// The time of day.
    pub clock: Clock,
    /// The node's identity, and its key on disk.
    pub node: Option<(SecurityConfig, KeyFile)>,
    /// The managers that a worker knows.
    pub known_managers: Vec<ManagerPeer>,
    /// The manager, if one runs.
    pub manager: Option<ManagerParts>,
    /// The state of the local Docker Engine.
    pub engine: EngineHandle,
    /// The state of scheduled backups.
    pub backups: ScheduleStatus,
    /// The state of the advertised address.
    pub address: AddressStatus,
}

/// The parts of a manager that its report reads.
#[derive(Clone)]
pub struct ManagerParts {
    /// The raft group as this manager sees it.
    pub raft: RaftAdminService,
    /// The cluster's objects.
    pub store: Store,
    /// Connections to the other managers.
    pub pool: ChannelPool,
    /// Services that work only while this manager leads.
    pub services: LeaderServices,
    /// Which process has the gossip port of this machine.
    pub gossip_port: Arc<watch::Sender<GossipPortOwner>>,
}

impl Reporter {
    /// The daemon's node id; empty outside of a swarm.
    pub fn node_id(&self) -> String {
        self.node
            .as_ref()
            .map_or(String::new(), |(security, _)| security.identity().node_id.to_string())
    }

    /// Builds this daemon's report: checks the machine and the ports of the other managers. Takes
    /// two seconds at most.
    pub async fn report(&self, request: &DiagnosisReportRequest) -> DiagnosisReport {
        let raft = self.manager.as_ref().map(|manager| manager.raft.status());
        let others = self.others(raft.as_ref());
        let (is_engine_manager, machine, connections, socket_mounts, unnamed_tasks) = tokio::join!(
            self.is_engine_manager(),
            self.machine(),
            connections::check(&others),
            self.engine.socket_mounts.report(),
            self.unnamed_tasks(request)
        );

        let backups = self.backups.get();
        let address = self.address.get();
        let mut report = DiagnosisReport {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            node_id: self.node_id(),
            machine: Some(machine),
            connections,
            socket_mounts,
            unnamed_tasks,
            lost_address: address.lost,
            has_new_address: address.awaits_nodes,
            is_engine_manager: is_engine_manager == Some(true),
            is_engine_role_unknown: is_engine_manager.is_none(),
            engine_problem: self
                .engine
                .get()
                .and_then(|engine| engine.problem())
                .unwrap_or_default(),
            log: recent::newest(request.log_bytes_max as usize),
            failures: failures::current(),
            backups: Some(BackupSchedule {
                every_seconds: backups.every.as_secs(),
                newest_at: backups.newest.map_or(0, unix_seconds),
                newest_bytes: backups.newest_bytes,
            }),
            ..Default::default()
        };

        if let Some((security, key_file)) = &self.node {
            let (not_before, not_after) = key_file.credentials().validity();
            report.certificate_not_before = unix_seconds(not_before);
            report.certificate_not_after = unix_seconds(not_after);
            report.root_digest = security.root().digest().to_string();
            report.key_encrypted = key_file.kek().key.is_some();
        }
        if let (Some(manager), Some(raft)) = (&self.manager, raft) {
            let view = manager.store.view();
            report.set_gossip_port(manager.gossip_port.borrow().port);
            report.shortages =
                raft.serving_writes.then(|| shortages(&manager.services.allocator, &view));
            if request.metrics {
                report.metrics = metrics::render_manager(&raft, &view, &manager.services);
            }
            report.leader_gap = manager.services.notifier.leader_gap();
            report.raft = Some(raft);
        }

        // Read the clock last, because the asking manager compares it with its own time of receipt.
        let now = self.clock.now().duration_since(UNIX_EPOCH).unwrap_or_default();
        report.clock_micros = i64::try_from(now.as_micros()).unwrap_or(i64::MAX);
        report
    }

    async fn is_engine_manager(&self) -> Option<bool> {
        let Some(engine) = self.engine.get() else { return Some(false) };
        timeout(MACHINE_TIMEOUT, engine.is_manager()).await.ok()?
    }

    async fn unnamed_tasks(&self, request: &DiagnosisReportRequest) -> Vec<String> {
        let (Some(manager), Some(engine)) = (&self.manager, self.engine.get()) else {
            return Vec::new();
        };
        if !request.task_names {
            return Vec::new();
        }
        let expected = task_names::expected(&manager.store.view(), &self.node_id());
        timeout(MACHINE_TIMEOUT, task_names::missing(engine, expected)).await.unwrap_or_default()
    }

    fn others(&self, raft: Option<&GetRaftStatusResponse>) -> Vec<ManagerPeer> {
        let Some(raft) = raft else { return self.known_managers.clone() };
        let others = raft.members.iter().filter(|member| member.raft_id != raft.raft_id);
        let peer = |member: &skep_proto::skep::RaftPeer| ManagerPeer {
            node_id: member.node_id.clone(),
            addr: member.addr.clone(),
        };
        others.map(peer).collect()
    }

    async fn machine(&self) -> DiagnosisMachine {
        // Only a few at a time: a disk that hangs would keep a thread for each report.
        static TURN: Semaphore = Semaphore::const_new(4);
        let dir = self.state_dir.clone();
        let looking = async {
            let turn = TURN.acquire().await;
            skep_host::spawn_blocking(move || (machine::look(&dir), turn).0).await
        };
        match timeout(MACHINE_TIMEOUT, looking).await {
            Ok(Ok(machine)) => machine,
            _ => DiagnosisMachine {
                state_dir: self.state_dir.display().to_string(),
                disk_error: format!("a small write did not finish within {MACHINE_TIMEOUT:?}"),
                disk_hangs: true,
                ..Default::default()
            },
        }
    }
}
