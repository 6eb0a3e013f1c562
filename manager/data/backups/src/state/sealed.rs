//! The state of the swarm as a sealed file in memory, for the repository.

use anyhow::Context as _;
use bytes::Bytes;
use skep_backup_file::{Passphrase, Reader, Writer};
use skep_volumes::VolumeError;

use super::capture::BackupSource;
use crate::SwarmState;

#[tonic::async_trait]
impl SwarmState for BackupSource {
    async fn seal(&self, password: &str) -> Result<Bytes, VolumeError> {
        let capture = self.capture().await;
        let capture = capture.map_err(|error| VolumeError::Interrupted(error.to_string()))?;
        with_passphrase(password, move |passphrase| {
            let (facts, content) = capture.measure();
            let mut writer = Writer::new(Vec::new(), &facts, Some(passphrase))?;
            content.write_to(&mut writer)?;
            Ok(writer.finish()?.into())
        })
        .await
    }

    async fn verify(&self, file: Vec<u8>, password: &str) -> Result<(), VolumeError> {
        with_passphrase(password, move |passphrase| {
            Ok(Reader::open(&file[..], Some(passphrase))?.verify().map(drop)?)
        })
        .await
    }
}

async fn with_passphrase<T: Send + 'static>(
    password: &str,
    work: impl FnOnce(&Passphrase) -> anyhow::Result<T> + Send + 'static,
) -> Result<T, VolumeError> {
    let passphrase = Passphrase::new(password);
    let work = move || work(&passphrase.context("the repository has no password")?);
    let done = skep_host::spawn_blocking(work).await.unwrap_or_else(|error| Err(error.into()));
    done.map_err(|error| VolumeError::Refused(format!("{error:#}")))
}
