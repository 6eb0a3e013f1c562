//! The stream of a session: sends a message when the node or the cluster information changes.

use std::sync::Arc;

use futures::{StreamExt, future::OptionFuture, stream, stream::BoxStream};
use skep_api::{Disconnect, OnDisconnect};
use skep_proto::{
    skep::NetworkKeyId,
    swarmkit::{Meta, Node, SessionMessage},
};
use skep_records::engine_keys;
use skep_store::Tables;
use tokio::{sync::watch, time::timeout};
use tonic::Status;

use super::{
    gossip_contacts::Contacts,
    key_steps,
    leadership::Leadership,
    session_message::ClusterInfo,
    sessions::{End, OpenStream, Session, Signal},
    timing::KEYS_TIMEOUT,
};

/// A response stream.
pub(super) type Messages<T> = BoxStream<'static, Result<T, Status>>;

struct SessionStream {
    leadership: Arc<Leadership>,
    session: Arc<Session>,
    _open: OpenStream,
    signal: watch::Receiver<Signal>,
    cluster_info: watch::Receiver<Arc<ClusterInfo>>,
    // Version of the node object and cluster information of the last message.
    sent: Option<(Option<u64>, Arc<ClusterInfo>)>,
    over: Option<End>,
    /// The contents of the last message, apart from the managers.
    contacts: Option<Box<Contacts>>,
    /// The keys of the last message, while the engine catches up with missed rotations.
    key_step: Option<Vec<NetworkKeyId>>,
}

/// Streams a session's messages: one at once, and one whenever the node object, the managers, the
/// keys or the root CA change. The stream ends with the reason why the session ended.
pub(super) fn session(
    leadership: Arc<Leadership>,
    session: Arc<Session>,
    on_disconnect: Option<&OnDisconnect>,
) -> Messages<SessionMessage> {
    if let Some(on_disconnect) = on_disconnect {
        let (leadership, session) = (Arc::downgrade(&leadership), session.clone());
        on_disconnect.call(move |disconnect| {
            if let Some(leadership) =
                leadership.upgrade().filter(|_| disconnect != Disconnect::Forwarder)
            {
                // The node opens another session at once, if it is alive.
                session.heartbeat.missing(leadership.listened());
            }
        });
    }
    let (signal, cluster_info) = (session.signal(), leadership.cluster_info.subscribe());
    let state = SessionStream {
        leadership,
        _open: session.open_stream(),
        session,
        signal,
        cluster_info,
        sent: None,
        over: None,
        contacts: None,
        key_step: None,
    };
    stream::unfold(Some(state), |state| async { state?.next().await }).boxed()
}

impl SessionStream {
    async fn next(mut self) -> Option<(Result<SessionMessage, Status>, Option<SessionStream>)> {
        if let Some(end) = self.over {
            return Some((Err(end.into()), None));
        }
        // The futures are boxed, because each of thousands of streams would have their size.
        if let Some(contacts) = self.contacts.take() {
            Box::pin(contacts.used()).await;
            self.sent = None;
        } else if self.sent.is_none() {
            // A new cluster briefly has no network keys, and engines fail without them.
            let keys = self.cluster_info.wait_for(|cluster_info| !cluster_info.keys.is_empty());
            let _ = timeout(KEYS_TIMEOUT, keys).await;
            let contacts = Box::pin(Contacts::for_node(&self.leadership, self.session.node));
            self.contacts = contacts.await.map(Box::new);
        }
        loop {
            let end = self.signal.borrow_and_update().end;
            let cluster_info = self.cluster_info.borrow_and_update().clone();
            let view = self.leadership.store.view();
            let node = view.get::<Node>(&self.session.node);
            let key_step =
                engine_keys::get(&view, self.session.node.as_str()).map(|record| record.keys);
            match (end, node) {
                (None, Some(node)) => {
                    let looked_at = (version(node.meta.as_ref()), cluster_info.clone());
                    if self.sent.as_ref() != Some(&looked_at) || self.key_step != key_step {
                        self.key_step = key_step;
                        let mut message = self.message(&cluster_info, &view, node);
                        message.managers.extend(
                            self.contacts.iter().flat_map(|contacts| contacts.peers.clone()),
                        );
                        self.session.load_balancers.lock().announce(node);
                        self.sent = Some(looked_at);
                        return Some((Ok(message), Some(self)));
                    }
                }
                // The agent gets the list of managers once more, to find another one.
                (Some(End::Stopped), Some(node)) => {
                    self.key_step = key_step;
                    let message = self.message(&cluster_info, &view, node);
                    self.over = Some(End::Stopped);
                    return Some((Ok(message), Some(self)));
                }
                (Some(end), _) => return Some((Err(end.into()), None)),
                (None, None) => return Some((Err(End::NotRegistered.into()), None)),
            }
            drop(view);
            let (store, session) = (&self.leadership.store, &*self.session);
            let advance = self.key_step.as_deref();
            let advance = advance.map(|sent| Box::pin(key_steps::advance(store, session, sent)));
            // `self` holds the senders, so they are alive.
            tokio::select! {
                _ = self.signal.changed() => {}
                _ = self.cluster_info.changed() => {}
                Some(()) = OptionFuture::from(advance) => {}
            }
        }
    }

    fn message(&self, cluster_info: &ClusterInfo, tables: &Tables, node: &Node) -> SessionMessage {
        let mut message = cluster_info.message(&self.session.id, node);
        if let Some(step) = &self.key_step {
            message.network_bootstrap_keys = key_steps::keys(tables, step);
        }
        message
    }
}

fn version(meta: Option<&Meta>) -> Option<u64> {
    meta?.version.as_ref().map(|version| version.index)
}
