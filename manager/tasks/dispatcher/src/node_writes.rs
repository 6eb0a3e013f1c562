//! Writes the states of nodes. Queued writes are combined, so ten thousand registrations take some
//! tens of log entries. A single write has no delay.

use std::{sync::Arc, time::Duration};

use skep_proto::{ids::NodeId, swarmkit::Node};
use skep_store::{Kind, StoreError, Tx, UpdateError};
use tokio::{
    sync::{mpsc, oneshot},
    time::sleep,
};
use tonic::Status;

use super::{
    key_steps,
    leadership::Leadership,
    node_state::{NodeChange, changed},
    timing::NODE_WRITES_BATCH_MAX,
};

/// Delay before a refused write is retried, until the store accepts proposals again or leadership
/// ends.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// How long to collect writes into one batch. This is short compared with a round trip and an
/// fsync, yet long enough for hundreds to arrive.
const GATHER_DELAY: Duration = Duration::from_millis(10);

/// A change of a node to write.
#[derive(Debug)]
pub(super) struct NodeWrite {
    pub node: NodeId,
    /// `None` only confirms the leadership.
    pub change: Option<NodeChange>,
    /// Receives the result. Without a receiver the write is retried until it succeeds or is
    /// obsolete.
    pub done: Option<oneshot::Sender<Result<(), WriteError>>>,
}

/// Why a node's state was not written.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum WriteError {
    /// The node does not exist.
    #[error("node not found")]
    NotFound,
    /// The leadership is over.
    #[error("dispatcher is stopped")]
    Over,
    /// The store refused the write, or its outcome is unknown.
    #[error("the node's state was not recorded: {0}")]
    Store(String),
}

impl From<WriteError> for Status {
    fn from(error: WriteError) -> Status {
        match error {
            WriteError::NotFound => Status::unknown(error.to_string()),
            WriteError::Over | WriteError::Store(_) => Status::aborted(error.to_string()),
        }
    }
}

/// Writes until the queue is closed.
pub(super) async fn run(leadership: &Leadership, mut queue: mpsc::Receiver<NodeWrite>) {
    let mut taken: Vec<NodeWrite> = Vec::new();
    loop {
        if taken.is_empty() {
            if queue.recv_many(&mut taken, NODE_WRITES_BATCH_MAX).await == 0 {
                return;
            }
            if taken.len() > 1 {
                // Several at once are the start of a burst.
                sleep(GATHER_DELAY).await;
                while taken.len() < NODE_WRITES_BATCH_MAX
                    && let Ok(write) = queue.try_recv()
                {
                    taken.push(write);
                }
            }
        } else {
            sleep(RETRY_DELAY).await;
        }
        taken.retain(|write| is_still_needed(leadership, write));
        taken = write(leadership, std::mem::take(&mut taken)).await;
    }
}

/// Whether the write is still needed: a lost node may be back.
fn is_still_needed(leadership: &Leadership, write: &NodeWrite) -> bool {
    match write.change {
        Some(NodeChange::Down(_)) => leadership.liveness.lock().is_down(&write.node),
        Some(NodeChange::Held(_)) => leadership.liveness.lock().is_silent(&write.node),
        Some(NodeChange::Unknown) => leadership.liveness.lock().is_unknown(&write.node),
        _ => true,
    }
}

/// Writes a batch and sends the results. Returns the writes to retry.
async fn write(leadership: &Leadership, writes: Vec<NodeWrite>) -> Vec<NodeWrite> {
    let each = |tx: &mut Tx, write: &NodeWrite| apply(tx, write.node, write.change.as_ref());
    let results = leadership.store.batch_of_any_size(&writes, each).await;
    // Only a commit proves the leadership. Unchanged nodes need a read barrier.
    let unproven = |(write, result): (&NodeWrite, &Result<bool, _>)| {
        write.done.is_some() && *result == Ok(false)
    };
    let proof = if writes.iter().zip(&results).any(unproven) {
        leadership.group.read_barrier().await.map_err(|e| WriteError::Store(e.to_string()))
    } else {
        Ok(())
    };
    let mut again = Vec::new();
    for (write, result) in writes.into_iter().zip(results) {
        let result = match result {
            Ok(true) => Ok(()),
            Ok(false) => proof.clone(),
            Err(UpdateError::Aborted(StoreError::NotFound { .. })) => Err(WriteError::NotFound),
            Err(error) => Err(WriteError::Store(error.to_string())),
        };
        match write.done {
            Some(done) => {
                // The caller may have cancelled its call.
                let _ = done.send(result);
            }
            None if matches!(result, Err(WriteError::Store(_))) => again.push(write),
            None => {}
        }
    }
    again
}

/// Applies the change. Returns whether anything was written.
pub(super) fn apply(
    tx: &mut Tx,
    node: NodeId,
    change: Option<&NodeChange>,
) -> Result<bool, StoreError> {
    let Some(change) = change else { return Ok(false) };
    let Some(stored) = tx.get::<Node>(&node).map(Arc::clone) else {
        return Err(StoreError::NotFound { kind: Kind::Node, id: node.to_string() });
    };
    let wrote_keys = key_steps::note_return(tx, &stored, change)?;
    match changed(&stored, change) {
        None => Ok(wrote_keys),
        Some(node) => tx.update(node).map(|_| true),
    }
}
