//! A client for registries: looks up the digest of an image, its platforms and its configuration.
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
mod database;
mod details;
mod dns;
mod error;
mod local;
mod manifest;
mod repository;
mod settings;
#[cfg(test)]
mod tests;

use std::{path::PathBuf, sync::Arc, time::Duration};

use http::StatusCode;
use reqwest::Url;
use skep_docker_json::image::{DOCKER_HUB, ImageReference};
use tokio::{sync::OnceCell, time::timeout};

use self::{client::Client, repository::Repository, settings::Settings};
pub use self::{
    credentials::Credentials,
    details::{ImageDetails, PlatformImage},
    error::RegistryError,
    manifest::{Descriptor, Distribution, ImageConfig, Platform},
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
    allows_local: bool,
    endpoints: OnceCell<Endpoints>,
}

struct Mirror {
    url: Url,
    client: Client,
}

struct Endpoints {
    mirrors: Vec<Mirror>,
    url: Url,
    /// The registry's URL without TLS.
    plain_url: Url,
    client: Client,
}

impl Registry {
    /// Returns the registry of an image, without connecting to it.
    pub fn of(image: &ImageReference<'_>) -> Registry {
        Registry::named(image.registry().to_owned())
    }

    /// Returns the registry that credentials are for, without connecting to it.
    pub fn of_login(credentials: &Credentials) -> Registry {
        Registry::named(credentials.registry())
    }

    fn named(name: String) -> Registry {
        Registry {
            name,
            config_folder: settings::engine_folder(),
            timeout: LOOKUP_TIMEOUT,
            allows_local: true,
            endpoints: OnceCell::new(),
        }
    }

    /// Refuses loopback and link-local addresses, also behind names and redirects, unless the
    /// registry is one of `allowed`. For requests that a server makes for its users.
    #[must_use]
    pub fn with_local_only_if(self, allowed: &[String]) -> Registry {
        let allows_local = allowed.iter().any(|name| name.eq_ignore_ascii_case(&self.name));
        Registry { allows_local, endpoints: OnceCell::new(), ..self }
    }

    /// Checks that the registry accepts the credentials. Cancel safe.
    pub async fn log_in(&self, credentials: &Credentials) -> Result<(), RegistryError> {
        let login = async {
            let endpoints = self.endpoints.get_or_try_init(|| self.endpoints()).await?;
            endpoints.ask(Some(credentials), Repository::log_in).await
        };
        let timed_out = |_| RegistryError::TimedOut(self.name.clone(), self.timeout);
        timeout(self.timeout, login).await.map_err(timed_out)?
    }

    /// Looks up an image of this registry. Credentials for another registry are ignored. Cancel
    /// safe.
    pub async fn inspect(
        &self,
        image: &ImageReference<'_>,
        credentials: Option<&Credentials>,
    ) -> Result<Distribution, RegistryError> {
        let credentials = credentials.filter(|credentials| credentials.are_for(image));
        self.look_up(self.timeout, credentials, |repository| repository.inspect(image)).await
    }

    /// Looks up an image like [`Registry::inspect`], but returns only the digest that its tag has
    /// now.
    pub async fn digest(
        &self,
        image: &ImageReference<'_>,
        credentials: Option<&Credentials>,
    ) -> Result<String, RegistryError> {
        let credentials = credentials.filter(|credentials| credentials.are_for(image));
        self.look_up(self.timeout * 3, credentials, |repository| repository.digest(image)).await
    }

    /// Looks up a digest like [`Registry::digest`], but skips the mirrors, whose tags may be old.
    pub async fn own_digest(
        &self,
        image: &ImageReference<'_>,
        credentials: Option<&Credentials>,
    ) -> Result<String, RegistryError> {
        let credentials = credentials.filter(|credentials| credentials.are_for(image));
        let lookup = async {
            let endpoints = self.endpoints.get_or_try_init(|| self.endpoints()).await?;
            endpoints.ask(credentials, |repository| repository.digest(image)).await
        };
        let limit = self.timeout * 3;
        let timed_out = |_| RegistryError::TimedOut(self.name.clone(), limit);
        timeout(limit, lookup).await.map_err(timed_out)?
    }

    /// Whether lookups ask mirrors first.
    pub async fn has_mirrors(&self) -> bool {
        let endpoints = self.endpoints.get_or_try_init(|| self.endpoints()).await;
        endpoints.is_ok_and(|endpoints| !endpoints.mirrors.is_empty())
    }

    /// Looks up an image like [`Registry::inspect`], and returns the details that distinguish it
    /// from other images of its tag.
    pub async fn details(
        &self,
        image: &ImageReference<'_>,
        credentials: Option<&Credentials>,
    ) -> Result<ImageDetails, RegistryError> {
        let credentials = credentials.filter(|credentials| credentials.are_for(image));
        self.look_up(self.timeout * 3, credentials, |repository| repository.details(image)).await
    }

    /// Looks up an image like [`Registry::inspect`], and returns its configuration.
    pub async fn config(
        &self,
        image: &ImageReference<'_>,
        credentials: Option<&Credentials>,
    ) -> Result<ImageConfig, RegistryError> {
        let credentials = credentials.filter(|credentials| credentials.are_for(image));
        // Three times the timeout, because this fetches three documents, and the last one usually
        // comes from another host.
        self.look_up(self.timeout * 3, credentials, |repository| repository.config(image)).await
    }

    /// Asks the mirrors, and then the registry.
    async fn look_up<'a, T, F: Future<Output = Result<T, RegistryError>>>(
        &'a self,
        limit: Duration,
        credentials: Option<&'a Credentials>,
        ask: impl Fn(Repository<'a>) -> F,
    ) -> Result<T, RegistryError> {
        let lookup = async move {
            let endpoints = self.endpoints.get_or_try_init(|| self.endpoints()).await?;
            // Mirrors share half of the time, so that a silent one leaves time for the others and
            // for the registry.
            let mirror_timeout = limit.div_f64(2.0 * endpoints.mirrors.len().max(1) as f64);
            for Mirror { url, client } in &endpoints.mirrors {
                let lookup = ask(Repository::new(client, url, None));
                if let Ok(Ok(found)) = timeout(mirror_timeout, lookup).await {
                    return Ok(found);
                }
            }
            endpoints.ask(credentials, ask).await
        };
        let timed_out = |_| RegistryError::TimedOut(self.name.clone(), limit);
        timeout(limit, lookup).await.map_err(timed_out)?
    }

    async fn endpoints(&self) -> Result<Endpoints, RegistryError> {
        let failed = |why: String| RegistryError::unreachable(&self.name, why);
        let folder = self.config_folder.clone();
        let settings = tokio::task::spawn_blocking(move || Settings::read(&folder)).await;
        let settings = Arc::new(
            settings.map_err(|e| failed(e.to_string()))?.map_err(|e| failed(e.to_string()))?,
        );

        // Only Docker Hub has mirrors.
        let (host, mirror_urls) = match self.name.as_str() {
            DOCKER_HUB => (DOCKER_HUB_HOST, settings.mirrors()),
            host => (host, Vec::new()),
        };
        let mut mirrors = Vec::new();
        for url in mirror_urls {
            let name = url.authority().rsplit('@').next().unwrap_or_default();
            let client = Client::new(&settings, name, &url, None).await?;
            mirrors.push(Mirror { url, client });
        }

        if !host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.:[]".contains(&byte)) {
            return Err(failed("it is not the name of a registry".to_owned()));
        }
        let parse =
            |scheme| Url::parse(&format!("{scheme}://{host}")).map_err(|e| failed(e.to_string()));
        let (url, plain_url) = (parse("https")?, parse("http")?);
        let refusal = (!self.allows_local).then(|| local::refusal(&self.name));
        Ok(Endpoints {
            mirrors,
            client: Client::new(&settings, host, &url, refusal).await?,
            url,
            plain_url,
        })
    }
}

impl Endpoints {
    /// Asks the registry itself. As in Docker, an insecure registry is tried with TLS first, and
    /// then without.
    async fn ask<'a, T, F: Future<Output = Result<T, RegistryError>>>(
        &'a self,
        credentials: Option<&'a Credentials>,
        ask: impl Fn(Repository<'a>) -> F,
    ) -> Result<T, RegistryError> {
        let result = ask(Repository::new(&self.client, &self.url, credentials)).await;
        if !self.client.allows_http() || !result.as_ref().is_err_and(RegistryError::is_unreachable)
        {
            return result;
        }
        match ask(Repository::new(&self.client, &self.plain_url, credentials)).await {
            // The registry requires TLS, so the first error is the cause.
            Err(RegistryError::Refused { status: StatusCode::BAD_REQUEST, .. }) => result,
            Err(error) if error.is_unreachable() => result,
            plain_result => plain_result,
        }
    }
}
