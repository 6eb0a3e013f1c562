//! Reads the manifest of an image from one registry or mirror, and answers its authentication
//! challenges.

use bytes::Bytes;
use http::{
    HeaderValue, Method, Request, StatusCode, Uri,
    header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, WWW_AUTHENTICATE},
};
use reqwest::Url;
use skep_docker_json::image::{DOCKER_HUB, ImageReference};

use crate::{
    Credentials, Distribution, ImageConfig, ImageDetails, RegistryError,
    challenge::Challenge,
    client::{Client, Response},
    credentials,
    manifest::{self, Manifest, digest_of},
};

/// The supported types of manifests.
const MANIFEST_TYPES: &str = "application/vnd.oci.image.index.v1+json, \
    application/vnd.docker.distribution.manifest.list.v2+json, application/vnd.oci.image.manifest.v1+json, \
    application/vnd.docker.distribution.manifest.v2+json";

/// An image's repository in a registry.
pub struct Repository<'a> {
    client: &'a Client,
    registry: &'a Url,
    /// The repository's path in the registry. Empty for a login.
    path: String,
    credentials: Option<&'a Credentials>,
    /// The answer to the registry's last challenge.
    authorization: Option<HeaderValue>,
}

impl<'a> Repository<'a> {
    pub fn new(
        client: &'a Client,
        registry: &'a Url,
        credentials: Option<&'a Credentials>,
    ) -> Repository<'a> {
        Repository { client, registry, path: String::new(), credentials, authorization: None }
    }

    /// Checks that the registry accepts the credentials.
    pub async fn log_in(mut self) -> Result<(), RegistryError> {
        self.get("").await.map(drop)
    }

    /// Returns the digest and the platforms of the image.
    pub async fn inspect(
        mut self,
        image: &ImageReference<'_>,
    ) -> Result<Distribution, RegistryError> {
        self.path = path_of(image);
        let name = image.digest.or(image.tag).unwrap_or("latest");
        let Response { url, headers, body, .. } = self.get(&format!("/manifests/{name}")).await?;
        let digest = match image.digest {
            Some(digest) if digest_of(digest, &body).as_deref() == Some(digest) => {
                digest.to_owned()
            }
            Some(_) => return Err(RegistryError::invalid(&url, "the manifest has another digest")),
            None => digest_of("sha256", &body).unwrap_or_default(),
        };
        let manifest = Manifest::read(&body).map_err(|error| {
            RegistryError::invalid(&url, format!("the manifest is invalid: {error}"))
        })?;
        let kind = manifest.kind(headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()));
        let platforms = match manifest.config() {
            None => manifest.platforms(),
            // Docker reports no platform for a single image in OCI format.
            Some(_) if kind == manifest::OCI_IMAGE => Vec::new(),
            // The image is usable even if its configuration, which has the platform, cannot be
            // read.
            Some(config) => match self.get(&format!("/blobs/{config}")).await {
                Ok(blob) if digest_of(config, &blob.body).as_deref() == Some(config) => {
                    manifest::platform_of_config(&blob.body)
                }
                _ => Vec::new(),
            },
        };
        Ok(Distribution::new(kind, digest, body.len(), platforms))
    }

    /// Returns the digest of the image's tag. Registries do not count a HEAD request as a pull.
    pub async fn digest(mut self, image: &ImageReference<'_>) -> Result<String, RegistryError> {
        self.path = path_of(image);
        let part = format!("/manifests/{}", image.tag.unwrap_or("latest"));
        let headers = self.request(Method::HEAD, &part).await?.headers;
        let stated = headers.get("docker-content-digest").and_then(|value| value.to_str().ok());
        let is_valid = |digest: &&str| {
            digest.starts_with("sha256:")
                && ImageReference::parse(&image.with_digest(digest)).is_some()
        };
        match stated.filter(is_valid) {
            Some(digest) => Ok(digest.to_owned()),
            None => Ok(digest_of("sha256", &self.get(&part).await?.body).unwrap_or_default()),
        }
    }

    /// Returns the configuration of an image.
    pub async fn config(self, image: &ImageReference<'_>) -> Result<ImageConfig, RegistryError> {
        Ok(self.read(image).await?.0)
    }

    /// Returns what tells the image from another one of its tag.
    pub async fn details(self, image: &ImageReference<'_>) -> Result<ImageDetails, RegistryError> {
        Ok(self.read(image).await?.1)
    }

    /// A list of images answers with the configuration of one of them, since its platforms are
    /// built from the same Dockerfile.
    async fn read(
        mut self,
        image: &ImageReference<'_>,
    ) -> Result<(ImageConfig, ImageDetails), RegistryError> {
        self.path = path_of(image);
        let registry = self.registry;
        let invalid = |error| RegistryError::invalid(registry, format!("invalid image: {error}"));
        let name = image.digest.or(image.tag).unwrap_or("latest");
        let body = self.verified("manifests", name).await?;
        let mut manifest = Manifest::read(&body).map_err(invalid)?;
        let mut details = ImageDetails { images: manifest.images(&body), ..Default::default() };
        if let Some(digest) = manifest.linux_image() {
            let body = self.verified("manifests", digest).await?;
            manifest = Manifest::read(&body).map_err(invalid)?;
        }
        let Some(digest) = manifest.config() else { return Ok((ImageConfig::default(), details)) };
        let body = self.verified("blobs", digest).await?;
        let config = ImageConfig::read(&body).map_err(invalid)?;
        details.database_version = config.database_version();
        details.created_at = manifest::created_at(&body);
        Ok((config, details))
    }

    /// Gets a manifest or blob by its tag or digest, and checks the digest.
    async fn verified(&mut self, kind: &str, name: &str) -> Result<Bytes, RegistryError> {
        if !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b":._-".contains(&byte)) {
            return Err(RegistryError::invalid(
                self.registry,
                "the manifest has an invalid digest",
            ));
        }
        let Response { url, body, .. } = self.get(&format!("/{kind}/{name}")).await?;
        if name.contains(':') && digest_of(name, &body).as_deref() != Some(name) {
            return Err(RegistryError::invalid(&url, "the content has another digest"));
        }
        Ok(body)
    }

    async fn get(&mut self, part: &str) -> Result<Response, RegistryError> {
        self.request(Method::GET, part).await
    }

    /// Asks for a manifest or blob, and repeats the request once if it is challenged.
    async fn request(&mut self, method: Method, part: &str) -> Result<Response, RegistryError> {
        let base = self.registry.as_str().trim_end_matches('/');
        let url = format!("{base}/v2/{}{part}", self.path);
        let response = self.send(&method, &url, self.authorization.as_ref()).await?;
        let challenges = response.headers.get_all(WWW_AUTHENTICATE).iter();
        let challenge = Challenge::choose(challenges.filter_map(|value| value.to_str().ok()));
        let Some(challenge) = challenge.filter(|_| response.status == StatusCode::UNAUTHORIZED)
        else {
            return response.checked();
        };
        // The target of a redirect gets an anonymous token: the credentials are only for the
        // registry.
        let is_registry = response.url.origin() == self.registry.origin();
        let credentials = self.credentials.filter(|_| is_registry);
        let Some(authorization) = self.authorize(&response.url, &challenge, credentials).await?
        else {
            return response.checked();
        };
        if is_registry {
            self.authorization = Some(authorization.clone());
        }
        self.send(&method, response.url.as_str(), Some(&authorization)).await?.checked()
    }

    async fn send(
        &self,
        method: &Method,
        url: &str,
        authorization: Option<&HeaderValue>,
    ) -> Result<Response, RegistryError> {
        let mut request = Request::builder().method(method).uri(url).header(ACCEPT, MANIFEST_TYPES);
        if let Some(authorization) = authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let invalid = |error: http::Error| RegistryError::invalid(self.registry, error.to_string());
        self.client.send(request.body(Bytes::new()).map_err(invalid)?).await
    }

    /// Returns the `Authorization` header for a challenge from `url`: the credentials, or a token
    /// from the token service.
    async fn authorize(
        &self,
        url: &Url,
        challenge: &Challenge,
        credentials: Option<&Credentials>,
    ) -> Result<Option<HeaderValue>, RegistryError> {
        let Challenge::Bearer { realm, service, scope } = challenge else {
            return Ok(credentials.and_then(Credentials::basic));
        };
        if let Some(token) = credentials.and_then(Credentials::registry_token) {
            return Ok(Some(token));
        }
        let own_scope = if self.path.is_empty() {
            String::new()
        } else {
            format!("repository:{}:pull", self.path)
        };
        // After a redirect, the repository may have another path.
        let is_redirected = url.origin() != self.registry.origin();
        let scope = if is_redirected && !scope.is_empty() { scope } else { &own_scope };
        let realm = realm.parse::<Uri>().ok().filter(|realm| realm.scheme().is_some());
        let request = realm
            .and_then(|realm| credentials::token_request(&realm, service, scope, credentials))
            .ok_or_else(|| RegistryError::invalid(url, "invalid URL of the token service"))?;
        let response = self.client.send(request).await?.checked()?;
        let missing = || RegistryError::invalid(&response.url, "the response has no token");
        credentials::token(&response.body).map(Some).ok_or_else(missing)
    }
}

fn path_of(image: &ImageReference<'_>) -> String {
    match image.registry() {
        DOCKER_HUB if !image.path.contains('/') => format!("library/{}", image.path),
        _ => image.path.to_owned(),
    }
}
