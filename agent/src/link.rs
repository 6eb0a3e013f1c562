//! A node's links to all managers. They carry its usage reports, and the managers' calls to its
//! containers.
//!
//! A link depends neither on the session nor on the leader, so any manager reaches the node
//! directly.

use std::{collections::BTreeMap, future::pending, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use skep_proto::skep::{NodeCommand, NodeReport, node_links_client::NodeLinksClient};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};
use tokio_stream::wrappers::WatchStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Code, Status, transport::Channel};

use crate::{Dial, Remote};

/// The interval between a node's reports.
pub const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// The delay before the next attempt doubles from the first value to the second.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(100);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(5);
/// The delay for a stock manager, which may be replaced.
const UNSUPPORTED_DELAY: Duration = Duration::from_secs(30);

/// Answers a call of the manager at an address, to which the link has this channel. The future is
/// dropped when the call is over.
pub type Answer = Arc<dyn Fn(NodeCommand, &str, Channel) -> BoxFuture<'static, ()> + Send + Sync>;

/// The configuration of a node's links.
#[derive(Clone)]
pub struct LinkConfig {
    /// Connects to a manager.
    pub dial: Arc<dyn Dial>,
    /// The node's current report. Each new value is sent to all managers.
    pub reports: watch::Receiver<NodeReport>,
    /// Handles the calls that managers make to this node.
    pub answer: Answer,
    /// Seed of the random delays.
    pub seed: u64,
}

/// Keeps a link to each of the managers. One that leaves the list loses its link and its calls.
/// Safe to drop.
pub async fn run(mut managers: watch::Receiver<Vec<Remote>>, config: LinkConfig) {
    let mut links = BTreeMap::new();
    managers.mark_changed();
    while managers.changed().await.is_ok() {
        let addrs: Vec<String> =
            managers.borrow_and_update().iter().map(|manager| manager.addr.clone()).collect();
        links.retain(|addr, _| addrs.contains(addr));
        for addr in addrs {
            links.entry(addr.clone()).or_insert_with(|| {
                AbortOnDropHandle::new(tokio::spawn(keep_linked(addr, config.clone())))
            });
        }
    }
    pending().await
}

async fn keep_linked(addr: String, config: LinkConfig) {
    let (mut rng, mut delay) = (StdRng::seed_from_u64(config.seed), RETRY_DELAY_MIN);
    loop {
        let started = Instant::now();
        let ended = serve(&addr, &config).await;
        tracing::debug!(manager = addr, ?ended, "no link to a manager; retrying");
        delay = match ended {
            Err(status) if status.code() == Code::Unimplemented => UNSUPPORTED_DELAY,
            _ if started.elapsed() > UNSUPPORTED_DELAY => RETRY_DELAY_MIN,
            _ => RETRY_DELAY_MAX.min(delay * 2),
        };
        sleep(delay.mul_f64(rng.random_range(0.5..1.0))).await;
    }
}

async fn serve(addr: &str, config: &LinkConfig) -> Result<(), Status> {
    let channel =
        config.dial.dial(addr).await.map_err(|error| Status::unavailable(error.to_string()))?;
    // The stream of reports would keep the connection open after this future was dropped.
    let (reports, abort) = futures::stream::abortable(WatchStream::new(config.reports.clone()));
    let _abort = AbortOnDrop(abort);
    let mut commands = NodeLinksClient::new(channel.clone()).link(reports).await?.into_inner();
    let mut calls = BTreeMap::new();
    while let Some(command) = commands.message().await? {
        match command.call {
            Some(_) => calls.insert(
                command.call_id,
                AbortOnDropHandle::new(tokio::spawn((config.answer)(
                    command,
                    addr,
                    channel.clone(),
                ))),
            ),
            None => calls.remove(&command.call_id),
        };
    }
    Ok(())
}

struct AbortOnDrop(futures::stream::AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}
