//! A repository whose snapshots have contents, and that can be full, down or damaged.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use parking_lot::{Mutex, MutexGuard};
use skep_backups::{Repositories, SwarmState};
use skep_proto::skep::ResticAccess;
use skep_restic::{Prepared, ResticError, Snapshot};
use skep_volumes::VolumeError;
use tokio::time::sleep;

type Done<T> = Result<T, ResticError>;

/// Which swarm has written something.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Line {
    #[default]
    Production,
    Clone,
}

/// The content of a volume, a host path or a dump.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Content {
    pub line: Line,
    /// When the application has last written it, in Unix milliseconds. 0 if it is empty.
    pub moment: i64,
    /// Whether it is the few bytes of a dump that has failed unnoticed.
    pub is_broken: bool,
}

impl Content {
    pub fn size_bytes(self) -> u64 {
        match self {
            Content { moment: 0, .. } => 0,
            Content { is_broken: true, .. } => 20,
            _ => 8 << 20,
        }
    }
}

pub struct Stored {
    pub snapshot: Snapshot,
    /// The volume or host path whose data it has; empty for receipts and states.
    pub data_of: String,
    pub content: Content,
    pub is_damaged: bool,
}

/// Returns the worker whose repository this access opens, or an empty text for the main one.
pub fn worker_of(access: &ResticAccess) -> &str {
    &access.key_id
}

impl Stored {
    fn is_opened_by(&self, access: &ResticAccess) -> bool {
        self.snapshot.worker_id == worker_of(access)
    }
}

#[derive(Default)]
pub struct State {
    pub stored: Vec<Stored>,
    /// How many more snapshots fit; `None` for any number.
    pub room: Option<usize>,
    pub is_down: bool,
    /// Whether a read by production has met the damage.
    pub is_damage_known: bool,
    saved: u32,
}

/// The storage, as one of the swarms reaches it.
#[derive(Clone, Default)]
pub struct Storage {
    state: Arc<Mutex<State>>,
    line: Line,
}

impl Storage {
    pub fn for_clone(&self) -> Storage {
        Storage { state: self.state.clone(), line: Line::Clone }
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub fn works(&self) -> bool {
        self.open().is_ok_and(|state| state.room.is_none())
    }

    pub fn open(&self) -> Done<MutexGuard<'_, State>> {
        let state = self.state();
        if state.is_down { Err(ResticError::Unreachable("it is down".into())) } else { Ok(state) }
    }

    pub fn add(
        &self,
        access: &ResticAccess,
        host: &str,
        tags: &[String],
        data_of: &str,
        content: Content,
    ) -> Done<String> {
        let mut state = self.open()?;
        if let Some(room) = &mut state.room {
            *room = room.checked_sub(1).ok_or_else(|| ResticError::Full("no space".into()))?;
        }
        state.saved += 1;
        let id = format!("{:08x}", state.saved);
        let (hostname, tags, worker_id) = (host.into(), tags.to_vec(), worker_of(access).into());
        let snapshot = Snapshot { id: id.clone(), hostname, tags, worker_id };
        state.stored.push(Stored { snapshot, data_of: data_of.into(), content, is_damaged: false });
        Ok(id)
    }

    pub fn download(&self, access: &ResticAccess, id: &str) -> Done<Content> {
        let mut state = self.open()?;
        let stored = state.find(id).filter(|stored| stored.is_opened_by(access));
        let stored = stored.ok_or(ResticError::NoSnapshot)?;
        if !stored.is_damaged {
            return Ok(stored.content);
        }
        state.is_damage_known |= self.line == Line::Production;
        Err(ResticError::Damaged("a pack".into()))
    }
}

impl State {
    pub fn find(&self, id: &str) -> Option<&Stored> {
        self.stored.iter().find(|stored| stored.snapshot.id == id)
    }
}

#[tonic::async_trait]
impl Repositories for Storage {
    async fn prepare(&self, access: ResticAccess) -> Done<Prepared> {
        Ok(Prepared { id: "id".into(), is_new: true, access, has_shared_key: false })
    }

    async fn remove_shared_keys(&self, _: ResticAccess) -> Done<()> {
        Ok(())
    }

    async fn of_worker(&self, main: ResticAccess, worker_id: &str) -> Done<ResticAccess> {
        Ok(ResticAccess { key_id: worker_id.to_owned(), ..main })
    }

    async fn prepare_worker(&self, _: ResticAccess, _: &str) -> Done<bool> {
        self.open().map(|_| false)
    }

    async fn copy(&self, from: ResticAccess, to: ResticAccess, id: &str) -> Done<String> {
        sleep(Duration::from_millis(700)).await;
        let content = self.download(&from, id)?;
        let original = self.state().find(id).map(|it| (it.snapshot.clone(), it.data_of.clone()));
        let (snapshot, data_of) = original.ok_or(ResticError::NoSnapshot)?;
        self.add(&to, &snapshot.hostname, &snapshot.tags, &format!("a copy of {data_of}"), content)
    }

    async fn snapshots(&self, _: ResticAccess, _: &[String]) -> Done<Vec<Snapshot>> {
        let listed = self.open()?.stored.iter().map(|stored| stored.snapshot.clone()).collect();
        // Backups can end meanwhile.
        sleep(Duration::from_millis(300)).await;
        Ok(listed)
    }

    async fn save(
        &self,
        access: ResticAccess,
        host: &str,
        tags: &[String],
        _: &str,
        _: Bytes,
    ) -> Done<String> {
        sleep(Duration::from_millis(300)).await;
        self.add(&access, host, tags, "", Content { line: self.line, ..Default::default() })
    }

    fn read(&self, access: ResticAccess, id: &str, _: &str) -> BoxStream<'static, Done<Bytes>> {
        stream::iter([self.download(&access, id).map(|_| Bytes::new())]).boxed()
    }

    /// A leader can die after a part of it.
    async fn forget(&self, access: ResticAccess, ids: &[String]) -> Done<()> {
        for part in ids.chunks(ids.len().div_ceil(3).max(1)) {
            self.open()?
                .stored
                .retain(|it| !part.contains(&it.snapshot.id) || !it.is_opened_by(&access));
            sleep(Duration::from_millis(500)).await;
        }
        Ok(())
    }

    async fn check(&self, access: ResticAccess, part: Option<(u32, u32)>) -> Done<()> {
        let is_read = |id: &String| {
            let number = u32::from_str_radix(id, 16).unwrap_or(0);
            part.is_none_or(|(read, parts)| number % parts + 1 == read)
        };
        let state = self.open()?;
        let opened = state.stored.iter().filter(|stored| stored.is_opened_by(&access));
        let ids = opened.map(|stored| stored.snapshot.id.clone());
        let read = Vec::from_iter(ids.filter(is_read));
        drop(state);
        read.iter().try_for_each(|id| self.download(&access, id).map(drop))
    }
}

#[tonic::async_trait]
impl SwarmState for Storage {
    async fn seal(&self, _: &str) -> Result<Bytes, VolumeError> {
        Ok("state".into())
    }

    async fn verify(&self, _: Vec<u8>, _: &str) -> Result<(), VolumeError> {
        Ok(())
    }
}
