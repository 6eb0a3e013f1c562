//! Changes of the swarm, from the past and live, in one stream without a gap.
//!
//! The manager replays the changes that it still holds and continues with those that it commits;
//! `window` selects those between two times.

mod event;
mod records;
mod volumes;
mod window;

use std::{
    collections::VecDeque,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use skep_proto::{
    prost_types::Timestamp,
    swarmkit::{
        self, Meta, Version, WatchActionKind, WatchMessage, WatchRequest, watch_request::WatchEntry,
    },
};
use tokio::time::timeout;
use tonic::{Code, Status, Streaming};

pub use self::event::ObjectEvent;
use self::window::Window;
use crate::backend::Backend;

/// The kinds of objects that can be watched.
pub const KINDS: [&str; 14] = [
    "node",
    "service",
    "network",
    "task",
    "cluster",
    "secret",
    "config",
    "extension",
    "volume",
    records::REVISION,
    records::RUN,
    records::AUTOSCALE,
    volumes::PIN,
    volumes::OPERATION,
];

/// Creations, updates and removals, as the bits of one number.
const EVERY_ACTION: i32 = WatchActionKind::WatchActionCreate as i32
    | WatchActionKind::WatchActionUpdate as i32
    | WatchActionKind::WatchActionRemove as i32;

/// The idle time after which all past changes are assumed to have arrived.
const REPLAY_IDLE_TIMEOUT: Duration = Duration::from_millis(200);

/// Selects the changes to stream.
#[derive(Clone, Debug, Default)]
pub struct Query {
    /// Kinds of objects, of [`KINDS`].
    pub kinds: Vec<String>,
    /// The time of the first change; without it none is replayed.
    pub since: Option<Timestamp>,
    /// The time of the last change; without it the stream does not end.
    pub until: Option<Timestamp>,
}

/// The changes of a query, as they come.
pub struct EventStream {
    stream: Streaming<WatchMessage>,
    until: Option<Timestamp>,
    window: Window,
    ready: VecDeque<ObjectEvent>,
    end: Option<Result<(), EventError>>,
    is_complete: bool,
}

/// Why there are no further changes.
#[derive(Clone, Debug, thiserror::Error)]
pub enum EventError {
    /// The manager ended the stream early.
    #[error("the daemon closed the event stream; run the command again to continue")]
    Closed,
    /// The stream broke.
    #[error(transparent)]
    Broken(#[from] Status),
}

impl EventStream {
    /// Opens the stream at the first change after `since` that the manager still holds.
    pub async fn open(backend: &Backend, query: Query) -> Result<EventStream, Status> {
        let now = SystemTime::now();
        let mut is_complete = true;
        let stream = match &query.since {
            None => watch(backend, &query.kinds, None).await?,
            Some(since) => {
                let versions = versions(backend, since).await?;
                match watch(backend, &query.kinds, Some(versions.before)).await {
                    Err(status) if status.code() == Code::OutOfRange => {
                        is_complete = false;
                        watch_oldest(backend, &query.kinds, &versions.after).await?
                    }
                    opened => opened?,
                }
            }
        };
        Ok(EventStream {
            stream,
            until: query.until,
            window: Window::new(query.since, query.until, now.into()),
            ready: VecDeque::new(),
            end: None,
            is_complete,
        })
    }

    /// Returns whether the manager still held all changes that were asked for.
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Returns the next change, or `None` at the end.
    pub async fn next(&mut self) -> Result<Option<ObjectEvent>, EventError> {
        loop {
            if let Some(event) = self.ready.pop_front() {
                return Ok(Some(event));
            }
            if let Some(end) = &self.end {
                return end.clone().map(|()| None);
            }
            if self.window.is_over() {
                return Ok(None);
            }

            let wait_max = match &self.until {
                _ if self.window.is_replay() => Some(REPLAY_IDLE_TIMEOUT),
                Some(until) => Some(time_until(until) + REPLAY_IDLE_TIMEOUT),
                None => None,
            };
            let message = match wait_max {
                None => Some(self.stream.message().await),
                Some(wait_max) => timeout(wait_max, self.stream.message()).await.ok(),
            };

            match message {
                None => {
                    self.ready.extend(self.window.replayed());
                    if self.until.as_ref().is_some_and(|until| time_until(until).is_zero()) {
                        self.end = Some(Ok(()));
                    }
                }
                Some(Ok(Some(message))) => {
                    for event in message.events {
                        for event in records::events(&event) {
                            self.ready.extend(self.window.next(event, SystemTime::now().into()));
                        }
                        let Some(event) = ObjectEvent::from_watch(&event) else { continue };
                        self.ready.extend(self.window.next(event, SystemTime::now().into()));
                    }
                }
                Some(ended) => {
                    self.ready.extend(self.window.replayed());
                    let why = ended.err().map_or(EventError::Closed, EventError::Broken);
                    self.end = Some(Err(why));
                }
            }
        }
    }
}

async fn watch(
    backend: &Backend,
    kinds: &[String],
    resume_from: Option<u64>,
) -> Result<Streaming<WatchMessage>, Status> {
    let entry = |kind: &String| match records::filter(kind) {
        Some(filter) => {
            WatchEntry { kind: "resource".into(), action: EVERY_ACTION, filters: vec![filter] }
        }
        None => WatchEntry { kind: kind.clone(), action: EVERY_ACTION, filters: Vec::new() },
    };
    let request = WatchRequest {
        entries: kinds.iter().map(entry).collect(),
        resume_from: resume_from.map(|index| Version { index }),
        include_old_object: true,
    };
    // No deadline, because the stream lasts until one side closes it.
    backend.watch().watch(request).await.map(tonic::Response::into_inner)
}

/// Opens the stream at the oldest of `versions` that can be resumed from, or at the present if
/// there is none.
async fn watch_oldest(
    backend: &Backend,
    kinds: &[String],
    mut versions: &[u64],
) -> Result<Streaming<WatchMessage>, Status> {
    let mut oldest = None;
    while !versions.is_empty() {
        let middle = versions.len() / 2;
        match watch(backend, kinds, Some(versions[middle])).await {
            Ok(stream) => {
                oldest = Some(stream);
                versions = &versions[..middle];
            }
            Err(status) if status.code() == Code::OutOfRange => {
                versions = &versions[middle + 1..];
            }
            Err(status) => return Err(status),
        }
    }
    match oldest {
        Some(stream) => Ok(stream),
        None => watch(backend, kinds, None).await,
    }
}

/// The versions of the store around a time.
struct Versions {
    /// The newest version that is known to be older than the time.
    before: u64,
    /// The versions that are known to be newer than the time, in order.
    after: Vec<u64>,
}

/// Finds the versions around a time from the metadata of all objects.
async fn versions(backend: &Backend, since: &Timestamp) -> Result<Versions, Status> {
    let mut swarm = backend.control();
    let mut metas: Vec<Meta> = Vec::new();
    macro_rules! add {
        ($($list:ident($request:ident) -> $objects:ident)*) => {$(
            let found = swarm.$list(swarmkit::$request::default()).await?.into_inner().$objects;
            metas.extend(found.into_iter().filter_map(|object| object.meta));
        )*};
    }
    add! {
        list_clusters(ListClustersRequest) -> clusters
        list_nodes(ListNodesRequest) -> nodes
        list_services(ListServicesRequest) -> services
        list_networks(ListNetworksRequest) -> networks
        list_secrets(ListSecretsRequest) -> secrets
        list_configs(ListConfigsRequest) -> configs
        list_tasks(ListTasksRequest) -> tasks
    }
    let is_older =
        |meta: &&Meta| meta.updated_at.as_ref().is_some_and(|at| window::is_before(at, since));
    let version = |meta: &Meta| meta.version.unwrap_or_default().index;
    let before = metas.iter().filter(is_older).map(version).max().unwrap_or_default();
    let mut after: Vec<u64> = metas.iter().map(version).filter(|v| *v > before).collect();
    after.sort_unstable();
    Ok(Versions { before, after })
}

/// Returns the duration until `time`; zero if it is past.
pub fn time_until(time: &Timestamp) -> Duration {
    let time = SystemTime::try_from(*time).unwrap_or(UNIX_EPOCH);
    time.duration_since(SystemTime::now()).unwrap_or_default()
}

/// Converts a timestamp to nanoseconds since 1970.
pub fn unix_nanos(time: Timestamp) -> i64 {
    time.seconds.saturating_mul(1_000_000_000).saturating_add(time.nanos.into())
}
