//! The interfaces through which backups reach everything outside the store.

use std::path::PathBuf;

use bytes::Bytes;
use futures::stream::BoxStream;
use skep_proto::skep::ResticAccess;
use skep_restic::{Prepared, Restic, ResticError, Snapshot};
use skep_volumes::VolumeError;

type Done<T> = Result<T, ResticError>;

/// The calls of [`Restic`] that the leader makes.
#[async_trait::async_trait]
pub trait Repositories: Send + Sync {
    /// See [`Restic::prepare`].
    async fn prepare(&self, access: ResticAccess) -> Done<Prepared>;
    /// See [`Restic::remove_node_keys`].
    async fn remove_node_keys(&self, access: ResticAccess, current: &str, old: &str) -> Done<()>;
    /// See [`Restic::snapshots`].
    async fn snapshots(&self, access: ResticAccess) -> Done<Vec<Snapshot>>;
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
    /// The folder for restic's cache.
    pub cache_folder: PathBuf,
}

impl StockRestic {
    fn open(&self, access: ResticAccess) -> Restic {
        Restic::new(access).with_cache(self.cache_folder.clone())
    }
}

#[async_trait::async_trait]
impl Repositories for StockRestic {
    async fn prepare(&self, access: ResticAccess) -> Done<Prepared> {
        self.open(access).prepare().await
    }

    async fn remove_node_keys(&self, access: ResticAccess, current: &str, old: &str) -> Done<()> {
        self.open(access).remove_node_keys(current, old).await
    }

    async fn snapshots(&self, access: ResticAccess) -> Done<Vec<Snapshot>> {
        self.open(access).snapshots().await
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
