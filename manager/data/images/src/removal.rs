//! The leader removes the records of images. Each manager then deletes their files.

use std::time::Duration;

use skep_objects::images::swarm_images::shown;
use skep_proto::skep::{SwarmImage, SwarmImageRequest};
use skep_records::{Typed as _, delete, get, swarm_images};
use skep_store::Tx;
use tokio::time::timeout;

use crate::{
    Images,
    error::{ImageError, Result},
    named,
};

/// How long a removal waits for the lock. While it waits, it also delays later pushes.
const LOCK_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of removals in one transaction.
const BATCH_MAX: usize = 100;

impl Images {
    /// Removes an image that nothing names. `allows` checks the caller again in the transaction.
    pub async fn remove(
        &self,
        request: &SwarmImageRequest,
        allows: impl FnOnce(&Tx) -> Result<()> + Send,
    ) -> Result<()> {
        let busy = |_| ImageError::Interrupted("an image is being stored; try again".into());
        let _no_put = timeout(LOCK_TIMEOUT, self.0.removals.write()).await.map_err(busy)?;
        let key = [&request.repository, &request.digest];
        let removed = self.store().update(|tx| {
            allows(tx)?;
            let Some(image) = get::<SwarmImage>(tx, &key)? else { return Ok(()) };
            check_unused(tx, &image)?;
            Ok(delete::<SwarmImage>(tx, &key)?)
        });
        Ok(removed.await?)
    }

    /// Removes the images that nothing names, once their time is over.
    pub(crate) async fn remove_expired(&self) -> Result<()> {
        let now = self.now();
        let expired = |tables: &skep_store::Tables| -> Result<Vec<SwarmImage>> {
            let mut images = swarm_images::all(tables)?;
            images.retain(|image| image.kept_until <= now);
            if !images.is_empty() {
                let names = named::in_specs(tables)?;
                images.retain(|image| !named::includes(&names, image));
            }
            Ok(images)
        };
        if expired(&self.store().view())?.is_empty() {
            return Ok(());
        }
        let Ok(_no_put) = self.0.removals.try_write() else { return Ok(()) };
        let removed = self.store().update(|tx| {
            for image in expired(tx)?.iter().take(BATCH_MAX) {
                tracing::info!(image = shown(image), "removing an image that nothing names");
                delete::<SwarmImage>(tx, &image.key())?;
            }
            Ok(())
        });
        Ok(removed.await?)
    }
}

fn check_unused(tx: &Tx, image: &SwarmImage) -> Result<()> {
    let why = match named::services(tx, image).first() {
        Some(service) => format!("service {service} uses it"),
        None if named::includes(&named::in_specs(tx)?, image) => {
            "a rollback or a task needs it; it goes with the last revision and deployment that name it".to_owned()
        }
        None => return Ok(()),
    };
    Err(ImageError::Refused(why))
}
