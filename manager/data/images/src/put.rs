//! The leader makes an image of uploaded blobs.

use std::collections::BTreeSet;

use futures::{StreamExt as _, TryStreamExt as _, stream, stream::FuturesUnordered};
use skep_objects::images::swarm_images::{is_component, repository};
use skep_oci::{Config, DOCUMENT_BYTES_MAX, PLATFORMS_MAX, digest, manifest, piece};
use skep_proto::skep::{Blob, CheckBlobsRequest, PutSwarmImageRequest, SwarmImage};
use skep_records::{list, save, volumes::hostname};
use skep_store::Tx;

use crate::{
    Images,
    error::{ImageError, Result},
    files::Key,
    named::blobs,
};

/// How long to keep an image that nothing refers to, so that there is time to deploy it or
/// otherwise use it.
const KEPT_FOR_DEPLOYMENT_SECONDS: i64 = 3600;
const KEPT_SECONDS: i64 = 7 * 24 * 3600;
/// The maximum length of an image's name. Even with the longest namespace, the full name stays
/// within Docker's limit of 255 characters.
const NAME_BYTES_MAX: usize = 100;
const TAG_BYTES_MAX: usize = 128;
/// The maximum number of tags of an image. The newest are kept.
const TAGS_MAX: usize = 100;

impl Images {
    /// Stores the record when a majority of the managers has the files. `allows` checks the caller
    /// again in that transaction. Safe to drop, and to repeat.
    pub async fn put(
        &self,
        request: PutSwarmImageRequest,
        allows: impl FnOnce(&Tx) -> Result<()> + Send,
    ) -> Result<SwarmImage> {
        validate(&request)?;
        let _no_removal = self.0.removals.read().await;
        self.0.config.group.read_barrier().await?;
        let mut image = self.assemble(&request).await?;
        image.keepers = self.replicate(&image).await?;
        image.pushed_at = self.now();
        let kept =
            if request.is_for_deployment { KEPT_FOR_DEPLOYMENT_SECONDS } else { KEPT_SECONDS };
        image.kept_until = image.pushed_at.saturating_add(kept);
        image.token = new_token()?;
        let stored = self.store().update(|tx| allows(tx).and_then(|()| record(tx, image, request)));
        Ok(SwarmImage { token: String::new(), ..stored.await? })
    }

    /// Fetches all blobs to this manager, and writes the manifests.
    async fn assemble(&self, request: &PutSwarmImageRequest) -> Result<SwarmImage> {
        let stack = &request.stack;
        let mut image = SwarmImage {
            stack: stack.clone(),
            repository: repository(stack, &request.name),
            configs: BTreeSet::from_iter(request.configs.iter().cloned()).into_iter().collect(),
            ..Default::default()
        };

        // Write one manifest for each platform.
        let mut manifests: Vec<(Blob, Config)> = Vec::new();
        for digest in &image.configs {
            let blob =
                Blob { digest: digest.clone(), size_bytes: self.fetch(stack, digest).await? };
            let config = Config::parse(&self.document(stack, &blob).await?)?;
            if manifests.iter().any(|(_, other)| other.platform_name() == config.platform_name()) {
                return Err(ImageError::Invalid("two images have the same platform".into()));
            }

            let mut layers = Vec::new();
            for digest in &config.layers {
                let size_bytes = self.fetch(stack, digest).await?;
                layers.push(Blob { digest: digest.clone(), size_bytes });
            }
            let written = self.store_document(stack, manifest::write(&blob, &layers)?).await?;

            extend(&mut image.blobs, layers.into_iter().chain([blob]));
            extend(&mut image.platforms, [config.platform()]);
            extend(&mut image.volumes, config.volumes.clone());
            image.manifests.push(written.clone());
            manifests.push((written, config));
        }

        // Several platforms need an index, whose digest then identifies the image.
        if manifests.len() > 1 {
            let index = self.store_document(stack, manifest::write_index(&manifests)?).await?;
            image.manifests.push(index);
        }
        image.digest = image.manifests.last().map(|blob| blob.digest.clone()).unwrap_or_default();
        Ok(image)
    }

    async fn document(&self, stack: &str, blob: &Blob) -> Result<Vec<u8>> {
        if blob.size_bytes > DOCUMENT_BYTES_MAX {
            return Err(ImageError::Invalid("the image's configuration is too large".into()));
        }
        let pieces = self.read(Key::new(stack, &blob.digest)?, 0, false).await?;
        let content: Vec<_> = (pieces.map_ok(|piece| piece.data).try_collect().await)
            .map_err(|_| ImageError::Missing(blob.digest.clone()))?;
        Ok(content.concat())
    }

    async fn store_document(&self, stack: &str, text: Vec<u8>) -> Result<Blob> {
        let digest = digest::of(&text);
        self.receive(stack, &digest, stream::iter([Ok(piece::plain(text.into()))])).await
    }

    /// Replicates the image, and returns the IDs of a majority of managers that have all blobs. The
    /// others continue to fetch them.
    async fn replicate(&self, image: &SwarmImage) -> Result<Vec<String>> {
        let mut voters = self.members();
        voters.retain(|member| !member.learner);
        let needed = voters.len() / 2 + 1;

        let mut answers = FuturesUnordered::from_iter(voters.into_iter().map(|member| {
            let blobs = blobs(image).cloned().collect();
            let request =
                CheckBlobsRequest { stack: image.stack.clone(), blobs, fetch: true, follow: false };
            let images = self.clone();
            tokio::spawn(async move { (images.check_at(&member, request).await, member) })
        }));

        let (mut keepers, mut causes, mut is_transient) = (Vec::new(), Vec::new(), false);
        while let Some(Ok((answer, member))) = answers.next().await {
            let name = hostname(&self.store().view(), &member.node_id).to_owned();
            match answer {
                Ok(missing) if missing.digests.is_empty() => keepers.push(member.node_id),
                Ok(missing) => causes.push(format!("{name}: {}", missing.error)),
                Err(error) => {
                    is_transient |= member.reachable;
                    causes.push(format!("{name}: {error}"));
                }
            }
            if keepers.len() >= needed {
                keepers.sort();
                return Ok(keepers);
            }
        }

        let why = format!("{needed} managers must have the image, but {}", causes.join("; "));
        Err(if is_transient { ImageError::Interrupted(why) } else { ImageError::Refused(why) })
    }
}

/// Saves the image, and takes its tag from the one that had it.
fn record(tx: &mut Tx, new: SwarmImage, request: PutSwarmImageRequest) -> Result<SwarmImage> {
    let others: Vec<SwarmImage> =
        list(tx, &[&new.repository]).collect::<std::result::Result<_, _>>()?;
    let mut image = new;
    for mut other in others {
        let had_tag = other.tags.contains(&request.tag);
        other.tags.retain(|tag| *tag != request.tag);
        if other.digest == image.digest {
            extend(&mut other.keepers, image.keepers);
            other.keepers.sort();
            let kept_until = other.kept_until.max(image.kept_until);
            image = SwarmImage { pushed_at: image.pushed_at, kept_until, ..other };
        } else if had_tag {
            save(tx, &other)?;
        }
    }
    image.tags.insert(0, request.tag);
    image.tags.truncate(TAGS_MAX);
    image.source_ids = request.source_ids;
    save(tx, &image)?;
    Ok(image)
}

fn validate(request: &PutSwarmImageRequest) -> Result<()> {
    let PutSwarmImageRequest { name, tag, configs, source_ids, .. } = request;
    let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let why = if !is_component(name) || name.len() > NAME_BYTES_MAX {
        format!(
            "a name has up to {NAME_BYTES_MAX} small letters and digits, with '.', '_' or '-' between"
        )
    } else if !tag.starts_with(is_word)
        || !tag.chars().all(|c| is_word(c) || ".-".contains(c))
        || tag.len() > TAG_BYTES_MAX
    {
        format!("a tag has up to {TAG_BYTES_MAX} letters, digits, '.', '_' and '-'")
    } else if configs.is_empty() || configs.len().max(source_ids.len()) > PLATFORMS_MAX {
        format!("an image has 1 to {PLATFORMS_MAX} platforms")
    } else if source_ids.iter().any(|id| digest::digits(id).is_none()) {
        "the ID of an image is a digest".to_owned()
    } else {
        return Ok(());
    };
    Err(ImageError::Invalid(why))
}

fn new_token() -> Result<String> {
    let mut random = [0; 24];
    aws_lc_rs::rand::fill(&mut random)
        .map_err(|_| ImageError::Interrupted("the system gives no random numbers".into()))?;
    Ok(skep_proto::ids::base36(&random))
}

/// Adds what the list does not have yet.
fn extend<T: PartialEq>(list: &mut Vec<T>, items: impl IntoIterator<Item = T>) {
    for item in items {
        if !list.contains(&item) {
            list.push(item);
        }
    }
}
