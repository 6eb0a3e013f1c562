//! A repository whose snapshots are counters of writes.

use parking_lot::{Mutex, MutexGuard};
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
    pub removed_keys: Vec<String>,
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

impl Content {
    pub fn add(&mut self, host: &str, tags: &[String], writes: u64) -> String {
        self.saved += 1;
        let id = format!("{:08x}", self.saved);
        let snapshot = Snapshot { id: id.clone(), hostname: host.into(), tags: tags.to_vec() };
        self.snapshots.push((snapshot, writes));
        id
    }

    pub fn writes(&self, id: &str) -> Option<u64> {
        self.snapshots.iter().find(|(snapshot, _)| snapshot.id == id).map(|(_, writes)| *writes)
    }
}
