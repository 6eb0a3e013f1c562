//! A repository whose snapshots are counters of writes.

use std::collections::BTreeSet;

use parking_lot::{Mutex, MutexGuard};
use skep_proto::skep::ResticAccess;
use skep_restic::{ResticError, Snapshot};

#[derive(Default)]
pub struct FakeRepository(Mutex<Content>);

#[derive(Default)]
pub struct Content {
    pub snapshots: Vec<(Snapshot, u64)>,
    pub is_down: bool,
    /// The one call that fails.
    pub failing: Option<&'static str>,
    /// The part of the data that is damaged.
    pub damaged_part: Option<u32>,
    /// The worker whose repository has that damage. Empty for the main repository.
    pub damaged_worker_id: String,
    pub has_shared_key: bool,
    /// The workers that have a repository.
    pub worker_ids: BTreeSet<String>,
    /// Each node with the password of a repository that it was given.
    pub given_passwords: BTreeSet<(String, String)>,
    saved: u64,
}

impl FakeRepository {
    pub fn content(&self) -> MutexGuard<'_, Content> {
        self.0.lock()
    }

    pub fn open(&self) -> Result<MutexGuard<'_, Content>, ResticError> {
        let content = self.content();
        if content.is_down { Err(ResticError::Failed("it is down".into())) } else { Ok(content) }
    }
}

/// Returns the access to the repository of a worker.
pub fn of_worker(main: ResticAccess, worker_id: &str) -> ResticAccess {
    if worker_id.is_empty() {
        return main;
    }
    ResticAccess { password: format!("of {worker_id}"), ..main }
}

/// Returns the worker whose repository this access opens, or an empty text for the main one.
pub fn worker_of(access: &ResticAccess) -> &str {
    access.password.strip_prefix("of ").unwrap_or_default()
}

impl Content {
    pub fn add(&mut self, host: &str, tags: &[String], writes: u64) -> String {
        self.add_to("", host, tags, writes)
    }

    pub fn add_to(&mut self, worker_id: &str, host: &str, tags: &[String], writes: u64) -> String {
        self.saved += 1;
        let id = format!("{:08x}", self.saved);
        let (hostname, tags, worker_id) = (host.into(), tags.to_vec(), worker_id.into());
        self.snapshots.push((Snapshot { id: id.clone(), hostname, tags, worker_id }, writes));
        id
    }

    /// Returns a snapshot and its writes, if the access opens its repository.
    pub fn find(&self, access: &ResticAccess, id: &str) -> Option<(Snapshot, u64)> {
        let is_meant = |one: &Snapshot| one.id == id && one.worker_id == worker_of(access);
        self.snapshots.iter().find(|(snapshot, _)| is_meant(snapshot)).cloned()
    }

    pub fn writes(&self, id: &str) -> Option<u64> {
        self.snapshots.iter().find(|(snapshot, _)| snapshot.id == id).map(|(_, writes)| *writes)
    }
}
