//! Records when managers take workers for down or unknown.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::Arc,
    time::Duration,
};

use anyhow::Context as _;
use parking_lot::Mutex;
use skep_proto::swarmkit::{
    Node, NodeRole, Version, WatchActionKind, WatchMessage, WatchRequest, node_status::State,
    object::Object as Of, watch_client::WatchClient, watch_request::WatchEntry,
};
use tokio::task::JoinHandle;
use tonic::{Status, Streaming, transport::Channel};

use crate::manager::Manager;

/// Pause before a broken stream is resumed.
const RESUME_DELAY: Duration = Duration::from_millis(100);
/// Maximum attempts in a row. The watched manager is not the one that is killed.
const RESUME_ATTEMPTS: u32 = 100;

/// Follows the node objects of the workers, all of which are READY at the start.
pub struct NodeStates {
    record: Arc<Mutex<StateRecord>>,
    following: JoinHandle<anyhow::Result<()>>,
}

/// The states of the workers.
#[derive(Debug, Default)]
pub struct StateRecord {
    /// Workers that are not READY now.
    away: BTreeMap<String, State>,
    /// How often each worker became DOWN.
    down: BTreeMap<String, usize>,
    /// How often each worker became UNKNOWN.
    unknown: BTreeMap<String, usize>,
}

impl StateRecord {
    fn see(&mut self, node: &Node) {
        if node.role() == NodeRole::Manager {
            return;
        }
        let state = node.status.as_ref().map_or(State::Unknown, |status| status.state());
        let before = match state {
            State::Ready => self.away.remove(&node.id),
            _ => self.away.insert(node.id.clone(), state),
        };
        if before == Some(state) {
            return;
        }
        let count = match state {
            State::Down => &mut self.down,
            State::Unknown => &mut self.unknown,
            State::Ready | State::Disconnected => return,
        };
        *count.entry(node.id.clone()).or_default() += 1;
    }

    /// Whether all workers are READY.
    pub fn all_ready(&self) -> bool {
        self.away.is_empty()
    }

    /// How many of these workers became UNKNOWN, and how many DOWN.
    pub fn away_of(&self, nodes: &BTreeSet<String>) -> (usize, usize) {
        let of = |times: &BTreeMap<String, usize>| {
            times.keys().filter(|node| nodes.contains(*node)).count()
        };
        (of(&self.unknown), of(&self.down))
    }

    /// How often workers without a fault became DOWN or UNKNOWN. A new leader may not know workers
    /// yet.
    pub fn lost(&self, frozen: &BTreeSet<String>, new_leader: bool) -> usize {
        let unknown = self.unknown.iter().filter(|_| !new_leader);
        let healthy = self.down.iter().chain(unknown).filter(|(node, _)| !frozen.contains(*node));
        healthy.map(|(_, times)| times).sum()
    }
}

impl NodeStates {
    /// Starts to follow them on this manager.
    pub async fn follow(socket: &Path) -> anyhow::Result<NodeStates> {
        let mut client = Manager::open(socket, 1).await?.watch();
        let mut stream = watch(&mut client, None).await.context("cannot watch the nodes")?;
        // The first message says that the watch has begun.
        stream.message().await.context("cannot watch the nodes")?;
        let record = Arc::new(Mutex::new(StateRecord::default()));
        let following = tokio::spawn(run(client, stream, record.clone()));
        Ok(NodeStates { record, following })
    }

    /// Reads the record. Fails if it has a gap.
    pub async fn read<T>(&mut self, read: impl FnOnce(&StateRecord) -> T) -> anyhow::Result<T> {
        if self.following.is_finished() {
            (&mut self.following).await??;
        }
        Ok(read(&self.record.lock()))
    }
}

impl Drop for NodeStates {
    fn drop(&mut self) {
        self.following.abort();
    }
}

async fn run(
    mut client: WatchClient<Channel>,
    mut stream: Streaming<WatchMessage>,
    record: Arc<Mutex<StateRecord>>,
) -> anyhow::Result<()> {
    let mut version = None;
    let mut attempts = 0;
    loop {
        while let Ok(Some(message)) = stream.message().await {
            attempts = 0;
            version = message.version.or(version);
            let mut record = record.lock();
            for object in message.events.into_iter().filter_map(|event| event.object) {
                if let Some(Of::Node(node)) = object.object {
                    record.see(&node);
                }
            }
        }
        stream = loop {
            attempts += 1;
            tokio::time::sleep(RESUME_DELAY).await;
            match watch(&mut client, version).await {
                Ok(stream) => break stream,
                Err(_) if attempts < RESUME_ATTEMPTS => {}
                Err(status) => return Err(status).context("the record of the nodes has a gap"),
            }
        };
    }
}

async fn watch(
    client: &mut WatchClient<Channel>,
    resume_from: Option<Version>,
) -> Result<Streaming<WatchMessage>, Status> {
    let action = WatchActionKind::WatchActionUpdate.into();
    let nodes = WatchEntry { kind: "node".into(), action, ..Default::default() };
    let request = WatchRequest { entries: vec![nodes], resume_from, ..Default::default() };
    Ok(client.watch(request).await?.into_inner())
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::NodeStatus;

    use super::*;

    #[test]
    fn each_change_to_down_or_unknown_counts() {
        use State::{Down, Ready, Unknown};
        let mut record = StateRecord::default();
        let mut see = |id: &str, state: State, manager: bool| {
            record.see(&Node {
                id: id.into(),
                status: Some(NodeStatus { state: state.into(), ..Default::default() }),
                role: if manager { NodeRole::Manager } else { NodeRole::Worker }.into(),
                ..Default::default()
            });
            record.all_ready()
        };
        assert!(!see("a", Unknown, false));
        assert!(!see("a", Down, false));
        assert!(!see("a", Down, false), "other changes of the node do not count");
        assert!(see("a", Ready, false));
        assert!(!see("a", Down, false));
        assert!(!see("f", Down, false));
        assert!(!see("a", Ready, false));
        assert!(see("f", Ready, false));
        assert!(see("manager", Down, true));
        let frozen = BTreeSet::from(["f".to_owned()]);
        assert_eq!(record.lost(&frozen, false), 3);
        assert_eq!(record.lost(&frozen, true), 2);
        assert_eq!(record.away_of(&frozen), (0, 1));
    }
}
