//! A simulated worker: an identity, a simulated node, and an agent that can be stopped and started.

use std::{future::Future, sync::Arc};

use parking_lot::Mutex;
use skep_ca::{
    KeyFile, PeerName, SecurityConfig, connect,
    renewal::{self, Renewals},
};
use skep_proto::{
    skep::{NodeReport, ResourceUsage, TaskUsage},
    swarmkit::TaskState,
};
use tokio::{sync::watch, task::JoinHandle};
use tokio_util::sync::CancellationToken;

use super::identity::{InMemory, Known};
use crate::{
    Agent, AgentConfig, AgentState, LocalFirst, Remotes,
    link::{self, LinkConfig},
    simulated::{SimulatedNode, TaskInfo},
};

/// A simulated worker.
pub struct Worker {
    hostname: String,
    security: SecurityConfig,
    node: Arc<SimulatedNode>,
    remotes: Arc<Remotes>,
    agent: Arc<Agent>,
    renewals: Renewals,
    running: Mutex<Option<JoinHandle<()>>>,
}

impl Worker {
    /// Creates a worker that is not started yet.
    pub(super) fn new(
        hostname: String,
        security: SecurityConfig,
        node: Arc<SimulatedNode>,
        remotes: Remotes,
        seed: u64,
    ) -> Worker {
        let remotes = Arc::new(remotes);
        let renewals = Renewals::default();
        let dial = connect::Dial::new(security.client_config(), PeerName::Manager);
        let agent = Arc::new(Agent::new(AgentConfig {
            executor: node.clone(),
            identity: Arc::new(InMemory { security: security.clone(), renewals: renewals.clone() }),
            connector: Arc::new(LocalFirst::remotes_only(remotes.clone(), Arc::new(dial))),
            remembered: None,
            seed,
        }));
        let running = Mutex::new(None);
        Worker { hostname, security, node, remotes, agent, renewals, running }
    }

    /// Returns the worker's host name.
    pub fn hostname(&self) -> &str {
        &self.hostname
    }

    /// Returns the worker's node ID.
    pub fn id(&self) -> &str {
        self.node.id()
    }

    /// Returns the simulated node that holds the worker's tasks.
    pub fn node(&self) -> &Arc<SimulatedNode> {
        &self.node
    }

    /// Returns the worker's TLS identity, for calling managers as this worker.
    pub fn security(&self) -> &SecurityConfig {
        &self.security
    }

    /// Returns the addresses of the managers that the worker knows.
    pub fn known_managers(&self) -> Vec<String> {
        self.remotes.watch().borrow().iter().map(|remote| remote.addr.clone()).collect()
    }

    /// Watches its connection state.
    pub fn watch(&self) -> watch::Receiver<AgentState> {
        self.agent.watch()
    }

    /// Starts its agent, unless it is running. Must be called within a tokio runtime.
    pub fn start(&self) {
        let mut running = self.running.lock();
        if running.is_none() {
            *running = Some(tokio::spawn(self.run()));
        }
    }

    /// Links the worker to all managers, and reports the `usage` of each running task. Never
    /// returns; safe to drop.
    pub fn report_usage<U>(&self, seed: u64, mut usage: U) -> impl Future<Output = ()> + use<U>
    where
        U: FnMut(&TaskInfo) -> ResourceUsage,
    {
        let (report, reports) = watch::channel(NodeReport::default());
        // A simulated task has no container that could answer a call.
        let links = self.link(reports, Arc::new(|_, _, _| Box::pin(async {})), seed);
        let node = self.node.clone();
        let sampling = async move {
            loop {
                let running =
                    node.tasks().into_iter().filter(|(_, state)| *state == TaskState::Running);
                let tasks = running.map(|(task, _)| TaskUsage {
                    task_id: task.id.to_string(),
                    usage: Some(usage(&task)),
                });
                report.send_replace(NodeReport { tasks: tasks.collect(), ..Default::default() });
                tokio::time::sleep(link::REPORT_INTERVAL).await;
            }
        };
        async move {
            tokio::join!(links, sampling);
        }
    }

    /// Sends these reports to all managers, and answers their calls. Never returns.
    pub fn link(
        &self,
        reports: watch::Receiver<NodeReport>,
        answer: link::Answer,
        seed: u64,
    ) -> impl Future<Output = ()> + use<> {
        self.link_as(&self.security, reports, answer, seed)
    }

    /// Runs a link like [`link`](Self::link), but with the identity of the daemon that this worker
    /// is paired with.
    pub fn link_as(
        &self,
        daemon: &SecurityConfig,
        reports: watch::Receiver<NodeReport>,
        answer: link::Answer,
        seed: u64,
    ) -> impl Future<Output = ()> + use<> {
        let dial = Arc::new(connect::Dial::new(daemon.client_config(), PeerName::Manager));
        link::run(self.remotes.watch(), LinkConfig { dial, reports, answer, seed })
    }

    /// Disconnects the worker like a lost network: its agent stops without a word, and its tasks
    /// continue.
    pub fn disconnect(&self) {
        if let Some(running) = self.running.lock().take() {
            running.abort();
        }
    }

    /// Simulates a power failure: the agent and the tasks are gone. [`Worker::start`] restarts it
    /// without tasks.
    pub fn crash(&self) {
        self.disconnect();
        self.node.crash();
    }

    fn run(&self) -> impl Future<Output = ()> + use<> {
        let agent = self.agent.clone();
        let known = Arc::new(Known(self.remotes.clone()));
        let renewing =
            renewal::run(self.security.clone(), None::<KeyFile>, known, self.renewals.clone());
        async move {
            // Dropped, not cancelled, when the worker is disconnected.
            let never = CancellationToken::new();
            tokio::select! {
                () = agent.run(never) => {}
                () = renewing => {}
            }
        }
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.disconnect();
    }
}
