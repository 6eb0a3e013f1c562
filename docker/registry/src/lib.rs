//! A client for registries: the digest of an image and the platforms that it is for.
//!
//! The client of a swarm asks for them before it creates a service, and waits. So the whole question has a time limit.
//!
//! Credentials go to the registry that the image names, and to the token service that this registry names, over TLS. Nobody
//! else gets them: a redirection is followed without. Without TLS only registries of this machine are asked.

mod challenge;
mod client;
mod connect;
mod credentials;
mod manifest;
#[cfg(test)]
mod tests;

use std::time::Duration;

use bytes::Bytes;
use http::{
    HeaderValue, Request, Response, StatusCode, Uri,
    header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, WWW_AUTHENTICATE},
};
use tokio::time::timeout;

use self::{
    challenge::Challenge,
    client::Client,
    manifest::{Manifest, digest_of},
};
pub use self::{credentials::Credentials, manifest::Distribution};
use skep_shapes::image::{DOCKER_HUB, ImageReference};

/// The time for all requests together, with the search for the address. Clients wait for the answer.
const TIME_MAX: Duration = Duration::from_millis(4500);
/// Where Docker's own registry answers.
const DOCKER_HUB_HOST: &str = "registry-1.docker.io";
/// The types of manifests that can be read.
const MANIFESTS: &str = "application/vnd.oci.image.index.v1+json, \
    application/vnd.docker.distribution.manifest.list.v2+json, application/vnd.oci.image.manifest.v1+json, \
    application/vnd.docker.distribution.manifest.v2+json";

/// Why a registry did not tell.
#[derive(Debug, thiserror::Error)]
pub enum RegistryError {
    /// It cannot be reached.
    #[error("cannot reach {host}: {why}")]
    Unreachable {
        /// Who.
        host: String,
        /// The cause.
        why: String,
    },
    /// It did not answer in time.
    #[error("the registry {0} did not answer within {1:?}")]
    Late(String, Duration),
    /// It refused.
    #[error("{host}: {text}")]
    Refused {
        /// Who.
        host: String,
        /// The status of its answer.
        status: StatusCode,
        /// Its text.
        text: String,
    },
    /// It answered what makes no sense, or what would be unsafe to follow.
    #[error("{host}: {why}")]
    Invalid {
        /// Who.
        host: String,
        /// What is wrong.
        why: String,
    },
}

impl RegistryError {
    fn invalid(uri: &Uri, why: impl Into<String>) -> RegistryError {
        RegistryError::Invalid { host: uri.host().unwrap_or_default().into(), why: why.into() }
    }
}

/// Asks the image's registry. Safe to drop.
pub async fn inspect(
    image: &ImageReference<'_>,
    credentials: Option<Credentials>,
) -> Result<Distribution, RegistryError> {
    inspect_within(TIME_MAX, image, credentials).await
}

async fn inspect_within(
    limit: Duration,
    image: &ImageReference<'_>,
    credentials: Option<Credentials>,
) -> Result<Distribution, RegistryError> {
    let credentials = credentials.filter(|credentials| credentials.are_for(image));
    let asking = async {
        let client = Client::new(image.registry()).await?;
        Repository { client, image, credentials, authorization: None }.inspect().await
    };
    let late = |_| RegistryError::Late(image.registry().to_owned(), limit);
    timeout(limit, asking).await.map_err(late)?
}

/// An image's repository in its registry.
struct Repository<'a> {
    client: Client,
    image: &'a ImageReference<'a>,
    credentials: Option<Credentials>,
    /// What the registry asked for.
    authorization: Option<HeaderValue>,
}

impl Repository<'_> {
    async fn inspect(mut self) -> Result<Distribution, RegistryError> {
        let name = self.image.digest.or(self.image.tag).unwrap_or("latest");
        let (uri, response) = self.get(&format!("manifests/{name}")).await?;
        let body = response.body();
        let digest = match self.image.digest {
            Some(digest) if digest_of(digest, body).as_deref() == Some(digest) => digest.to_owned(),
            Some(_) => return Err(RegistryError::invalid(&uri, "the manifest has another digest")),
            None => digest_of("sha256", body).unwrap_or_default(),
        };
        let kind = response.headers().get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
        let manifest = Manifest::read(body).map_err(|why| RegistryError::invalid(&uri, why))?;
        let kind = manifest.kind(kind);
        let platforms = match manifest.config() {
            None => manifest.platforms(),
            // The platform of a single image stands in its configuration. Without it the image can be used all the same.
            Some(config) => match self.get(&format!("blobs/{config}")).await {
                Ok((_, blob)) if digest_of(config, blob.body()).as_deref() == Some(config) => {
                    manifest::platform_of_config(blob.body())
                }
                _ => Vec::new(),
            },
        };
        Ok(Distribution::new(kind, digest, body.len(), platforms))
    }

    /// Asks for a part of the repository, and again with what the registry asks for.
    async fn get(&mut self, part: &str) -> Result<(Uri, Response<Bytes>), RegistryError> {
        let registry = self.image.registry();
        let (host, path) = match (registry, self.image.path.contains('/')) {
            (DOCKER_HUB, false) => (DOCKER_HUB_HOST, format!("library/{}", self.image.path)),
            (DOCKER_HUB, true) => (DOCKER_HUB_HOST, self.image.path.to_owned()),
            (host, _) => (host, self.image.path.to_owned()),
        };
        let uri = self.client.uri(host, &format!("/v2/{path}/{part}"))?;
        let (from, response) = self.ask(&uri).await?;
        let (from, response) = match response.status() {
            // Only the registry itself may say who else gets the credentials.
            StatusCode::UNAUTHORIZED if self.authorization.is_none() && from == uri => {
                let challenges = response.headers().get_all(WWW_AUTHENTICATE).iter();
                let challenges = challenges.filter_map(|value| value.to_str().ok());
                let Some(challenge) = Challenge::choose(challenges) else {
                    return Err(refused(&uri, &response));
                };
                self.authorization = self.authorize(&uri, &challenge, &path).await?;
                self.ask(&uri).await?
            }
            _ => (from, response),
        };
        match response.status().is_success() {
            true => Ok((from, response)),
            false => Err(refused(&from, &response)),
        }
    }

    async fn ask(&self, uri: &Uri) -> Result<(Uri, Response<Bytes>), RegistryError> {
        let mut request = Request::get(uri.clone()).body(Bytes::new()).unwrap_or_default();
        request.headers_mut().insert(ACCEPT, HeaderValue::from_static(MANIFESTS));
        if let Some(authorization) = &self.authorization {
            request.headers_mut().insert(AUTHORIZATION, authorization.clone());
        }
        self.client.follow(request).await
    }

    /// What the registry wants to see: the credentials themselves, or a token that its token service gives for them.
    async fn authorize(
        &self,
        registry: &Uri,
        challenge: &Challenge,
        path: &str,
    ) -> Result<Option<HeaderValue>, RegistryError> {
        let (realm, service) = match challenge {
            Challenge::Basic => {
                return Ok(self.credentials.as_ref().and_then(Credentials::basic));
            }
            Challenge::Bearer { realm, service } => (realm, service),
        };
        if let Some(token) = self.credentials.as_ref().and_then(Credentials::registry_token) {
            return Ok(Some(token));
        }
        let realm: Uri = realm.parse().map_err(|_| {
            RegistryError::invalid(registry, "it names a token service that is no address")
        })?;
        let scope = format!("repository:{path}:pull");
        let request =
            credentials::token_request(&realm, service, &scope, self.credentials.as_ref());
        let request =
            request.ok_or_else(|| RegistryError::invalid(registry, "invalid token service"))?;
        let response = self.client.send(request).await?;
        if !response.status().is_success() {
            return Err(refused(&realm, &response));
        }
        let token = credentials::token(response.body());
        let token = token.ok_or_else(|| RegistryError::invalid(&realm, "it gave no token"))?;
        Ok(Some(token))
    }
}

fn refused(uri: &Uri, response: &Response<Bytes>) -> RegistryError {
    RegistryError::Refused {
        host: uri.host().unwrap_or_default().to_owned(),
        status: response.status(),
        text: manifest::error_text(response.body())
            .unwrap_or_else(|| format!("it answered with status {}", response.status())),
    }
}
