//! Commands for the `skepd` of a node.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use prost::Message as _;
use skep_objects::{names::hostname, task::containers::reporter};
use skep_proto::{
    pairing::partner_id,
    skep::{BackupFailure, ContainerAccess, VolumeCommand, VolumeFacts, volume_command::Action},
    swarmkit::Node,
};
use skep_resource_usage::Samples;
use skep_store::Tables;
use tokio::time::timeout;
use tonic::{Code, Status};

use crate::{
    Volumes,
    error::{Result, VolumeError, refuse},
};

/// The timeout of a long volume command. A slow machine needs this long to pull a large image, or
/// to count millions of files.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30 * 60);
/// The timeout of a quick volume command. It is enough for a synced write on a busy disk.
const QUICK_TIMEOUT: Duration = Duration::from_secs(15);
/// The outcome of a merge names each file that it changes.
const ANSWER_BYTES_MAX: usize = 16 << 20;

/// The input or the answer of a command. It ends with an error if it is incomplete.
pub type Data = BoxStream<'static, std::result::Result<Bytes, Status>>;

/// Reaches the daemons of nodes.
#[async_trait::async_trait]
pub trait Nodes: Send + Sync {
    /// Starts a command. Dropping the answer ends it. `Unavailable` means that it may be repeated.
    async fn call(
        &self,
        daemon_id: &str,
        command: VolumeCommand,
        input: Data,
    ) -> std::result::Result<Data, Status>;
}

/// The answer of a node, whose errors name that node.
pub type Answer = BoxStream<'static, Result<Bytes>>;

/// Returns an empty stream, for a command that takes no input.
pub fn no_input() -> Data {
    stream::empty().boxed()
}

/// Whether the node is paired with a daemon, which may be stopped.
pub fn has_skepd(tables: &Tables, node_id: &str) -> bool {
    tables.get_text::<Node>(node_id).is_some_and(|node| partner_id(node).is_some())
}

/// Returns why a node reports no volumes and what to do, or `None` if it does report them.
pub fn why_silent<'s>(samples: &'s Samples, node: &Node) -> Option<&'s str> {
    let is_silent = samples.of_node(node).is_none_or(|report| report.volumes.is_none());
    is_silent.then(|| {
        if skep_objects::node::has_no_engine(node.description.as_ref()) {
            return "it is simulated, or has no Docker Engine";
        }
        samples
            .obstacle(node)
            .unwrap_or("Docker there does not answer, or skepd there is starting or too old")
    })
}

/// Checks that a node takes commands.
pub fn check_reachable(samples: &Samples, node: &Node) -> Result<()> {
    let name = hostname(node);
    if samples.of_node(node).is_some_and(|report| report.access() != ContainerAccess::All) {
        return refuse(format!("node {name}: --container-access of skepd there forbids this"));
    }
    why_silent(samples, node)
        .map_or(Ok(()), |why| Err(VolumeError::Interrupted(format!("node {name}: {why}"))))
}

impl Volumes {
    /// Starts a command on a node. Dropping the answer ends it.
    pub async fn call(&self, node_id: &str, command: VolumeCommand, input: Data) -> Result<Answer> {
        self.call_node(&*self.check_node(node_id)?, command, input).await
    }

    /// Returns the node if it takes commands.
    pub fn check_node(&self, node_id: &str) -> Result<Arc<Node>> {
        let node = self.node(node_id)?;
        check_reachable(&self.reports.samples(), &node).map(|()| node)
    }

    fn node(&self, node_id: &str) -> Result<Arc<Node>> {
        let node = self.store.view().get_text::<Node>(node_id).cloned();
        node.map_or_else(|| refuse(format!("node {node_id} was removed")), Ok)
    }

    async fn call_node(&self, node: &Node, command: VolumeCommand, input: Data) -> Result<Answer> {
        let name = hostname(node).to_owned();
        let is_volume = skep_objects::backups::data_names::is_volume(&command.name);
        let named = move |status: Status| {
            let text = format!("node {name}: {:.1000}", status.message());
            match status.code() {
                Code::Unavailable => VolumeError::Interrupted(text),
                Code::DataLoss => VolumeError::Backup(BackupFailure::Damage, text),
                Code::InvalidArgument if !is_volume => VolumeError::Refused(format!(
                    "{text}; upgrade skepd there, which knows only the backups of volumes"
                )),
                _ => VolumeError::Refused(text),
            }
        };
        let answer = self.nodes.call(reporter(node), command, input).await.map_err(&named)?;
        Ok(answer.map_err(named).boxed())
    }

    /// Runs a command with a short answer.
    pub(crate) async fn execute(
        &self,
        node_id: &str,
        command: VolumeCommand,
        input: Data,
    ) -> Result<Vec<u8>> {
        read_whole(self.call(node_id, command, input).await?).await
    }

    /// Runs a quick command, also on a node that has not reported yet, as after a reboot.
    pub(crate) async fn ask_at_once(
        &self,
        node_id: &str,
        command: VolumeCommand,
    ) -> Result<Vec<u8>> {
        let node = self.node(node_id)?;
        let answer = async { read_whole(self.call_node(&node, command, no_input()).await?).await };
        timeout(QUICK_TIMEOUT, answer).await.unwrap_or_else(|_| {
            Err(VolumeError::Interrupted(format!("node {} does not answer", hostname(&node))))
        })
    }

    /// Runs a command with a short answer, without input and with a timeout.
    pub async fn ask(&self, node_id: &str, command: VolumeCommand) -> Result<Vec<u8>> {
        let answer = timeout(COMMAND_TIMEOUT, self.execute(node_id, command, no_input())).await;
        answer.unwrap_or_else(|_| {
            refuse(format!("a command for node {node_id} timed out; check its disk"))
        })
    }

    /// Asks a node for the size of a volume, and for its free space.
    pub async fn inspect(&self, node_id: &str, name: &str) -> Result<VolumeFacts> {
        let answer = self.ask(node_id, VolumeCommand::new(Action::Inspect, name, 0)).await?;
        VolumeFacts::decode(&*answer).or_else(|error| refuse(error.to_string()))
    }
}

async fn read_whole(mut answer: Answer) -> Result<Vec<u8>> {
    let mut whole = Vec::new();
    while let Some(data) = answer.try_next().await? {
        whole.extend_from_slice(&data);
        if whole.len() > ANSWER_BYTES_MAX {
            return refuse("the answer of a node is too long");
        }
    }
    Ok(whole)
}
