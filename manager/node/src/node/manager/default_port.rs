//! After a takeover, a manager also listens on the default port, which scripts and tools assume.
//!
//! The engine needs that port again if an undo promotes it. An undo first ends fast timing, and
//! that closes the port here.

use std::{net::IpAddr, sync::Arc, time::Duration};

use skep_api::RemoteListener;
use skep_ca::SecurityConfig;
use skep_control::raft_timing;
use skep_objects::node::desired_role;
use skep_proto::{
    pairing::partner_id,
    swarmkit::{Node, NodeRole},
};
use skep_raft_group::RaftGroup;
use skep_relay::Relay;
use skep_store::{Kind, Selector, Store, Tables};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::info;

use crate::{access::port::UserPort, config::MANAGER_PORT};

/// Delay while there is no leader, or another program has the port.
const RETRY_DELAY: Duration = Duration::from_secs(1);

pub struct DefaultPort {
    pub ip: IpAddr,
    pub security: SecurityConfig,
    pub store: Store,
    pub group: Arc<dyn RaftGroup>,
    pub relay: Relay,
    pub users: Arc<UserPort>,
}

impl DefaultPort {
    /// Listens while the engine has no use for the port. Never returns; safe to drop.
    pub async fn run(self) {
        loop {
            self.wait_until(|tables| self.is_free(tables)).await;
            let Some(listener) = self.bind().await else {
                sleep(RETRY_DELAY).await;
                continue;
            };
            info!(port = MANAGER_PORT, "also listening on the default port");
            let closing = CancellationToken::new();
            let _close_on_drop = closing.clone().drop_guard();
            tokio::spawn(
                listener.with_users(self.users.clone()).serve(self.relay.clone(), closing),
            );
            self.wait_until(|tables| !self.is_free(tables)).await;
            info!(port = MANAGER_PORT, "leaving the default port to the Docker Engine");
        }
    }

    async fn bind(&self) -> Option<RemoteListener> {
        // A manager that is behind may not know of an undo.
        self.group.read_barrier().await.ok().filter(|_| self.is_free(&self.store.view()))?;
        let tls = Arc::new(self.security.clone());
        RemoteListener::bind((self.ip, MANAGER_PORT).into(), tls).await.ok()
    }

    fn is_free(&self, tables: &Tables) -> bool {
        let own = tables.get::<Node>(&self.security.identity().node_id);
        let engine = own.and_then(|daemon| tables.get_text::<Node>(partner_id(daemon)?));
        raft_timing::is_fast(tables)
            && engine.is_some_and(|engine| {
                engine.role() == NodeRole::Worker && desired_role(engine) == NodeRole::Worker
            })
    }

    async fn wait_until(&self, holds: impl Fn(&Tables) -> bool) {
        loop {
            let (view, mut watcher) =
                self.store.watch(Selector::kinds(&[Kind::Cluster, Kind::Node]));
            if holds(&view) {
                return;
            }
            drop(view);
            let _ = watcher.next().await;
        }
    }
}
