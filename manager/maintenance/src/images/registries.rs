//! The requests to registries.

use std::{
    fmt,
    sync::{Arc, OnceLock},
};

use skep_registry::{Credentials, Registry, RegistryError};
use skep_shapes::image::ImageReference;

/// An image, and the rights with which it is looked up.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Query {
    /// A valid reference.
    pub image: String,
    /// The service's login; empty if it has none.
    pub registry_auth: String,
    /// The registries on the manager's own machine that may be asked; `None` for all.
    pub local_registries: Option<Vec<String>>,
}

/// The registries of images.
#[async_trait::async_trait]
pub trait Registries: Send + Sync {
    /// The digest that the image's tag has now.
    async fn digest(&self, query: &Query) -> Result<String, RegistryError>;

    /// The major version, if the image is that of a known database.
    async fn database_version(&self, query: &Query) -> Result<Option<String>, RegistryError>;
}

/// The real registries, unless a simulation has set others. Cheap to clone.
#[derive(Clone, Default)]
pub struct RegistriesHandle(Arc<OnceLock<Box<dyn Registries>>>);

impl RegistriesHandle {
    /// Only the first call counts.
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
        registry.digest(&image, Credentials::read(&query.registry_auth).as_ref()).await
    }

    async fn database_version(&self, query: &Query) -> Result<Option<String>, RegistryError> {
        let (registry, image) = open(query)?;
        let credentials = Credentials::read(&query.registry_auth);
        Ok(registry.config(&image, credentials.as_ref()).await?.database_version())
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
