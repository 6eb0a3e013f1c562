//! Repeats the answers to a proxy's polls until the store changes.
//!
//! Every few seconds, Traefik asks for all services, for the tasks of each, and for the node of
//! each task. It also asks for the version, for which the engine starts two programs. With this
//! cache, such a poll costs one read barrier. Only clients of the discovery socket use it, because
//! they all have the same rights.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
    time::Duration,
};

use axum::{
    body::{Body, HttpBody as _, to_bytes},
    extract::Request,
    response::{IntoResponse as _, Response},
};
use bytes::Bytes;
use http::{Method, StatusCode, header::CONTENT_TYPE};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{error::ApiError, version::ApiVersion};
use crate::backend::StoreVersion;

/// One read barrier counts for the requests of this time, which are those of one poll.
const BARRIER_INTERVAL: Duration = Duration::from_millis(100);
/// The store does not have whether a manager is reachable, so answers also expire.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(600);
/// The maximum size of the cache. It is enough for the polls of a few thousand tasks.
const BYTES_MAX: usize = 8 << 20;

/// The API version, path and query of a request that can be cached.
#[derive(PartialEq, Eq, Hash)]
pub struct Key(String);

impl Key {
    pub fn of(request: &Request) -> Option<Key> {
        let path = request.uri().path();
        // An engine of another version describes its node again, which changes the store.
        let is_polled = matches!(path, "/services" | "/tasks" | "/networks" | "/version")
            || path.starts_with("/nodes/");
        let version = request.extensions().get::<ApiVersion>()?;
        (is_polled && request.method() == Method::GET)
            .then(|| Key(format!("{version} {}", request.uri())))
    }
}

/// Marks a response that must not be repeated.
#[derive(Clone, Copy)]
pub struct NotCached;

#[derive(Default)]
pub struct PollCache(Mutex<Option<Answers>>);

/// The answers for one version of one store.
struct Answers {
    store: Weak<dyn StoreVersion>,
    version: u64,
    created_at: Instant,
    /// When the last successful read barrier began.
    barrier_at: Option<Instant>,
    bodies: HashMap<Key, Bytes>,
    bytes: usize,
}

impl Answers {
    fn new(store: &Arc<dyn StoreVersion>, version: u64) -> Answers {
        Answers {
            store: Arc::downgrade(store),
            version,
            created_at: Instant::now(),
            barrier_at: None,
            bodies: HashMap::new(),
            bytes: 0,
        }
    }

    fn are_for(&self, store: &Arc<dyn StoreVersion>, version: u64) -> bool {
        self.store.ptr_eq(&Arc::downgrade(store))
            && self.version == version
            && self.created_at.elapsed() < EXPIRY_INTERVAL
    }
}

impl PollCache {
    /// Returns the cached response, or else that of `handler`.
    pub async fn answer(
        &self,
        store: &Arc<dyn StoreVersion>,
        key: Key,
        handler: impl Future<Output = Response>,
    ) -> Response {
        if let Some(body) = self.get(store, &key).await {
            return json(body);
        }
        // Read first: the answer may be newer than its version, but never older.
        let version = store.version();
        let response = handler.await;
        let fits = response.size_hint().exact().is_some_and(|size| size <= BYTES_MAX as u64);
        let is_marked = response.extensions().get::<NotCached>().is_some();
        if response.status() != StatusCode::OK || is_marked || !fits {
            return response;
        }
        match to_bytes(response.into_body(), BYTES_MAX).await {
            Ok(body) => {
                self.insert(store, version, key, &body);
                json(body)
            }
            Err(error) => ApiError::unclassified(error.to_string()).into_response(),
        }
    }

    async fn get(&self, store: &Arc<dyn StoreVersion>, key: &Key) -> Option<Bytes> {
        let (body, barrier_at) = self.with_current(store, |answers| {
            Some((answers.bodies.get(key)?.clone(), answers.barrier_at))
        })?;
        if barrier_at.is_some_and(|at| at.elapsed() < BARRIER_INTERVAL) {
            return Some(body);
        }
        let began = Instant::now();
        if store.catch_up().await.is_err() {
            // The other requests of the poll must not wait for the same timeout.
            *self.0.lock() = None;
            return None;
        }
        self.with_current(store, |answers| {
            answers.barrier_at = Some(began);
            answers.bodies.get(key).cloned()
        })
    }

    /// Uses the answers, if they are for the store's present version.
    fn with_current<T>(
        &self,
        store: &Arc<dyn StoreVersion>,
        use_them: impl FnOnce(&mut Answers) -> Option<T>,
    ) -> Option<T> {
        let mut answers = self.0.lock();
        use_them(answers.as_mut().filter(|answers| answers.are_for(store, store.version()))?)
    }

    fn insert(&self, store: &Arc<dyn StoreVersion>, version: u64, key: Key, body: &[u8]) {
        let mut answers = self.0.lock();
        answers.take_if(|answers| !answers.are_for(store, version));
        let answers = answers.get_or_insert_with(|| Answers::new(store, version));
        let bytes = answers.bytes + key.0.len() + body.len();
        if bytes <= BYTES_MAX {
            answers.bytes = bytes;
            answers.bodies.insert(key, Bytes::copy_from_slice(body));
        }
    }
}

fn json(body: Bytes) -> Response {
    ([(CONTENT_TYPE, "application/json")], Body::from(body)).into_response()
}

#[cfg(test)]
mod tests;
