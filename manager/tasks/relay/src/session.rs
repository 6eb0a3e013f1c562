//! The sessions of the workers that are connected to this manager.

use std::sync::{Arc, OnceLock};

use dashmap::DashMap;
use parking_lot::Mutex;
use skep_api::Caller;
use skep_proto::ids::SessionId;

use crate::reports::Reports;

/// The state that the relay needs to resume a worker's session.
pub struct Session {
    pub worker: Caller,
    /// Known once the worker has asked for its assignments.
    pub id: OnceLock<SessionId>,
    pub reports: Arc<Mutex<Reports>>,
}

impl Session {
    pub fn new(worker: Caller) -> Arc<Session> {
        Arc::new(Session { worker, id: OnceLock::new(), reports: Arc::default() })
    }
}

/// A node's ID and address. Its last connection may still be open beside a new one.
type Connection = (Arc<str>, Arc<str>);

fn connection(worker: &Caller) -> Connection {
    (worker.node_id.clone(), worker.remote_addr.clone())
}

/// The open session of each connection.
#[derive(Default)]
pub struct Sessions(DashMap<Connection, Arc<Session>>);

impl Sessions {
    /// Replaces an earlier session of the connection.
    pub fn open(&self, session: Arc<Session>) {
        self.0.insert(connection(&session.worker), session);
    }

    pub fn close(&self, session: &Arc<Session>) {
        self.0.remove_if(&connection(&session.worker), |_, open| Arc::ptr_eq(open, session));
    }

    pub fn of(&self, worker: &Caller) -> Option<Arc<Session>> {
        self.0.get(&connection(worker)).map(|session| session.clone())
    }

    pub fn is_open(&self, session: &Arc<Session>) -> bool {
        self.of(&session.worker).is_some_and(|open| Arc::ptr_eq(&open, session))
    }
}
