//! The agent: runs one session after another.

use std::{path::PathBuf, sync::Arc, time::Duration};

use parking_lot::Mutex;
use rand::{RngExt as _, SeedableRng, rngs::StdRng};
use skep_ca::backoff::{Backoff, Policy};
use skep_proto::{
    reason::Reason,
    swarmkit::{Node, NodeDescription, SessionMessage},
};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::{
    connector::{Connection, Connector},
    executor::Executor,
    identity::IdentityEvents,
    remembered,
    remotes::Remotes,
    reports::Reporter,
    session::{self, LastSeen, Redescribe, SessionError},
};

/// Delays between registrations, with the same steps as SwarmKit's agents. They are fully random,
/// so that agents that lost the same manager do not reconnect at the same time.
const BACKOFF: Policy = Policy {
    first: Duration::from_millis(100),
    increment: Duration::from_millis(100),
    max: Duration::from_secs(8),
    jitter: 1.0,
};

/// Settings of an agent.
pub struct AgentConfig {
    /// Runs the tasks and describes the node.
    pub executor: Arc<dyn Executor>,
    /// Handles the managers' instructions about this node's identity.
    pub identity: Arc<dyn IdentityEvents>,
    /// Finds managers.
    pub connector: Arc<dyn Connector>,
    /// The file for the known managers, and their list. `None`: they are not saved.
    pub remembered: Option<(PathBuf, Arc<Remotes>)>,
    /// Seed of the delays between registrations.
    pub seed: u64,
}

/// The agent's connection state.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AgentState {
    /// The current session's id.
    pub session_id: Option<String>,
    /// The node object as last sent by a manager.
    pub node: Option<Arc<Node>>,
    /// Why the last session ended or failed; `None` once a session has started.
    pub last_error: Option<String>,
    /// The typed reason of that error, if a manager has sent one.
    pub last_reason: Option<Reason>,
    /// The address of the original machine, if the last error says that this one is a clone.
    pub original: Option<String>,
}

/// The state and services that all sessions of an agent share.
pub(crate) struct SessionContext {
    pub executor: Arc<dyn Executor>,
    pub identity: Arc<dyn IdentityEvents>,
    pub connector: Arc<dyn Connector>,
    pub reporter: Reporter,
    state: watch::Sender<AgentState>,
}

impl SessionContext {
    /// Returns the current node description, including the TLS information.
    pub fn description(&self) -> NodeDescription {
        let tls_info = self.identity.tls_info();
        NodeDescription { tls_info, ..self.executor.describe() }
    }

    /// A session has started.
    pub fn registered(&self, session_id: &str) {
        tracing::info!(session_id, "registered with a manager");
        self.executor.registered(session_id);
        self.state.send_modify(|state| {
            state.session_id = Some(session_id.to_owned());
            state.last_error = None;
            state.last_reason = None;
            state.original = None;
        });
    }

    /// Passes on the changes in a session message.
    pub fn seen_message(&self, seen: &mut LastSeen, message: &SessionMessage) {
        self.executor.session_message_received();
        self.connector.managers(&message.managers);
        for change in seen.identity.update(message) {
            change.tell(&*self.identity);
        }
        let mut keys = message.network_bootstrap_keys.clone();
        keys.sort_by_key(|key| key.lamport_time);
        if keys != seen.keys {
            self.executor.set_network_keys(&keys);
            seen.keys = keys;
        }
        if message.node.is_some() && message.node != seen.node {
            seen.node.clone_from(&message.node);
            if let Some(node) = &message.node {
                self.executor.configure(node);
                self.state.send_modify(|state| state.node = Some(Arc::new(node.clone())));
            }
        }
    }
}

/// The worker side of the protocol.
pub struct Agent {
    context: SessionContext,
    remembered: Option<(PathBuf, Arc<Remotes>)>,
    rng: Mutex<StdRng>,
}

impl Agent {
    /// Creates an agent that is not running yet.
    pub fn new(config: AgentConfig) -> Agent {
        let AgentConfig { executor, identity, connector, remembered, seed } = config;
        let state = watch::Sender::default();
        let reporter = Reporter::default();
        Agent {
            context: SessionContext { executor, identity, connector, reporter, state },
            remembered,
            rng: Mutex::new(StdRng::seed_from_u64(seed)),
        }
    }

    /// Watches the connection state.
    pub fn watch(&self) -> watch::Receiver<AgentState> {
        self.context.state.subscribe()
    }

    /// Accepts task statuses from the executor at any time.
    pub fn reporter(&self) -> Reporter {
        self.context.reporter.clone()
    }

    /// Keeps a session with a manager until `stop`. Safe to drop: the session then ends like a
    /// broken connection.
    pub async fn run(&self, stop: CancellationToken) {
        let remember = async {
            if let Some((path, remotes)) = &self.remembered {
                remembered::keep(path.clone(), remotes.clone()).await;
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = stop.cancelled() => {}
            () = remember => {}
            () = self.sessions() => {}
        }
        self.context.state.send_modify(|state| state.session_id = None);
    }

    async fn sessions(&self) {
        let mut backoff = Backoff::new(BACKOFF);
        let mut resume = String::new();
        loop {
            tokio::time::sleep(self.delay(&backoff)).await;
            match self.session(&mut backoff, std::mem::take(&mut resume)).await {
                Ok(Redescribe { session_id }) => {
                    tracing::info!("the node description has changed; registering again");
                    resume = session_id;
                }
                Err(error) => {
                    backoff.failed();
                    tracing::warn!(%error, "no session with a manager; trying again");
                    self.context.state.send_modify(|state| {
                        state.session_id = None;
                        state.last_error = Some(error.to_string());
                        state.last_reason = error.reason();
                        state.original = error.original().map(str::to_owned);
                    });
                }
            }
        }
    }

    async fn session(
        &self,
        backoff: &mut Backoff,
        resume: String,
    ) -> Result<Redescribe, SessionError> {
        let Connection { channel, via } = self.context.connector.connect().await?;
        let before = self.context.state.borrow().session_id.clone();
        let description = self.context.description();
        let ended = session::serve(&self.context, channel, resume, description).await;
        let registered = self.context.state.borrow().session_id != before || ended.is_ok();
        if registered {
            backoff.reset();
            self.context.connector.observe(&via, true);
        }
        if ended.is_err() {
            self.context.connector.observe(&via, false);
        }
        ended
    }

    fn delay(&self, backoff: &Backoff) -> Duration {
        backoff.delay(self.rng.lock().random())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backoff_has_the_steps_of_swarmkits_agents() {
        let mut backoff = Backoff::new(BACKOFF);
        let steps = [(); 9].map(|()| backoff.failed().as_millis());
        assert_eq!(steps, [100, 300, 700, 1_500, 3_100, 6_300, 8_000, 8_000, 8_000]);
        assert_eq!(backoff.delay(0.0), Duration::ZERO);
    }
}
