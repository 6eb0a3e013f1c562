//! The requests to registries.

use std::{
    fmt,
    sync::{Arc, OnceLock},
};

use skep_docker_json::image::ImageReference;
use skep_registry::{Credentials, ImageDetails, Registry, RegistryError};

/// An image, and the rights with which it is looked up.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Query {
    /// The image to look up. It must be a valid image reference.
    pub image: String,
    /// The service's login; empty if it has none.
    pub registry_auth: String,
    /// The registries on the manager's own machine that may be asked; `None` for all.
    pub local_registries: Option<Vec<String>>,
}

/// The registries of images.
#[async_trait::async_trait]
pub trait Registries: Send + Sync {
    /// Returns the digest that the image's tag currently points to.
    async fn digest(&self, query: &Query) -> Result<String, RegistryError>;

    /// Returns the major version, if the image is that of a known database.
    async fn database_version(&self, query: &Query) -> Result<Option<String>, RegistryError>;

    /// Returns the digest that a mirror has for the tag, which may be stale. Returns `None` if no
    /// mirror has one.
    async fn mirrored_digest(&self, _query: &Query) -> Option<String> {
        None
    }

    /// Fetches the details that distinguish the image from others with the same tag.
    async fn details(&self, query: &Query) -> Result<ImageDetails, RegistryError> {
        let database_version = self.database_version(query).await?;
        Ok(ImageDetails { database_version, ..Default::default() })
    }
}

/// The real registries, unless a simulation has set others. Cheap to clone.
#[derive(Clone, Default)]
pub struct RegistriesHandle(Arc<OnceLock<Box<dyn Registries>>>);

impl RegistriesHandle {
    /// Sets the registry client. Calls after the first have no effect.
    pub fn set(&self, registries: impl Registries + 'static) {
        self.0.get_or_init(|| Box::new(registries));
    }

    pub(crate) fn get(&self) -> &dyn Registries {
        self.0.get().map_or(&Network, Box::as_ref)
    }
}

impl fmt::Debug for RegistriesHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RegistriesHandle")
    }
}

struct Network;

#[async_trait::async_trait]
impl Registries for Network {
    async fn digest(&self, query: &Query) -> Result<String, RegistryError> {
        let (registry, image) = open(query)?;
        registry.own_digest(&image, Credentials::read(&query.registry_auth).as_ref()).await
    }

    async fn database_version(&self, query: &Query) -> Result<Option<String>, RegistryError> {
        Ok(self.details(query).await?.database_version)
    }

    async fn mirrored_digest(&self, query: &Query) -> Option<String> {
        let (registry, image) = open(query).ok()?;
        if !registry.has_mirrors().await {
            return None;
        }
        registry.digest(&image, None).await.ok()
    }

    async fn details(&self, query: &Query) -> Result<ImageDetails, RegistryError> {
        let (registry, image) = open(query)?;
        registry.details(&image, Credentials::read(&query.registry_auth).as_ref()).await
    }
}

fn open(query: &Query) -> Result<(Registry, ImageReference<'_>), RegistryError> {
    let image = ImageReference::parse(&query.image).ok_or_else(|| RegistryError::Invalid {
        host: query.image.clone(),
        why: "it is not the name of an image".to_owned(),
    })?;
    let registry = match &query.local_registries {
        Some(allowed) => Registry::of(&image).with_local_only_if(allowed),
        None => Registry::of(&image),
    };
    Ok((registry, image))
}
