//! The images of running services in the repository for backups.
//!
//! A snapshot has the files of all of them, and is made only when those have changed. Each backup
//! of the state names its snapshot in a tag, and a snapshot stays as long as one does.

use std::{collections::BTreeSet, fs};

use futures::{StreamExt as _, stream};
use skep_oci::{digest, piece};
use skep_proto::skep::{ImageBackup, ResticAccess};
use skep_records::{
    get, save,
    swarm_images::{self, BACKUP_KEY},
};
use skep_restic::{Progress, Restic, ResticError, Save, Snapshot, Source, catalog};
use skep_store::Tables;

use crate::{
    Images,
    error::{ImageError, Result},
    files::{Key, create_folder},
    named,
};

/// The top folder of a snapshot, and its tag.
const NAME: &str = "images";

impl Images {
    /// Saves the images in use, unless the repository has them. Returns the tag for the backup of
    /// the state; `None` if there are no such images.
    pub async fn back_up(&self, access: ResticAccess, host: &str) -> Result<Option<String>> {
        let mut images = swarm_images::all(&self.store().view())?;
        if !images.is_empty() {
            let in_use = named::in_use(&self.store().view());
            images.retain(|image| named::includes(&in_use, image));
        }
        if images.is_empty() {
            return Ok(None);
        }
        let mut keys = BTreeSet::new();
        for (stack, blobs) in named::blobs_by_stack(&images) {
            for blob in blobs {
                // A lost image must not keep the others from being saved. `doctor` reports it.
                match self.fetch(&stack, &blob.digest).await {
                    Err(ImageError::Missing(_)) => continue,
                    fetched => fetched?,
                };
                keys.insert(Key::new(&stack, &blob.digest)?);
            }
        }
        let paths = String::from_iter(keys.iter().map(|key| key.path.display().to_string()));
        let content_digest = digest::of(paths.as_bytes());
        let (restic, last) = (self.restic(access), newest(&self.store().view())?);
        let snapshots = restic.snapshots().await.map_err(failed)?;
        let is_there = |one: &Snapshot| one.id == last.snapshot_id && one.hostname == host;
        if last.content_digest == content_digest && snapshots.iter().any(is_there) {
            return Ok(Some(tag(&last.snapshot_id)));
        }
        let snapshot_id = self.save(&restic, keys, host, &last.snapshot_id).await?;
        let record = ImageBackup { snapshot_id, content_digest };
        self.store().update(|tx| Ok::<_, ImageError>(save(tx, &record)?)).await?;
        Ok(Some(tag(&record.snapshot_id)))
    }

    /// Saves the blobs in a restic snapshot. Hard links in a temporary folder keep the files in
    /// existence while restic reads them.
    async fn save(
        &self,
        restic: &Restic,
        keys: BTreeSet<Key>,
        host: &str,
        parent: &str,
    ) -> Result<String> {
        let link = self.on_disk(move |files| {
            create_folder(&files.temporary())?;
            let folder = tempfile::tempdir_in(files.temporary())?;
            create_folder(&folder.path().join(NAME))?;
            for key in keys {
                let link = folder.path().join(NAME).join(&key.path);
                create_folder(link.parent().unwrap_or(&link))?;
                fs::hard_link(files.path(&key), link)?;
            }
            Ok(folder)
        });
        let folder = link.await?;
        let save = Save {
            path: &folder.path().join(NAME),
            source: Source::Copy,
            host,
            tags: &[catalog::TAG, NAME].map(str::to_owned),
            parent: Some(parent).filter(|id| !id.is_empty()),
        };
        let saved = restic.save_folder(&save, &Progress::default()).await;
        Ok(saved.map_err(failed)?.snapshot_id)
    }

    /// Gets a blob from the repository: from the snapshot that the store names, or else from the
    /// newest one that has it.
    pub(crate) async fn restore(&self, stack: &str, digest: &str) -> Result<()> {
        let missing = || ImageError::Missing(digest.to_owned());
        let repository = skep_records::backups::repository(&self.store().view())?;
        let restic = self.restic(repository.and_then(|found| found.access).ok_or_else(missing)?);
        let file = format!("{NAME}/{}", Key::new(stack, digest)?.path.display());
        let named = newest(&self.store().view())?.snapshot_id;
        if !named.is_empty() && self.restore_from(&restic, &named, &file, stack, digest).await? {
            return Ok(());
        }
        let snapshots = restic.snapshots().await.map_err(failed)?;
        for snapshot in snapshots.iter().rev().filter(|one| has_images(one) && one.id != named) {
            if self.restore_from(&restic, &snapshot.id, &file, stack, digest).await? {
                return Ok(());
            }
        }
        Err(missing())
    }

    /// Returns whether the snapshot has the file.
    async fn restore_from(
        &self,
        restic: &Restic,
        snapshot_id: &str,
        file: &str,
        stack: &str,
        digest: &str,
    ) -> Result<bool> {
        let pieces = restic.read(snapshot_id, file).flat_map(|read| {
            stream::iter(match read {
                Ok(content) => {
                    let parts = content.chunks(piece::PIECE_BYTES);
                    parts.map(|part| Ok(piece::plain(content.slice_ref(part)))).collect()
                }
                Err(error) => vec![Err(failed(error))],
            })
        });
        match self.receive(stack, digest, pieces).await {
            Err(error @ (ImageError::NoRoom(_) | ImageError::Disk(_))) => Err(error),
            received => Ok(received.is_ok()),
        }
    }

    fn restic(&self, access: ResticAccess) -> Restic {
        Restic::new(access).with_cache(self.0.config.restic_cache.clone())
    }
}

/// Returns the IDs of this host's image snapshots that are no longer needed once the `forgotten`
/// snapshots are removed.
pub fn obsolete(
    tables: &Tables,
    snapshots: &[Snapshot],
    host: &str,
    forgotten: &[String],
) -> Vec<String> {
    let Ok(newest) = newest(tables) else { return Vec::new() };
    let staying = snapshots.iter().filter(|snapshot| !forgotten.contains(&snapshot.id));
    let tags: BTreeSet<&String> = staying.flat_map(|snapshot| &snapshot.tags).collect();
    let ids = snapshots.iter().filter(|one| has_images(one) && one.hostname == host);
    let ids = ids.map(|snapshot| snapshot.id.clone());
    ids.filter(|id| *id != newest.snapshot_id && !tags.contains(&tag(id))).collect()
}

fn has_images(snapshot: &Snapshot) -> bool {
    snapshot.tags.iter().any(|tag| tag == NAME)
}

fn tag(snapshot_id: &str) -> String {
    format!("{NAME}={snapshot_id}")
}

fn newest(tables: &Tables) -> Result<ImageBackup> {
    Ok(get(tables, &BACKUP_KEY)?.unwrap_or_default())
}

fn failed(error: ResticError) -> ImageError {
    ImageError::Refused(error.to_string())
}
