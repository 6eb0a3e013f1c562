//! Finds out whether this machine is a clone: whether another one has the node's identity.
//!
//! A clone runs neither a manager nor anything else that acts in the node's name. Its agent keeps
//! asking for a session, which is how the leader knows of it. The verdict is saved, so a clone
//! stays one while the original is off. It ends when the leader gives this machine the session.

use std::{pin::pin, time::Duration};

use futures::{Stream, StreamExt as _, future::join_all, stream};
use skep_agent::{AgentState, Remote};
use skep_api::{ChannelPool, ManagerProcess, raft_transport::resolve};
use skep_ca::SecurityConfig;
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};
use tracing::{error, info};

use super::{Parts, Supervisor};
use crate::node::{Manager, NodeExit};

/// The interval between two checks for the original, while there is a reason to check.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// How long another manager may take to name this member's address.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the address at which the known managers list this node, if a manager of this node
/// answers there. Call it only while this process runs none.
pub async fn original_among(security: &SecurityConfig, known: &[Remote]) -> Option<String> {
    let node_id = security.identity().node_id;
    let own = known.iter().find(|known| known.node_id == node_id.as_str())?;
    let pool = ChannelPool::new(std::sync::Arc::new(security.clone()));
    let process = ManagerProcess::at(&pool, &own.addr).await?;
    (process.node_id == own.node_id).then(|| own.addr.clone())
}

impl Supervisor {
    /// Resolves when this machine turns out to be a clone. The node must then start again as one.
    pub(super) async fn until_clone(&self, session: watch::Receiver<AgentState>) -> NodeExit {
        let original = tokio::select! {
            original = refused_by_leader(session) => original,
            original = self.found_by_manager() => original,
        };
        error!(original, "another machine has the identity of this node; see 'skep status'");
        self.save_original(Some(&original))
    }

    /// Resolves when this clone gets the identity. The node must then start again with it.
    pub(super) async fn until_admitted(
        &self,
        mut session: watch::Receiver<AgentState>,
    ) -> NodeExit {
        let Parts { security, remotes, .. } = &self.parts;
        while session.wait_for(|state| state.session_id.is_some()).await.is_ok() {
            // The original's manager may run, and only be cut off from the leader.
            let known = remotes.watch().borrow().clone();
            if original_among(security, &known).await.is_none() {
                info!("the leader has given this machine the node's identity");
                return self.save_original(None);
            }
            sleep(CHECK_INTERVAL).await;
        }
        NodeExit::Stopped
    }

    fn save_original(&self, original: Option<&str>) -> NodeExit {
        match self.parts.files.write_original(original) {
            Ok(()) => NodeExit::Restart,
            Err(error) => NodeExit::Failed { error: error.to_string() },
        }
    }

    /// Resolves when this node's manager finds the original, which was off when this one started.
    async fn found_by_manager(&self) -> String {
        let mut running = self.manager.subscribe();
        loop {
            let manager = running.borrow_and_update().clone();
            let found = async {
                let Some(manager) = manager else { return std::future::pending().await };
                tokio::select! {
                    original = manager.refused_as_clone() => original,
                    original = self.look_for_original(&manager) => original,
                }
            };
            tokio::select! {
                original = found => return original,
                _ = running.changed() => {}
            }
        }
    }

    async fn look_for_original(&self, manager: &Manager) -> String {
        loop {
            sleep(CHECK_INTERVAL).await;
            let has_lost_address = self.parts.config.address.get().lost.is_some();
            let answers = answers_at_member_addrs(manager);
            let found =
                find_original(manager.process(), manager.has_leader(), has_lost_address, answers);
            if let Some(addr) = found.await {
                return addr;
            }
        }
    }
}

/// An address, and the manager that answers there.
type Answer = (String, Option<ManagerProcess>);

/// Returns the address at which another process answers as this node. Polls `answers` only if
/// there is a reason to doubt that this machine is the original.
async fn find_original(
    own: &ManagerProcess,
    has_leader: bool,
    has_lost_address: bool,
    answers: impl Stream<Item = Answer>,
) -> Option<String> {
    // A clone hears from no leader, unless it is the only manager and leads itself.
    let is_in_doubt = !has_leader || has_lost_address;
    if !is_in_doubt {
        return None;
    }

    let mut answers = pin!(answers);
    while let Some((addr, other)) = answers.next().await {
        if other.is_some_and(|other| other.node_id == own.node_id && other != *own) {
            return Some(addr);
        }
    }
    None
}

/// Asks each address of this member, one after the other, which process answers there.
fn answers_at_member_addrs(manager: &Manager) -> impl Stream<Item = Answer> + Send {
    stream::once(member_addrs(manager)).flat_map(stream::iter).then(move |addr| async move {
        let process = ManagerProcess::at(manager.pool(), &addr).await;
        (addr, process)
    })
}

/// Resolves when the leader refuses this node's session because it is a clone.
async fn refused_by_leader(mut session: watch::Receiver<AgentState>) -> String {
    let refused = session.wait_for(|state| state.original.is_some()).await;
    match refused.ok().and_then(|state| state.original.clone()) {
        Some(original) => original,
        None => std::future::pending().await,
    }
}

/// Asks the other managers for this member's address. Its own log may be too old to have it.
async fn member_addrs(manager: &Manager) -> Vec<String> {
    let (others, own) = (manager.other_managers(), manager.raft().status().own);
    let ask = |other| timeout(RESOLVE_TIMEOUT, resolve(manager.pool(), other, own));
    let answers = join_all(others.iter().map(String::as_str).map(ask)).await;

    let mut addrs: Vec<String> = answers.into_iter().flatten().flatten().collect();
    addrs.sort();
    addrs.dedup();
    if addrs.is_empty() {
        addrs.extend(manager.advertised_addr());
    }
    addrs
}

#[cfg(test)]
mod tests {
    use super::*;

    const ADDR: &str = "10.0.0.1:2377";

    fn process(node_id: &str, instance: u64) -> ManagerProcess {
        ManagerProcess { node_id: node_id.into(), instance }
    }

    #[tokio::test]
    async fn only_another_process_of_the_same_node_is_the_original() {
        let own = process("a", 1);
        for (answer, expected) in [
            (None, None),
            (Some(process("a", 1)), None),
            (Some(process("b", 2)), None),
            (Some(process("a", 2)), Some(ADDR)),
        ] {
            let answers = [("10.0.0.9:2377".to_owned(), None), (ADDR.to_owned(), answer)];

            let found = find_original(&own, false, false, stream::iter(answers)).await;

            assert_eq!(found.as_deref(), expected);
        }
    }

    #[tokio::test]
    async fn a_manager_with_a_leader_and_its_address_never_takes_itself_for_a_clone() {
        let own = process("a", 1);
        for (has_leader, has_lost_address, is_clone) in
            [(true, false, false), (true, true, true), (false, false, true)]
        {
            let answers = stream::iter([(ADDR.to_owned(), Some(process("a", 2)))]);

            let found = find_original(&own, has_leader, has_lost_address, answers).await;

            assert_eq!(found.is_some(), is_clone, "{has_leader} {has_lost_address}");
        }
    }
}
