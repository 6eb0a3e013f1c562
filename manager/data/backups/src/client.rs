//! The interfaces through which backups reach everything outside the store.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

use bytes::Bytes;
use futures::stream::BoxStream;
use parking_lot::Mutex;
use skep_proto::skep::ResticAccess;
use skep_restic::{Prepared, Restic, ResticError, Snapshot};
use skep_volumes::VolumeError;

type Done<T> = Result<T, ResticError>;

/// The calls of [`Restic`] that the leader makes.
#[async_trait::async_trait]
pub trait Repositories: Send + Sync {
    /// See [`Restic::prepare`].
    async fn prepare(&self, access: ResticAccess) -> Done<Prepared>;
    /// See [`Restic::remove_shared_keys`].
    async fn remove_shared_keys(&self, access: ResticAccess) -> Done<()>;
    /// See [`Restic::of_worker`].
    async fn of_worker(&self, main: ResticAccess, worker_id: &str) -> Done<ResticAccess>;
    /// See [`Restic::prepare_worker`].
    async fn prepare_worker(&self, main: ResticAccess, worker_id: &str) -> Done<bool>;
    /// See [`Restic::all_snapshots`].
    async fn snapshots(&self, main: ResticAccess, worker_ids: &[String]) -> Done<Vec<Snapshot>>;
    /// See [`Restic::copy_from`].
    async fn copy(&self, from: ResticAccess, to: ResticAccess, id: &str) -> Done<String>;
    /// See [`Restic::save_bytes`].
    async fn save(
        &self,
        access: ResticAccess,
        host: &str,
        tags: &[String],
        file_name: &str,
        content: Bytes,
    ) -> Done<String>;
    /// See [`Restic::read`].
    fn read(&self, access: ResticAccess, id: &str, file: &str) -> BoxStream<'static, Done<Bytes>>;
    /// See [`Restic::forget`].
    async fn forget(&self, access: ResticAccess, ids: &[String]) -> Done<()>;
    /// See [`Restic::check`].
    async fn check(&self, access: ResticAccess, part: Option<(u32, u32)>) -> Done<()>;
}

/// The state of the swarm as a sealed backup file.
#[async_trait::async_trait]
pub trait SwarmState: Send + Sync {
    /// Returns the swarm's state, encrypted with `password`. It includes every write that was
    /// acknowledged before the call.
    async fn seal(&self, password: &str) -> Result<Bytes, VolumeError>;
    /// Reads a file to its end.
    async fn verify(&self, file: Vec<u8>, password: &str) -> Result<(), VolumeError>;
}

/// The program `restic` of this machine.
pub struct StockRestic {
    cache_folder: PathBuf,
    /// The last client of a main repository. It remembers the key for the passwords of workers.
    main: Mutex<Option<Restic>>,
    /// A lock for each worker. Two `restic init` at once would leave keys that do not fit.
    initializations: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<()>>>>,
}

impl StockRestic {
    /// Creates a client that keeps restic's cache in this folder.
    pub fn new(cache_folder: PathBuf) -> StockRestic {
        StockRestic { cache_folder, main: Mutex::default(), initializations: Mutex::default() }
    }

    fn open(&self, access: ResticAccess) -> Restic {
        Restic::new(access).with_cache(self.cache_folder.clone())
    }

    fn open_main(&self, access: ResticAccess) -> Restic {
        let mut main = self.main.lock();
        main.take_if(|main| *main.access() != access);
        main.get_or_insert_with(|| self.open(access)).clone()
    }
}

#[async_trait::async_trait]
impl Repositories for StockRestic {
    async fn prepare(&self, access: ResticAccess) -> Done<Prepared> {
        self.open(access).prepare().await
    }

    async fn remove_shared_keys(&self, access: ResticAccess) -> Done<()> {
        self.open(access).remove_shared_keys().await
    }

    async fn of_worker(&self, main: ResticAccess, worker_id: &str) -> Done<ResticAccess> {
        Ok(self.open_main(main).of_worker(worker_id).await?.access().clone())
    }

    async fn prepare_worker(&self, main: ResticAccess, worker_id: &str) -> Done<bool> {
        let lock = self.initializations.lock().entry(worker_id.to_owned()).or_default().clone();
        let _guard = lock.lock().await;
        self.open_main(main).prepare_worker(worker_id).await
    }

    async fn snapshots(&self, main: ResticAccess, worker_ids: &[String]) -> Done<Vec<Snapshot>> {
        self.open_main(main).all_snapshots(worker_ids).await
    }

    async fn copy(&self, from: ResticAccess, to: ResticAccess, id: &str) -> Done<String> {
        self.open(to).copy_from(&self.open(from), id).await
    }

    async fn save(
        &self,
        access: ResticAccess,
        host: &str,
        tags: &[String],
        file_name: &str,
        content: Bytes,
    ) -> Done<String> {
        self.open(access).save_bytes(host, tags, file_name, content).await
    }

    fn read(&self, access: ResticAccess, id: &str, file: &str) -> BoxStream<'static, Done<Bytes>> {
        self.open(access).read(id, file)
    }

    async fn forget(&self, access: ResticAccess, ids: &[String]) -> Done<()> {
        self.open(access).forget(ids).await
    }

    async fn check(&self, access: ResticAccess, part: Option<(u32, u32)>) -> Done<()> {
        self.open(access).check(part).await
    }
}
