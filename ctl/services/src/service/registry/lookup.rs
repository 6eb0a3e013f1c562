//! Looks up many images at once, and gives up early on a registry that cannot be reached.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, OnceLock},
};

use futures::{StreamExt as _, stream};
use skep_ctl_base::{
    connect::Connection, console::is_captured, errors::Failure, remote::restricted_user,
};
use skep_docker_json::image::ImageReference;
use skep_objects::images::swarm_images::has_registry;
use skep_proto::{
    roles::Permission,
    swarmkit::{ContainerSpec, Platform},
};
use skep_registry::{Distribution, ImageConfig, ImageDetails, Registry, RegistryError};

use super::{Credentials, login::CredentialsError};

/// Maximum number of registries that are asked concurrently.
const REGISTRIES_MAX: usize = 32;
/// Maximum number of concurrent lookups in one registry.
const LOOKUPS_MAX: usize = 8;

/// The digest and platforms that Docker's CLI writes into a spec for an image.
#[derive(Clone)]
pub struct Pinned {
    /// The image with its digest.
    pub image: String,
    /// The platforms that the image supports. Empty if the registry reports none.
    pub platforms: Vec<Platform>,
}

/// Why the lookup of an image failed. All images of an unreachable registry share one error.
#[derive(Clone, Debug, thiserror::Error)]
pub enum LookupError {
    #[error(transparent)]
    Registry(Arc<RegistryError>),
    /// The registry was asked without credentials, because they could not be read.
    #[error("{registry}; {credentials}")]
    WithoutCredentials { registry: Arc<RegistryError>, credentials: CredentialsError },
}

impl LookupError {
    /// Whether the registry has answered that it has no such image.
    pub fn is_not_found(&self) -> bool {
        matches!(self, LookupError::Registry(error) if error.is_not_found())
    }
}

/// The result of a lookup, or the cause of its failure.
pub type Lookup = Result<Pinned, LookupError>;

/// For whom images are looked up.
pub enum Requester {
    /// The local user or an administrator, who may reach any registry.
    Owner,
    /// A user of the dashboard, who reaches only these local registries.
    User { local_registries: Vec<String> },
}

impl Requester {
    /// `None` for a user of the dashboard who may deploy nothing.
    pub async fn of(connection: &Connection) -> Result<Option<Requester>, Failure> {
        let user = if is_captured() { restricted_user(connection).await? } else { None };
        let Some(user) = user else { return Ok(Some(Requester::Owner)) };
        let may_deploy = user.grants.iter().any(|grant| grant.has(Permission::Deploy));
        Ok(may_deploy.then_some(Requester::User { local_registries: user.local_registries }))
    }
}

/// A piece of information that can be requested from a registry about an image.
trait Answer: Sized + Send {
    fn ask(
        registry: &Registry,
        name: &str,
        image: &ImageReference<'_>,
        credentials: Option<&skep_registry::Credentials>,
    ) -> impl Future<Output = Result<Self, RegistryError>> + Send;
}

impl Answer for Pinned {
    async fn ask(
        registry: &Registry,
        name: &str,
        image: &ImageReference<'_>,
        credentials: Option<&skep_registry::Credentials>,
    ) -> Result<Pinned, RegistryError> {
        Ok(pinned(name, image, registry.inspect(image, credentials).await?))
    }
}

impl Answer for ImageConfig {
    async fn ask(
        registry: &Registry,
        _: &str,
        image: &ImageReference<'_>,
        credentials: Option<&skep_registry::Credentials>,
    ) -> Result<ImageConfig, RegistryError> {
        registry.config(image, credentials).await
    }
}

impl Answer for ImageDetails {
    async fn ask(
        registry: &Registry,
        _: &str,
        image: &ImageReference<'_>,
        credentials: Option<&skep_registry::Credentials>,
    ) -> Result<ImageDetails, RegistryError> {
        registry.details(image, credentials).await
    }
}

/// The digest of a tag in its registry, whatever the mirrors say.
struct OwnDigest(String);

impl Answer for OwnDigest {
    async fn ask(
        registry: &Registry,
        _: &str,
        image: &ImageReference<'_>,
        credentials: Option<&skep_registry::Credentials>,
    ) -> Result<OwnDigest, RegistryError> {
        registry.own_digest(image, credentials).await.map(OwnDigest)
    }
}

/// Looks up what tells each image from the others of its tag.
pub async fn look_up_details(
    images: BTreeSet<&str>,
    requester: &Requester,
) -> BTreeMap<String, Result<ImageDetails, LookupError>> {
    ask_all(images, requester, None).await
}

/// Asks the registry itself for the digest of a tag; `None` if that fails.
pub async fn look_up_own_digest(name: &str, requester: &Requester) -> Option<String> {
    let OwnDigest(digest) = ask_all([name].into(), requester, None).await.remove(name)?.ok()?;
    Some(digest)
}

/// Whether a registry gives out a tag without a login.
struct Public;

impl Answer for Public {
    async fn ask(
        registry: &Registry,
        _: &str,
        image: &ImageReference<'_>,
        _: Option<&skep_registry::Credentials>,
    ) -> Result<Public, RegistryError> {
        registry.own_digest(image, None).await.map(|_| Public)
    }
}

/// Returns those of the images that their registries show to anybody.
pub async fn public_images(images: BTreeSet<&str>, requester: &Requester) -> BTreeSet<String> {
    let answers = ask_all::<Public>(images, requester, None).await;
    answers.into_iter().filter(|(_, answer)| answer.is_ok()).map(|(image, _)| image).collect()
}

/// Looks up the configuration of each image.
pub async fn look_up_configs(
    images: BTreeSet<&str>,
    requester: &Requester,
) -> BTreeMap<String, Result<ImageConfig, LookupError>> {
    ask_all(images, requester, None).await
}

/// Looks up each image. Invalid references are left out: the manager rejects them with its own
/// error. The login of `current` comes before that of `docker login`.
pub async fn look_up(
    images: BTreeSet<&str>,
    requester: &Requester,
    current: Option<&ContainerSpec>,
) -> BTreeMap<String, Lookup> {
    ask_all(images, requester, current).await
}

async fn ask_all<T: Answer>(
    images: BTreeSet<&str>,
    requester: &Requester,
    current: Option<&ContainerSpec>,
) -> BTreeMap<String, Result<T, LookupError>> {
    let mut by_registry: BTreeMap<&str, Vec<(&str, ImageReference)>> = BTreeMap::new();
    for name in images.into_iter().filter(|name| has_registry(name)) {
        let Some(image) = ImageReference::parse(name) else { continue };
        by_registry.entry(image.registry()).or_default().push((name, image));
    }
    // Public images need no `config.json`.
    let mut saved = Credentials::read().ok();
    if let Some((saved, current)) = saved.as_mut().zip(current) {
        saved.prefer_that_of(current);
    }
    let saved = saved.map(Arc::new);
    let lookups = by_registry.values().map(|images| in_registry(images, saved.clone(), requester));
    let lookups = Vec::from_iter(lookups);
    stream::iter(lookups).buffer_unordered(REGISTRIES_MAX).flat_map(stream::iter).collect().await
}

async fn in_registry<T: Answer>(
    images: &[(&str, ImageReference<'_>)],
    saved: Option<Arc<Credentials>>,
    requester: &Requester,
) -> Vec<(String, Result<T, LookupError>)> {
    let Some((first_name, first)) = images.first() else { return Vec::new() };
    let registry = match requester {
        Requester::Owner => Registry::of(first),
        Requester::User { local_registries } => {
            Registry::of(first).with_local_only_if(local_registries)
        }
    };

    // Reading the credentials may run a helper program, which blocks.
    let first_name = (*first_name).to_owned();
    let auth = tokio::task::spawn_blocking(move || saved.map_or(Ok(None), |s| s.auth(&first_name)));
    let auth = auth.await.unwrap_or_else(|error| Err(CredentialsError::Interrupted(error.into())));
    let header = auth.as_ref().ok().and_then(Option::as_ref);
    let credentials = header.and_then(|header| skep_registry::Credentials::read(header));

    // Once the registry is found unreachable, the remaining lookups fail at once.
    let unreachable = OnceLock::<LookupError>::new();
    let (registry, auth, credentials, unreachable) = (&registry, &auth, &credentials, &unreachable);
    let lookups = Vec::from_iter(images.iter().map(|(name, image)| async move {
        if let Some(cause) = unreachable.get() {
            return ((*name).to_owned(), Err(cause.clone()));
        }
        let lookup = match (T::ask(registry, name, image, credentials.as_ref()).await, auth) {
            (Ok(found), _) => Ok(found),
            (Err(error), _) if error.is_unreachable() => {
                Err(unreachable.get_or_init(|| LookupError::Registry(error.into())).clone())
            }
            (Err(error), Err(cause)) => Err(LookupError::WithoutCredentials {
                registry: error.into(),
                credentials: cause.clone(),
            }),
            (Err(error), Ok(_)) => Err(LookupError::Registry(error.into())),
        };
        ((*name).to_owned(), lookup)
    }));

    stream::iter(lookups).buffer_unordered(LOOKUPS_MAX).collect().await
}

fn pinned(name: &str, image: &ImageReference, found: Distribution) -> Pinned {
    let platforms = found.platforms.into_iter().flatten().map(|platform| {
        // Images say `arm` where nodes say `armv7l` or similar, so Docker's CLI accepts any
        // architecture for them.
        let is_arm = platform.architecture.eq_ignore_ascii_case("arm");
        let architecture = if is_arm { String::new() } else { platform.architecture };
        Platform { architecture, os: platform.os }
    });
    let image = match image.digest {
        Some(_) => name.to_owned(),
        None => image.with_digest(&found.descriptor.digest),
    };
    Pinned { image, platforms: platforms.collect() }
}
