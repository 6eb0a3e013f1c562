//! The main loop of a manager: it follows the cluster's settings, and runs the control loops while
//! it leads.

use std::sync::Arc;

use skep_api::ChannelPool;
use skep_ca::KeyFile;
use skep_raft::{NodeHandle, StopReason};
use skep_store::Store;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::{
    address, error::chain, identity::NodeIdentity, lock, machine::Leadership, manager::ManagerExit,
    timing, watchdog::Watchdog,
};
use crate::leader::{self, LeaderContext};

/// Applies the cluster's settings to this manager, whether it leads or not.
pub struct SettingsSync {
    /// The raft node.
    pub raft: NodeHandle,
    /// The objects, the cluster's settings among them.
    pub store: Store,
    /// Certificate and key on disk.
    pub key_file: KeyFile,
    /// Connections to the other managers.
    pub pool: ChannelPool,
    /// The identity for the gateway.
    pub identity: Arc<NodeIdentity>,
    /// `host:port` for the others.
    pub advertise: String,
    /// Gets the original's address if the leader refuses this manager as a clone.
    pub original: watch::Sender<Option<String>>,
}

impl SettingsSync {
    async fn run(&self) {
        tokio::join!(
            timing::follow(&self.store, &self.raft),
            lock::follow(&self.store, &self.raft, &self.key_file),
            address::follow(
                &self.raft,
                &self.pool,
                &self.identity,
                &self.advertise,
                &self.original
            ),
        );
    }
}

/// Runs until the manager ends: the control loops while it leads, and the sync of settings.
/// At `stop`, a leader hands its leadership over.
pub async fn run(
    following: SettingsSync,
    context: LeaderContext,
    mut leadership: watch::Receiver<Leadership>,
    watchdog: Watchdog,
    stop: CancellationToken,
) -> ManagerExit {
    let raft = following.raft.clone();
    let leading = async {
        loop {
            let leads = *leadership.borrow_and_update();
            match leads {
                None => {
                    if leadership.changed().await.is_err() {
                        return;
                    }
                }
                Some(_) => {
                    info!("this manager is now the leader");
                    let lost = async {
                        // The number also changes if this manager lost leadership and regained it.
                        let _ = leadership.wait_for(|now| *now != leads).await;
                    };
                    tokio::select! {
                        () = lost => {}
                        name = leader::lead(context.clone()) => {
                            warn!(name, "a control loop returned unexpectedly; restarting all loops");
                        }
                    }
                    info!("this manager is no longer the leader");
                }
            }
        }
    };

    let ended = raft.stopped();
    let reason = tokio::select! {
        reason = ended => reason,
        () = stop.cancelled() => hand_over(&raft).await,
        () = async { tokio::join!(following.run(), leading, watchdog.feed()); } => raft.stopped().await,
    };
    stop.cancel();

    match reason {
        StopReason::Asked => ManagerExit::Stopped,
        StopReason::Removed => ManagerExit::Removed,
        reason if reason.has_lost_entries() => ManagerExit::LostEntries(chain(&reason)),
        other => ManagerExit::Failed(chain(&other)),
    }
}

/// Stops the raft node; a leader hands leadership over first.
async fn hand_over(raft: &NodeHandle) -> StopReason {
    let led = raft.status().leads();
    let reason = raft.stop(true).await;
    if led {
        let status = raft.status();
        match status.leader.filter(|leader| *leader != status.own) {
            Some(leader) => info!(%leader, "leadership is handed over"),
            None => warn!("nobody took leadership over before this manager stopped"),
        }
    }
    reason
}
