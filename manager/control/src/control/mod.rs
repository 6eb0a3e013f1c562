//! The Control service: the operator's view of the cluster's objects, with the validation of what
//! comes in.
//!
//! One file per kind of object. A method checks its request ([`validate`]), then runs one
//! transaction in which everything that it decided on is asked again: whether names and ports are
//! free, references exist, nothing uses what is removed. So a failed call leaves nothing behind,
//! and two calls cannot both win. Reads wait for a read barrier of the raft group, so they see
//! every write that was acknowledged before. Replies carry no secret (`redact`).
//!
//! Only the leader serves these methods; on other managers the gateway passes the calls on.

mod ca_change;
mod cluster;
pub mod errors;
mod extension;
mod filters;
pub mod network;
mod network_status;
mod node;
mod pages;
pub mod payload;
pub mod redact;
mod resource;
mod rpc;
pub mod service;
mod task;
#[cfg(test)]
mod tests;
mod usage;
pub mod validate;
mod volume;

use std::sync::Arc;

use parking_lot::Mutex;
use rand::Rng;
use skep_plugin_client::Plugins;
use skep_proto::{
    ids::Id,
    swarmkit::{Meta, Version},
};
use skep_raft_group::RaftGroup;
use skep_store::{By, Object, Store, Tables, Tx, View};
use tonic::{Request, Response, Status};

pub use ca_change::{CaChange, CaChangeError};
use errors::ControlError;
pub use service::{prospective, status as service_status};

use crate::{
    origin::{Author, Origin},
    query::QueryPool,
};

/// Maximum concurrent queries that visit many objects, as in the other services.
const QUERIES_MAX: usize = 2;

/// Maximum objects that a query visits on an async thread. It takes about a millisecond.
const INLINE_VISITS_MAX: usize = 1000;

/// The Control service. Cheap to clone; all clones are one service.
#[derive(Clone)]
pub struct ControlService {
    shared: Arc<Shared>,
    /// The origin of the current call. It is set in the clone of the service that the handler gets.
    origin: Option<Origin>,
    author: Author,
}

/// Shared as a whole, because each request clones the service.
#[derive(Clone)]
struct Shared {
    store: Store,
    group: Arc<dyn RaftGroup>,
    ca: Arc<dyn CaChange>,
    rng: Arc<Mutex<Box<dyn Rng + Send>>>,
    /// Queries that visit many objects.
    queries: QueryPool,
    plugins: Plugins,
}

impl ControlService {
    /// A service over the store and the raft group. `ca` decides about new roots; ids of new
    /// objects come from `rng`. Times of objects are those of the store's clock.
    pub fn new(
        store: Store,
        group: Arc<dyn RaftGroup>,
        ca: Arc<dyn CaChange>,
        rng: impl Rng + Send + 'static,
    ) -> ControlService {
        let queries = QueryPool::new(store.clone(), group.clone(), QUERIES_MAX);
        let shared = Shared {
            store,
            group,
            ca,
            rng: Arc::new(Mutex::new(Box::new(rng))),
            queries,
            plugins: Plugins::default(),
        };
        ControlService { shared: Arc::new(shared), origin: None, author: Author::default() }
    }

    /// Returns this service with plugins, so that it accepts secrets that use their drivers.
    #[must_use]
    pub fn with_plugins(self, plugins: Plugins) -> ControlService {
        ControlService {
            shared: Arc::new(Shared { plugins, ..Shared::clone(&self.shared) }),
            ..self
        }
    }

    /// Returns a copy of this service without read barriers. It reads on any manager and without a
    /// quorum, but may miss recent writes.
    pub fn stale(&self) -> ControlService {
        let shared = Shared { queries: self.shared.queries.stale(), ..Shared::clone(&self.shared) };
        ControlService { shared: Arc::new(shared), ..self.clone() }
    }

    /// Returns a copy of the service that carries the origin and the author of this request.
    fn for_request<T>(&self, request: &Request<T>) -> ControlService {
        ControlService {
            shared: self.shared.clone(),
            origin: Origin::of(request),
            author: Author::of(request),
        }
    }

    /// A view that holds every write acknowledged before the call.
    async fn read(&self) -> Result<View, ControlError> {
        self.shared.queries.read_barrier().await?;
        Ok(self.shared.store.view())
    }

    /// Computes an answer on a view that holds every write acknowledged before the call. If it
    /// `visits` many objects, that happens on a blocking thread and only a few times at once, so
    /// that heartbeats and writes need not wait for lists.
    async fn query<R: Send + 'static>(
        &self,
        visits: usize,
        compute: impl FnOnce(&Tables) -> Result<R, ControlError> + Send + 'static,
    ) -> Result<Response<R>, Status> {
        if visits > INLINE_VISITS_MAX {
            return self.shared.queries.run(move |view: View| compute(&view)).await;
        }
        let view = self.read().await?;
        Ok(Response::new(compute(&view)?))
    }

    /// Counts the objects that an index query visits, as far as [`query`](Self::query) needs to
    /// know.
    fn visits<T: Object>(&self, by: By) -> usize {
        self.shared.store.view().count_up_to::<T>(by, INLINE_VISITS_MAX + 1)
    }

    /// Runs one transaction. When the future is dropped the write may still happen.
    async fn write<R>(
        &self,
        transaction: impl FnOnce(&mut Tx) -> Result<R, ControlError>,
    ) -> Result<R, ControlError> {
        let result = self.shared.store.update(transaction).await?;
        tracing::debug!(origin = self.origin.as_ref().map(Origin::to_string), "write committed");
        Ok(result)
    }

    /// Runs one transaction, if the user may make the request on the state that it changes.
    async fn write_checked<R>(
        &self,
        request: &impl skep_access::Request,
        transaction: impl FnOnce(&mut Tx) -> Result<R, ControlError>,
    ) -> Result<R, ControlError> {
        self.write(|tx| {
            self.author.check(tx, request)?;
            transaction(tx)
        })
        .await
    }

    /// An id for a new object.
    fn new_id(&self) -> String {
        Id::random(&mut *self.shared.rng.lock()).to_string()
    }
}

/// Returns the object with the ID from a request. Fails if the ID is empty or unknown.
pub fn wanted<'a, T: Object>(tables: &'a Tables, id: &str) -> Result<&'a Arc<T>, ControlError> {
    if id.is_empty() {
        return Err(ControlError::argument(format!("the id of the {} must be provided", T::KIND)));
    }
    tables.get_text::<T>(id).ok_or_else(|| ControlError::not_found(T::KIND, id))
}

/// Returns the typed ID for `id`. Fails if no such object is stored.
pub fn stored<T: Object>(tables: &Tables, id: &str) -> Result<T::Id, ControlError> {
    let found = tables.get_text::<T>(id).and_then(|object| object.id().parse::<Id>().ok());
    found.map(T::Id::from).ok_or_else(|| ControlError::not_found(T::KIND, id))
}

/// Parses the ID of a stored object.
fn id_of<T: Object>(object: &T) -> Result<T::Id, ControlError> {
    let id = object.id().parse::<Id>();
    id.map(T::Id::from).map_err(|_| ControlError::not_found(T::KIND, object.id()))
}

/// A copy of the object with this id that carries the version which the client read, so that the
/// store refuses it when the object has changed since.
fn at_version<T: Object>(
    tables: &Tables,
    id: &str,
    version: Option<Version>,
) -> Result<T, ControlError> {
    let mut object = T::clone(wanted(tables, id)?);
    let Some(version) = version else {
        return Err(ControlError::argument(format!(
            "the version of the {} must be provided: the one that the change is based on",
            T::KIND
        )));
    };
    object.set_meta(Meta { version: Some(version), ..object.meta().copied().unwrap_or_default() });
    Ok(object)
}
