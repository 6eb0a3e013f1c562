//! Deletes kept data when it expires, when the disk is full, and on request.

use std::{fs::File, io, path::Path, time::Duration};

use serde_json::json;
use skep_folder_copy::is_full;
use tokio::time::{Instant, sleep};
use tonic::Status;
use tracing::{debug, info};

use super::{Kept, KeptVolumes, description::now_millis, folders};
use crate::{IsStopped, streams::blocking};

/// The interval between checks of the free space. It is short, because a container can fill the
/// rest of a disk in a few seconds.
const ROOM_INTERVAL: Duration = Duration::from_secs(1);
/// The delay between the expiry of kept data and its deletion. It uses the monotonic clock, so that
/// a wrong date can be corrected first.
const EXPIRY_DELAY: Duration = Duration::from_secs(6 * 60 * 60);

impl KeptVolumes {
    /// Deletes leftovers, and data that has expired.
    pub async fn delete_expired(&self, all: Vec<Kept>) {
        let now = now_millis();
        for kept in all {
            if kept.description.is_none() || self.has_stayed_expired(&kept, now) {
                self.try_delete(kept, "it has expired").await;
            }
        }
    }

    fn has_stayed_expired(&self, kept: &Kept, now_millis: i64) -> bool {
        let expired_since = &mut self.state.lock().expired_since;
        if kept.current(now_millis).is_some() {
            expired_since.remove(&kept.name);
            return false;
        }
        let since = expired_since.entry(kept.name.clone()).or_insert_with(Instant::now);
        since.elapsed() >= EXPIRY_DELAY
    }

    /// Deletes all kept data of a volume.
    pub async fn purge(&self, volume: &str) -> Result<(), Status> {
        for kept in self.list().await? {
            if kept.is_of(volume) {
                self.delete(kept, "it was purged").await?;
            }
        }
        Ok(())
    }

    /// Makes room when other programs fill the disk. Never returns; safe to drop.
    pub async fn watch_room(&self, is_stopped: IsStopped) {
        loop {
            sleep(ROOM_INTERVAL).await;
            let disk = self.state.lock().disk.clone();
            let Some(disk) = disk else {
                self.has_data.notified().await;
                continue;
            };
            if blocking(move || is_full(&disk)).await.unwrap_or(false)
                && !is_stopped(self.docker.socket()).await
            {
                self.make_room().await;
            }
        }
    }

    /// Deletes the oldest data until the disk is not full any more.
    pub async fn make_room(&self) {
        self.delete_oldest_while(is_full_after_sync).await;
    }

    /// Returns a guard that prevents kept data from being deleted to free space.
    pub async fn protect(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.making_room.lock().await
    }

    pub(super) async fn delete_oldest_while(&self, lacks_room: fn(&Path) -> io::Result<bool>) {
        let _turn = self.making_room.lock().await;
        for kept in self.list().await.unwrap_or_default() {
            let folder = kept.folder.clone();
            if blocking(move || lacks_room(&folder)).await.unwrap_or(false) {
                self.try_delete(kept, "the disk is full").await;
            }
        }
    }

    async fn try_delete(&self, kept: Kept, reason: &str) {
        if let Err(status) = self.delete(kept, reason).await {
            debug!(%status, "cannot delete kept data");
        }
    }

    async fn delete(&self, kept: Kept, reason: &str) -> Result<(), Status> {
        let held = self.hold(kept).await?;
        let Kept { name, description, .. } = held.kept.clone();
        if let Some(container) = self.docker.containers(&json!({ "volume": [name] })).await?.first()
        {
            return Err(Status::failed_precondition(format!(
                "container {} uses the kept data in {name}; remove it first",
                container.name()
            )));
        }
        let _held =
            blocking(move || folders::mark_deleted(&held.kept.folder).map(|()| held)).await?;
        self.docker.remove_volume(&name).await?;
        if let Some(description) = description {
            info!(volume = description.volume, id = description.id, reason, "deleted kept data");
        }
        Ok(())
    }
}

/// Returns whether the disk is still full after a sync. Some file systems show the space of deleted
/// files as free only then.
fn is_full_after_sync(folder: &Path) -> io::Result<bool> {
    if !is_full(folder)? {
        return Ok(false);
    }
    rustix::fs::syncfs(File::open(folder)?)?;
    is_full(folder)
}
