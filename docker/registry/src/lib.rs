//! A client for registries: looks up the digest of an image and its platforms.
//!
//! It reaches registries as the Docker Engine of this machine does: with its mirrors, insecure
//! registries, proxies and certificates. Users wait for a lookup, so it has one short timeout.
//!
//! Credentials go only to the registry that the image names and to that registry's token service.
//! Mirrors and the targets of redirects do not get them.

#![forbid(unsafe_code)]

mod challenge;
mod client;
mod credentials;
mod dns;
mod error;
mod manifest;
mod repository;
mod settings;
#[cfg(test)]
mod tests;

use std::{path::PathBuf, sync::Arc, time::Duration};

use http::StatusCode;
use reqwest::Url;
use skep_shapes::image::{DOCKER_HUB, ImageReference};
use tokio::{sync::OnceCell, time::timeout};

use self::{client::Client, repository::Repository, settings::Settings};
pub use self::{
    credentials::Credentials,
    error::RegistryError,
    manifest::{Descriptor, Distribution, Platform},
};

/// The timeout of a whole lookup, including DNS, mirrors and authentication.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(4500);
/// The host of Docker Hub's API.
const DOCKER_HUB_HOST: &str = "registry-1.docker.io";

/// Looks up one image in its registry. Cancel safe.
pub async fn inspect(
    image: &ImageReference<'_>,
    credentials: Option<Credentials>,
) -> Result<Distribution, RegistryError> {
    Registry::of(image).inspect(image, credentials.as_ref()).await
}

/// A registry. Its lookups share their settings and connections.
pub struct Registry {
    name: String,
    config_folder: PathBuf,
    timeout: Duration,
    endpoints: OnceCell<Endpoints>,
}

struct Mirror {
    url: Url,
    client: Client,
}

struct Endpoints {
    mirrors: Vec<Mirror>,
    url: Url,
    client: Client,
}

impl Registry {
    /// Returns the registry of an image, without connecting to it.
    pub fn of(image: &ImageReference<'_>) -> Registry {
        Registry {
            name: image.registry().to_owned(),
            config_folder: settings::engine_folder(),
            timeout: LOOKUP_TIMEOUT,
            endpoints: OnceCell::new(),
        }
    }

    /// Looks up an image of this registry. Credentials for another registry are ignored. Cancel
    /// safe.
    pub async fn inspect(
        &self,
        image: &ImageReference<'_>,
        credentials: Option<&Credentials>,
    ) -> Result<Distribution, RegistryError> {
        let credentials = credentials.filter(|credentials| credentials.are_for(image));
        let lookup = async {
            let endpoints = self.endpoints.get_or_try_init(|| self.endpoints()).await?;
            // Mirrors share half of the time, so that a silent one leaves time for the others and
            // for the registry.
            let mirror_timeout = self.timeout.div_f64(2.0 * endpoints.mirrors.len().max(1) as f64);
            for Mirror { url, client } in &endpoints.mirrors {
                let lookup = Repository::new(client, url, image, None).inspect();
                if let Ok(Ok(found)) = timeout(mirror_timeout, lookup).await {
                    return Ok(found);
                }
            }
            endpoints.inspect(image, credentials).await
        };
        let timed_out = |_| RegistryError::TimedOut(self.name.clone(), self.timeout);
        timeout(self.timeout, lookup).await.map_err(timed_out)?
    }

    async fn endpoints(&self) -> Result<Endpoints, RegistryError> {
        let failed = |why: String| RegistryError::unreachable(&self.name, why);
        let folder = self.config_folder.clone();
        let settings = tokio::task::spawn_blocking(move || Settings::read(&folder)).await;
        let settings = Arc::new(
            settings.map_err(|e| failed(e.to_string()))?.map_err(|e| failed(e.to_string()))?,
        );
        let (host, mirror_urls) = match self.name.as_str() {
            DOCKER_HUB => (DOCKER_HUB_HOST, settings.mirrors()),
            host => (host, Vec::new()),
        };
        let mut mirrors = Vec::new();
        for url in mirror_urls {
            let name = url.authority().rsplit('@').next().unwrap_or_default();
            let client = Client::new(&settings, name, &url).await?;
            mirrors.push(Mirror { url, client });
        }
        let url = Url::parse(&format!("https://{host}")).map_err(|e| failed(e.to_string()))?;
        Ok(Endpoints { mirrors, client: Client::new(&settings, host, &url).await?, url })
    }
}

impl Endpoints {
    /// Asks the registry itself. As in Docker, an insecure registry is tried with TLS first, and
    /// then without.
    async fn inspect(
        &self,
        image: &ImageReference<'_>,
        credentials: Option<&Credentials>,
    ) -> Result<Distribution, RegistryError> {
        let result = Repository::new(&self.client, &self.url, image, credentials).inspect().await;
        let tries_http =
            self.client.allows_http() && result.as_ref().is_err_and(RegistryError::is_unreachable);
        let plain = Url::parse(&format!("http://{}", image.registry()));
        let Some(plain) = plain.ok().filter(|_| tries_http) else { return result };
        match Repository::new(&self.client, &plain, image, credentials).inspect().await {
            // The registry requires TLS, so the first error is the cause.
            Err(RegistryError::Refused { status: StatusCode::BAD_REQUEST, .. }) => result,
            Err(error) if error.is_unreachable() => result,
            plain_result => plain_result,
        }
    }
}
