//! Restores a snapshot into a temporary volume, or beside a host path.

use std::{fs, future::pending, path::Path, time::Duration};

use skep_folder_copy::{Target, measure, room};
use skep_proto::skep::{ResticCommand, ResticProgress, VolumeCommand};
use skep_restic::{Progress, Restic};
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::{Done, OpenFolder, details, unreadable, until_reserve_is_reached};
use crate::{
    Volumes,
    streams::blocking,
    transfers::{Incoming, Transfer, lost},
};

/// The folder is measured again after this time, and after this multiple of the time that it took.
const MEASURE_INTERVAL: Duration = Duration::from_secs(3);
const MEASURE_PAUSE_FACTOR: u32 = 20;

impl Volumes {
    /// Downloads the snapshot. The transfer can be committed only after a success.
    pub(crate) async fn fetch(
        &self,
        command: &VolumeCommand,
        progress: &Progress,
    ) -> Done<ResticProgress> {
        let details = details(command)?;
        let (restic, id) = (self.restic(details), &details.snapshot_id);
        let transfer = self.transfers.lock().begin_again(&command.name, command.transfer_id);
        if let Some(path) = skep_objects::backups::data_names::path(&command.name) {
            return self.fetch_path(&restic, details, path, &transfer, progress).await;
        }
        let path = self.create_temporary(&command.name, &transfer).await?;
        let folder = OpenFolder::open(path.clone()).await?;
        let kept_bytes = self.kept.measure(&self.kept.list().await?).await.bytes;
        let room_bytes = free_bytes(&path).await?.saturating_add(kept_bytes);
        check_fits(&restic, details, room_bytes).await?;
        // Kept data is deleted only for a download that is sure to fit then. A larger one is still
        // tried in the free space, because its files may be sparse.
        let may_delete_kept =
            kept_bytes == 0 || restic.full_size(id).await.is_ok_and(|bytes| bytes <= room_bytes);
        let protection = if may_delete_kept { None } else { Some(self.kept.protect().await) };
        let restored = tokio::select! {
            restored = restic.restore(id, &path, progress) => restored.map_err(unreadable),
            status = self.until_disk_is_full(&path), if may_delete_kept => Err(status),
            status = until_reserve_is_reached(&path), if !may_delete_kept => Err(status),
            never = keep_measuring(&path, progress) => never,
        };
        // The disk must have room again before the protection ends.
        if restored.is_err() && protection.is_some() {
            restic.wait_for_exit().await;
            remove_entries(&path).await;
        }
        drop(protection);
        // If the volume was pruned meanwhile, restic has put the remaining files into a new folder.
        if !self.still_has(&transfer.temporary_name, &folder).await? {
            return Err(lost());
        }
        restored?;
        let file = folder.file;
        let target = blocking(move || {
            rustix::fs::syncfs(file)?;
            Target::open(&path)
        })
        .await?;
        *transfer.incoming.lock().await = Incoming::Open(target.into());
        Ok(completed(progress))
    }

    async fn fetch_path(
        &self,
        restic: &Restic,
        details: &ResticCommand,
        path: &Path,
        transfer: &Transfer,
        progress: &Progress,
    ) -> Done<ResticProgress> {
        let mut staged = self.stage(path).await?;
        let folder = staged.folder.clone();
        // The path may be on another disk than the kept data of volumes, so none of that gives way.
        check_fits(restic, details, free_bytes(&folder).await?).await?;
        let id = &details.snapshot_id;
        staged.data = Some(tokio::select! {
            restored = restic.restore_into(id, &folder, progress) => restored.map_err(unreadable)?,
            status = until_reserve_is_reached(&folder) => return Err(status),
            never = keep_measuring(&folder, progress) => never,
        });
        blocking(move || Ok(rustix::fs::syncfs(fs::File::open(folder)?)?)).await?;
        *transfer.incoming.lock().await = Incoming::Staged(staged.into());
        Ok(completed(progress))
    }
}

async fn free_bytes(folder: &Path) -> Done<u64> {
    let folder = folder.to_owned();
    Ok(blocking(move || room(&folder)).await?.bytes)
}

/// Empties a temporary volume. What this leaves is removed with the volume.
async fn remove_entries(folder: &Path) {
    let folder = folder.to_owned();
    let remove = move || {
        for entry in folder.read_dir()?.flatten() {
            let _ = fs::remove_dir_all(entry.path()).or_else(|_| fs::remove_file(entry.path()));
        }
        Ok(())
    };
    let _ = blocking(remove).await;
}

/// Refuses a snapshot that cannot fit even if it is compressed.
async fn check_fits(restic: &Restic, details: &ResticCommand, free: u64) -> Done {
    if (1..=free).contains(&details.size_bytes) {
        return Ok(());
    }
    // The download reports why the size is unknown.
    let bytes = restic.stored_size(&details.snapshot_id).await.unwrap_or(0);
    if bytes <= free {
        return Ok(());
    }
    Err(Status::resource_exhausted(format!(
        "its disk has room for {} MiB, and the backup needs at least {} MiB; free some space, or restore onto another node",
        free >> 20,
        bytes.div_ceil(1 << 20)
    )))
}

fn completed(progress: &Progress) -> ResticProgress {
    let last = progress.borrow().clone();
    ResticProgress { done_bytes: last.done_bytes.max(last.total_bytes), ..last }
}

/// Reports progress by measuring the folder repeatedly, for versions of restic that report none.
/// Never returns.
async fn keep_measuring<T>(folder: &Path, progress: &Progress) -> T {
    let mut pause = MEASURE_INTERVAL;
    loop {
        sleep(pause).await;
        if progress.borrow().total_bytes > 0 {
            return pending().await;
        }
        let (started, folder) = (Instant::now(), folder.to_owned());
        if let Ok(size) = blocking(move || measure(&folder)).await {
            progress.send_modify(|progress| progress.done_bytes = size.bytes);
        }
        pause = MEASURE_INTERVAL.max(started.elapsed() * MEASURE_PAUSE_FACTOR);
    }
}
