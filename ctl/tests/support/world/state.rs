//! The state of the fake daemon, and helpers for all methods.

use std::collections::{BTreeMap, VecDeque};

use skep_proto::{
    skep::{
        DaemonState, DiagnoseResponse, DrainRequest, ExplainRequest, ExplainResponse,
        GetKeysResponse, GetRaftStatusResponse, GetStatusResponse, InitRequest, JoinRequest,
        ListMovesResponse, ManagerPeer, NetworkCheckResponse, NetworkShortagesResponse,
        NetworkUsage, PlanResponse, RebalanceResponse, UnlockRequest,
    },
    swarmkit::*,
};
use tonic::Status;

use super::samples::{manager, meta, named, tokens};

/// The state behind the socket.
#[derive(Default)]
pub struct World {
    /// The daemon's status.
    pub status: GetStatusResponse,
    /// The raft status.
    pub raft: GetRaftStatusResponse,
    /// Join tokens and unlock key.
    pub keys: GetKeysResponse,
    pub cluster: Cluster,
    pub nodes: Vec<Node>,
    pub tasks: Vec<Task>,
    pub secrets: Vec<Secret>,
    pub configs: Vec<Config>,
    pub networks: Vec<Network>,
    pub services: Vec<Service>,
    pub resources: Vec<Resource>,
    /// Events that a watch sends before it ends.
    pub events: Vec<WatchMessage>,
    /// The version after which changes are available to resumed watches. `None`: every watch gets
    /// all events.
    pub held_changes: Option<u64>,
    /// Number of the next watches that are refused.
    pub watches_refused: usize,
    /// The content of each log stream.
    pub logs: Vec<Vec<Result<SubscribeLogsMessage, Status>>>,
    /// The received log requests.
    pub logs_asked: Vec<SubscribeLogsRequest>,
    /// The answer to explain and plan requests.
    pub explanation: ExplainResponse,
    pub explained: Option<ExplainRequest>,
    pub plan: Option<PlanResponse>,
    /// The usage of networks by ID; others are unused.
    pub usages: BTreeMap<String, NetworkUsage>,
    /// The results of network checks in order; the last one repeats.
    pub checks: Vec<NetworkCheckResponse>,
    /// Nearly full networks, and nodes that wait for addresses.
    pub shortages: NetworkShortagesResponse,
    /// The answer to a diagnosis.
    pub diagnosis: DiagnoseResponse,
    /// The moves of tasks in order; the last answer repeats.
    pub moves: Vec<ListMovesResponse>,
    /// Whether nodes are active again when they are not emptied any more.
    pub drains_give_up: bool,
    pub drained_with: Option<DrainRequest>,
    /// The plans for an even distribution, in order.
    pub rebalances: Vec<RebalanceResponse>,
    /// The received requests for the daemon's own services.
    pub joined_with: Option<JoinRequest>,
    pub founded_with: Option<InitRequest>,
    pub unlocked_with: Option<UnlockRequest>,
    /// The desired number of tasks of each service, if it differs from the existing ones.
    pub desired_tasks: Option<u64>,
    /// Number of the next updates that conflict with another one.
    pub interference: usize,
    /// The result of the next service update.
    pub next_update_ends_as: Option<UpdateStatus>,
    /// Number of cluster requests after which a root rotation is complete.
    pub rotation_looks: usize,
    refusals: BTreeMap<String, Status>,
    next_answers: BTreeMap<String, VecDeque<Result<Vec<u8>, Status>>>,
    next: u32,
}

impl World {
    /// An active manager of a cluster with only this node.
    pub fn active() -> World {
        let mut world = World::default();
        world.status = GetStatusResponse {
            state: DaemonState::Active.into(),
            version: "1.2.3".into(),
            node_id: "node1".into(),
            cluster_id: "cluster1".into(),
            role: "swarm-manager".into(),
            hostname: "m1".into(),
            listen_addr: "0.0.0.0:2377".into(),
            advertise_addr: "10.0.0.1:2377".into(),
            is_leader: true,
            managers: vec![ManagerPeer { node_id: "node1".into(), addr: "10.0.0.1:2377".into() }],
            certificate_not_after: 1_800_000_000,
            ..GetStatusResponse::default()
        };

        world.keys = GetKeysResponse {
            worker_join_token: "SWMTKN-1-worker".into(),
            manager_join_token: "SWMTKN-1-manager".into(),
            unlock_key: String::new(),
        };

        world.cluster = Cluster {
            id: "cluster1".into(),
            meta: meta(10),
            spec: Some(ClusterSpec {
                annotations: named("default"),
                orchestration: Some(OrchestrationConfig { task_history_retention_limit: 5 }),
                ..ClusterSpec::default()
            }),
            root_ca: Some(RootCa {
                ca_cert: "ROOT ONE\n".into(),
                ca_cert_hash: "sha256:one".into(),
                join_tokens: Some(tokens(&world.keys)),
                ..RootCa::default()
            }),
            default_address_pool: vec!["10.0.0.0/8".into()],
            subnet_size: 24,
            vxlanudp_port: 4789,
            ..Cluster::default()
        };

        world.nodes.push(manager("node1", "m1", true));
        world
    }

    /// A daemon in this state, without objects.
    pub fn in_state(state: DaemonState) -> World {
        let mut world = World::default();
        world.status.set_state(state);
        world.status.version = "1.2.3".into();
        world
    }

    /// Makes all calls of `method` fail.
    pub fn refuse(&mut self, method: &str, status: Status) {
        self.refusals.insert(method.to_owned(), status);
    }

    /// Queues an encoded reply or an error for one call of `method`.
    pub fn answer_next(&mut self, method: &str, answer: Result<Vec<u8>, Status>) {
        self.next_answers.entry(method.to_owned()).or_default().push_back(answer);
    }

    pub(in super::super) fn next_answer(
        &mut self,
        method: &str,
    ) -> Option<Result<Vec<u8>, Status>> {
        self.next_answers.get_mut(method)?.pop_front()
    }

    pub(in super::super) fn refusal(&self, method: &str) -> Option<Status> {
        let is_of_daemon = ["GetStatus", "Init", "Join", "Leave", "Unlock"].contains(&method);
        if !is_of_daemon && self.status.state() != DaemonState::Active {
            return Some(Status::unimplemented(""));
        }
        self.refusals.get(method).cloned()
    }

    pub(in super::super) fn watched(
        &mut self,
        request: &WatchRequest,
    ) -> Result<Vec<WatchMessage>, Status> {
        assert!(request.entries.iter().all(|e| e.action == 7), "creates, updates and removals");
        if self.watches_refused > 0 {
            self.watches_refused -= 1;
            return Err(Status::unavailable("the manager is on its way"));
        }
        let mut events = self.events.clone();
        if let (Some(held), Some(from)) = (self.held_changes, &request.resume_from) {
            if from.index < held {
                return Err(Status::out_of_range("changes are no longer kept"));
            }
            events.retain(|message| message.version.unwrap_or_default().index > from.index);
        }
        let established = WatchMessage::default();
        Ok(std::iter::once(established).chain(events).collect())
    }

    pub(in super::super) fn subscribed(
        &mut self,
        request: SubscribeLogsRequest,
    ) -> Vec<Result<SubscribeLogsMessage, Status>> {
        self.logs_asked.push(request);
        if self.logs.is_empty() { Vec::new() } else { self.logs.remove(0) }
    }

    pub(super) fn new_id(&mut self, kind: &str) -> String {
        self.next += 1;
        format!("{kind}{}", self.next)
    }

    pub(super) fn check_version(
        &mut self,
        current: &mut Option<Meta>,
        given: Option<Version>,
    ) -> Result<(), Status> {
        let current = current.get_or_insert_default().version.get_or_insert_default();
        if self.interference > 0 {
            self.interference -= 1;
            current.index += 1;
        }
        if given.unwrap_or_default().index != current.index {
            return Err(Status::unknown("update out of sequence"));
        }
        current.index += 1;
        Ok(())
    }
}
