//! The loop of each manager. It fetches the files that it lacks, deletes those that no image
//! names, and reads all of them from time to time.

use std::{collections::BTreeSet, time::Duration};

use skep_proto::skep::SwarmImage;
use skep_records::swarm_images;
use skep_store::Tables;
use skep_work::{Activity, Attempts, Failure, Policy, backoff::Backoff};
use tokio::time::{Instant, sleep};

use crate::{
    Images,
    error::{ImageError, Result},
    fetch::is_intact,
    files::Key,
    leader::all_images,
    named,
};

/// The time between two passes without a change.
const INTERVAL: Duration = Duration::from_secs(3600);
const CHANGES_DELAY: Duration = Duration::from_secs(1);
const BACKOFF: Policy = Policy::doubling(Duration::from_secs(2), Duration::from_secs(300));
/// The delay from startup to the first scrub, which reads all files. Later scrubs run once in each
/// interval.
const FIRST_SCRUB_DELAY: Duration = Duration::from_secs(3600);
const SCRUB_INTERVAL: Duration = Duration::from_secs(7 * 24 * 3600);

impl Images {
    /// Keeps this manager's blob files in line with the stored images. Never returns, and is safe
    /// to drop.
    pub async fn keep_up(self) {
        let mut attempts = Attempts::new(Activity::ImageFiles, String::new());
        let (mut backoff, mut scrub_at) =
            (Backoff::new(BACKOFF), Instant::now() + FIRST_SCRUB_DELAY);
        loop {
            let (_, mut changes) = self.store().watch(all_images());
            let pass = async {
                if Instant::now() >= scrub_at {
                    scrub_at = Instant::now() + SCRUB_INTERVAL;
                    self.scrub().await?;
                }
                // First, because it makes room.
                let swept = self.sweep().await;
                self.catch_up().await.and(swept)
            };
            let failed = match pass.await {
                Ok(()) => {
                    attempts.succeeded();
                    backoff.reset();
                    None
                }
                Err(error) => {
                    attempts.failed(Failure::new("cannot keep the files of images", error));
                    Some(backoff.failed())
                }
            };
            tokio::select! {
                _ = changes.next() => {}
                // Two managers that lack a file would wake each other for ever.
                () = self.files_have_changed(), if failed.is_none() => {}
                () = sleep(failed.unwrap_or(INTERVAL)) => {}
            }
        }
    }

    /// Waits for a change of the files, and then a little longer. A pass examines every file, so
    /// the files of one push should share a pass.
    async fn files_have_changed(&self) {
        self.0.files_changed.notified().await;
        sleep(CHANGES_DELAY).await;
    }

    /// Fetches the images in use first. One that only a rollback needs may have been lost with a
    /// restore, and is no failure.
    pub(crate) async fn catch_up(&self) -> Result<()> {
        let mut incomplete = Vec::new();
        for image in swarm_images::all(&self.store().view())? {
            let blobs = named::blobs(&image).cloned().collect();
            let lacking = self.lacking(&image.stack, blobs).await?;
            if !lacking.is_empty() {
                incomplete.push((image, lacking));
            }
        }
        if incomplete.is_empty() {
            return Ok(());
        }
        let in_use = named::in_use(&self.store().view());
        incomplete.sort_by_key(|(image, _)| !named::includes(&in_use, image));
        let mut outcome = Ok(());
        for (image, lacking) in incomplete {
            let is_in_use = named::includes(&in_use, &image);
            match self.fetch_all(&image, &lacking, is_in_use).await {
                Err(ImageError::Missing(_)) if !is_in_use && image.keepers.is_empty() => {}
                fetched => outcome = outcome.and(fetched),
            }
        }
        outcome
    }

    async fn fetch_all(
        &self,
        image: &SwarmImage,
        digests: &[String],
        is_in_use: bool,
    ) -> Result<()> {
        for digest in digests {
            match self.fetch(&image.stack, digest).await {
                // One manager downloads it, and the others get it from there.
                Err(ImageError::Missing(_)) if is_in_use && self.store().leads() => {
                    self.restore(&image.stack, digest).await?;
                }
                fetched => fetched.map(drop)?,
            }
        }
        Ok(())
    }

    pub(crate) async fn sweep(&self) -> Result<()> {
        let sweep = |is_current| {
            let (store, now) = (self.store().clone(), Instant::now());
            self.on_disk(move |files| files.sweep(|| named_files(&store.view()), is_current, now))
        };
        // A store that is behind may lack the record of a file.
        if sweep(false).await? && self.0.config.group.read_barrier().await.is_ok() {
            sweep(true).await?;
        }
        Ok(())
    }

    pub(crate) async fn scrub(&self) -> Result<()> {
        for (key, _) in self.on_disk(|files| files.list()).await? {
            let check = self.on_disk(move |files| {
                if is_intact(files, &key) {
                    return Ok(());
                }
                tracing::warn!(digest = key.digest, "removing a damaged file of an image");
                files.remove(&key)
            });
            check.await?;
        }
        Ok(())
    }
}

fn named_files(tables: &Tables) -> Result<BTreeSet<Key>> {
    let images = swarm_images::all(tables)?;
    let keys = |image| named::blobs(image).map(move |blob| Key::new(&image.stack, &blob.digest));
    images.iter().flat_map(keys).collect()
}
