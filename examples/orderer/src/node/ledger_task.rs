//! Writes the ledger, and fetches missing blocks from other orderers.

use std::{sync::Arc, time::Duration};

use tonic::Status;

use super::{
    connections::Connections,
    context::{NodeContext, Waiter},
};
use crate::{
    core::{
        chain::{Header, LedgerBlock},
        ledger_sync::{LedgerSyncError, Work},
    },
    ledger::{Ledger, LedgerError},
    machine::Shared,
    wire::RangeRequest,
};

/// Delay after no orderer could help.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Timeout for the next message of a peer.
const STALL: Duration = Duration::from_secs(5);
/// Maximum bytes of fetched blocks per write, unless a single block is larger.
const FETCH_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Why an orderer must stop.
#[derive(Debug, thiserror::Error)]
pub enum LedgerTaskError {
    /// The ledger and the chain contradict each other.
    #[error(transparent)]
    LedgerSync(#[from] LedgerSyncError),
    /// The disk failed.
    #[error(transparent)]
    Ledger(#[from] LedgerError),
    /// The writing thread has panicked.
    #[error("the ledger's thread failed: {0}")]
    Thread(String),
}

/// Runs until the orderer must stop. Returns the reason.
pub async fn run(
    shared: Arc<Shared<Waiter, NodeContext>>,
    connections: Arc<Connections>,
    mut ledger: Ledger,
) -> LedgerTaskError {
    loop {
        let work = match shared.work() {
            Ok(Some(work)) => work,
            Ok(None) => {
                shared.context.ledger_work.notified().await;
                continue;
            }
            Err(error) => return error.into(),
        };

        match work {
            Work::Write(blocks) => {
                let writing = tokio::task::spawn_blocking(move || {
                    let outcome = ledger.append(&blocks);
                    (ledger, outcome)
                });
                match writing.await {
                    Ok((same, Ok(()))) => ledger = same,
                    Ok((_, Err(error))) => return error.into(),
                    Err(error) => return LedgerTaskError::Thread(error.to_string()),
                }
                if let Some(tip) = ledger.tip() {
                    shared.context.ledger_grew(tip.header.number + 1);
                    let now = shared.context.now();
                    shared.update(|orderer| orderer.wrote(now, tip));
                }
            }
            Work::Headers { from, through } => {
                tracing::info!("fetching the missing blocks {from} to {through}");
                if !fetch(&shared, &connections, from, through, false).await {
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
            Work::Blocks { from, through } => {
                if !fetch(&shared, &connections, from, through, true).await {
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        }
    }
}

/// Asks the other orderers in turn. Returns whether one could help.
async fn fetch(
    shared: &Shared<Waiter, NodeContext>,
    connections: &Connections,
    from: u64,
    through: u64,
    blocks: bool,
) -> bool {
    for addr in connections.others() {
        let outcome = if blocks {
            pull_blocks(shared, connections, &addr, from, through).await
        } else {
            pull_headers(shared, connections, &addr, from, through).await
        };
        match outcome {
            Ok(()) => return true,
            Err(status) => {
                tracing::debug!("{addr} cannot help with blocks {from} to {through}: {status}");
            }
        }
    }
    tracing::info!("no orderer has blocks {from} to {through}; trying again");
    false
}

async fn next<T>(stream: &mut tonic::Streaming<T>) -> Result<Option<T>, Status> {
    let next = tokio::time::timeout(STALL, stream.message()).await;
    next.map_err(|_| Status::deadline_exceeded("timed out"))?
}

async fn pull_headers(
    shared: &Shared<Waiter, NodeContext>,
    connections: &Connections,
    addr: &str,
    from: u64,
    through: u64,
) -> Result<(), Status> {
    let asking = async { connections.dial(addr)?.headers(RangeRequest { from, through }).await };
    let asked = tokio::time::timeout(STALL, asking).await;
    let asked = asked.map_err(|_| Status::deadline_exceeded("no answer"))?;
    let mut stream = asked?.into_inner();
    let mut headers = Vec::new();
    while let Some(header) = next(&mut stream).await? {
        let header = Header::from_wire(&header);
        headers.push(header.ok_or_else(|| Status::data_loss("a header has no hashes"))?);
        if headers.len() as u64 > through - from + 1 {
            return Err(Status::data_loss("it sent more than requested"));
        }
    }
    let taken = shared.update(|orderer| orderer.headers(&headers));
    taken.map_err(|error| Status::data_loss(error.to_string()))
}

async fn pull_blocks(
    shared: &Shared<Waiter, NodeContext>,
    connections: &Connections,
    addr: &str,
    from: u64,
    through: u64,
) -> Result<(), Status> {
    let asking = async { connections.dial(addr)?.blocks(RangeRequest { from, through }).await };
    let asked = tokio::time::timeout(STALL, asking).await;
    let asked = asked.map_err(|_| Status::deadline_exceeded("no answer"))?;
    let mut stream = asked?.into_inner();
    let (mut blocks, mut bytes) = (Vec::new(), 0);
    while bytes < FETCH_BYTES_MAX
        && let Some(block) = next(&mut stream).await?
    {
        let ledger_block =
            LedgerBlock::from_wire(block).map_err(|error| Status::data_loss(error.to_string()))?;
        bytes += ledger_block.block.data_bytes().max(1);
        blocks.push(ledger_block);
    }
    if blocks.is_empty() {
        return Err(Status::not_found("it sent no blocks"));
    }
    let taken = shared.update(|orderer| orderer.fetched(blocks));
    taken.map_err(|error| Status::data_loss(error.to_string()))
}
