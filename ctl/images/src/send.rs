//! Puts one image into the swarm, and shows the progress.

use std::{collections::BTreeMap, sync::atomic::Ordering::Relaxed, time::Duration};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use skep_ctl_base::{connect::Connection, errors::Failure, output::bytes, wait::Wait};
use skep_docker_client::Image;
use skep_objects::images::swarm_images::repository;
use skep_proto::skep::{PutSwarmImageRequest, SwarmImage};
use tokio::time::sleep;
use tonic::Code;

use crate::{archive::Archive, blocking, engine, list, platforms::Platforms, upload::Uploader};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// Layers of an archive that travel at a time.
const LAYERS_AT_ONCE: usize = 3;

pub enum Source {
    /// Images of the engine, each for other platforms.
    Engine(Vec<Image>),
    Archive(Archive),
}

/// An image on its way.
pub struct Sending<'a> {
    pub connection: &'a Connection,
    /// The request that stores the image, with its configurations and IDs not filled in yet.
    pub request: PutSwarmImageRequest,
    pub source: Source,
    pub platforms: Platforms,
    pub is_quiet: bool,
}

impl Sending<'_> {
    /// Continues through an outage, with the layers that have not arrived.
    pub async fn run(&self) -> Result<SwarmImage, Failure> {
        let uploader = Uploader::new(self.connection, &self.request.stack);
        let (name, wait) = (self.repository(), Wait::new(None, self.is_quiet));
        let progress = async {
            let mut shown = Wait::new(None, self.is_quiet);
            loop {
                sleep(PROGRESS_INTERVAL).await;
                shown.show(format!(
                    "Sending image {name}: {}",
                    bytes(uploader.sent.bytes.load(Relaxed))
                ));
            }
        };
        let image = tokio::select! {
            image = wait.retry(async || self.attempt(&uploader).await) => image?,
            never = progress => never,
        };
        if !self.is_quiet {
            let size = bytes(uploader.sent.bytes.load(Relaxed));
            match uploader.sent.layers.lock().len() {
                0 => eprintln!("The swarm has all layers of image {name}"),
                1 => eprintln!("Sent image {name}: 1 new layer, {size}"),
                layers => eprintln!("Sent image {name}: {layers} new layers, {size}"),
            }
        }
        Ok(image)
    }

    /// Finds the image in the swarm that was last made from the same source.
    pub async fn known(&self) -> Result<Option<SwarmImage>, Failure> {
        let (ids, repository) = (self.source_ids(), self.repository());
        let images = list::images(self.connection).await?.images.into_iter();
        let mut images = images.filter_map(|summary| summary.image);
        Ok(images.find(|it| it.repository == repository && !ids.is_empty() && it.source_ids == ids))
    }

    async fn attempt(&self, uploader: &Uploader) -> Result<SwarmImage, Failure> {
        if let Some(known) = self.known().await?.filter(|known| self.covers_platforms(known)) {
            match self.put(known.configs).await {
                Err(failure) if failure.code() == Some(Code::NotFound) => {}
                put => return put,
            }
        }
        // The manager that has taken the layers may be gone, or have found a damaged file.
        match self.transfer(uploader).await {
            Err(failure) if failure.code() == Some(Code::NotFound) => self.transfer(uploader).await,
            put => put,
        }
    }

    /// A node of another platform may have joined since the image was sent.
    fn covers_platforms(&self, image: &SwarmImage) -> bool {
        self.platforms.0.len() == image.platforms.len()
    }

    async fn transfer(&self, uploader: &Uploader) -> Result<SwarmImage, Failure> {
        let mut texts = Vec::new();
        match &self.source {
            Source::Archive(archive) => {
                texts = send_archive(uploader, archive, &self.platforms).await?
            }
            Source::Engine(images) => {
                for image in images {
                    texts.extend(engine::send_image(uploader, image, &self.platforms).await?);
                }
            }
        }
        let mut configs = Vec::new();
        for text in texts {
            configs.push(uploader.config(text).await?);
        }
        self.put(configs).await
    }

    /// Stores the image in the swarm. The call has no deadline, because the managers copy the
    /// layers during it.
    async fn put(&self, configs: Vec<String>) -> Result<SwarmImage, Failure> {
        let request =
            PutSwarmImageRequest { configs, source_ids: self.source_ids(), ..self.request.clone() };
        let put = self.connection.swarm_images().put_swarm_image(request).await;
        Ok(put.map_err(Failure::call(format!("store image {}", self.repository())))?.into_inner())
    }

    fn repository(&self) -> String {
        repository(&self.request.stack, &self.request.name)
    }

    fn source_ids(&self) -> Vec<String> {
        match &self.source {
            Source::Engine(images) => images.iter().map(|image| image.id.clone()).collect(),
            Source::Archive(_) => Vec::new(),
        }
    }
}

/// Sends the layers that the swarm lacks, and returns the texts of the configurations.
pub async fn send_archive(
    uploader: &Uploader,
    archive: &Archive,
    platforms: &Platforms,
) -> Result<Vec<Vec<u8>>, Failure> {
    let variants = archive.variants()?.into_iter().map(|it| (it.config, (it.text, it.layers)));
    let (mut texts, mut layers) = (Vec::new(), BTreeMap::new());
    for (config, (text, parts)) in platforms.select(variants.collect())? {
        layers.extend(config.layers.into_iter().zip(parts));
        texts.push(text);
    }
    let missing = uploader.missing(&Vec::from_iter(layers.keys().cloned())).await?;
    layers.retain(|digest, _| missing.contains(digest));
    let uploads = stream::iter(layers).map(|(digest, part)| {
        let uploader = uploader.clone();
        blocking(move || uploader.layer(part, &digest))
    });
    uploads.buffer_unordered(LAYERS_AT_ONCE).try_collect::<()>().await?;
    Ok(texts)
}
