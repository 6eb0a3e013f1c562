//! Paired mode: the Docker Engine of this machine answers everything that is not about the swarm.
//!
//! Requests and responses are forwarded unchanged, including their streams and the hijacked
//! connections of `docker exec` and `docker attach`.

use std::{path::Path, sync::Arc, time::Duration};

use axum::{body::Body, extract::Request, response::Response};
use http::{
    HeaderValue, Method, StatusCode, Version,
    header::{AUTHORIZATION, CONNECTION, CONTENT_TYPE, UPGRADE},
};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use skep_client::identity::Identity;
use skep_docker_client::Engine;
use tokio::time::timeout;

use super::{
    attachments::{Attachments, Call},
    connection::Hijacked,
    engine_call::ReachedEngine,
    error::ApiError,
    path,
    version::ApiVersion,
};

/// Timeout for a response that the server reads instead of forwarding it.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);
/// Timeout for the version if the last one is known. Traefik asks for it in each poll, and a slow
/// poll sends requests to tasks that have stopped.
const KNOWN_VERSION_TIMEOUT: Duration = Duration::from_millis(250);

/// The headers of the engine that are passed on for the container of a task on another node.
pub const CONTAINER_HEADERS: [&str; 2] = ["content-type", "x-docker-container-path-stat"];

/// Forwards requests to the Docker Engine of this machine.
#[derive(Clone, Debug)]
pub struct PairedEngine {
    /// The calls that the server makes itself.
    pub client: Engine,
    /// The engine's last response to `/version`.
    version: Arc<Mutex<Option<Map<String, Value>>>>,
    attachments: Attachments,
}

impl PairedEngine {
    /// Creates a client for the engine behind `socket`. The engine may be down for a while.
    pub fn new(socket: &Path) -> PairedEngine {
        PairedEngine {
            client: Engine::new(socket),
            version: Arc::default(),
            attachments: Attachments::default(),
        }
    }

    /// Forwards a request and returns the engine's response.
    pub async fn pass(&self, mut request: Request) -> Result<Response, ApiError> {
        // A user's token is for this daemon. Other credentials may be for a plugin of the engine.
        if request.headers().get(AUTHORIZATION).is_some_and(|value| {
            Identity::of_authorization(value.as_bytes()) != Identity::Anonymous
        }) {
            request.headers_mut().remove(AUTHORIZATION);
        }
        // A request without a version gets the engine's newest one.
        if let Some(&RequestedVersion(asked)) = request.extensions().get() {
            let version = timeout(RESPONSE_TIMEOUT, self.nearest_version(asked)).await;
            let versioned =
                format!("/v{}{}", version.ok().flatten().unwrap_or(asked), request.uri().path());
            path::set(&mut request, &versioned)
                .map_err(|error| ApiError::bad_request(error.to_string()))?;
        }
        // hyper hands out the raw connection to the engine only after an upgrade.
        let adds_upgrade = hijacks(&request) && !request.headers().contains_key(UPGRADE);
        if adds_upgrade {
            request.headers_mut().insert(CONNECTION, HeaderValue::from_static("Upgrade"));
            request.headers_mut().insert(UPGRADE, HeaderValue::from_static("tcp"));
        }
        request.extensions().get().into_iter().for_each(ReachedEngine::set);
        let call = Call::of(&request);
        let mut response = self.send(request).await?;
        if let Some(call) = call {
            response = self.attachments.order(call, response);
        }
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            let hijacked = Hijacked::Engine(hyper::upgrade::on(&mut response));
            response.extensions_mut().insert(hijacked);
            if adds_upgrade {
                *response.status_mut() = StatusCode::OK;
                let headers = response.headers_mut();
                headers.remove(CONNECTION);
                headers.remove(UPGRADE);
                headers.insert(
                    CONTENT_TYPE,
                    HeaderValue::from_static("application/vnd.docker.raw-stream"),
                );
            }
        }
        Ok(response)
    }

    /// Returns the engine's response to `/version`, or its last one while it is slow or down.
    pub async fn version(&self) -> Option<Map<String, Value>> {
        let engine = self.clone();
        // The task also records an answer that comes after the timeout.
        let asked = tokio::spawn(async move {
            if let Ok(version) = engine.client.get("/version").await {
                *engine.version.lock() = Some(version);
            }
        });
        let is_known = self.version.lock().is_some();
        let _ =
            timeout(if is_known { KNOWN_VERSION_TIMEOUT } else { RESPONSE_TIMEOUT }, asked).await;
        self.version.lock().clone()
    }

    /// Forwards a request and parses the response. Errors of the engine are returned unchanged.
    pub async fn ask<T: DeserializeOwned>(&self, request: Request) -> Result<T, ApiError> {
        let answer =
            async { Ok::<_, ApiError>(self.client.read(self.pass(request).await?).await?) };
        let answer = timeout(RESPONSE_TIMEOUT, answer).await;
        Ok(self.client.parse(&answer.map_err(|_| self.client.failed("the request timed out"))??)?)
    }

    /// Returns the API version closest to `asked` that the engine accepts. It is not cached,
    /// because the engine may be upgraded.
    async fn nearest_version(&self, asked: ApiVersion) -> Option<ApiVersion> {
        let (ping, _) = self.send(get(&format!("/v{asked}/_ping"))).await.ok()?.into_parts();
        match ApiVersion::in_headers(&ping.headers) {
            Some(newest) if newest < asked => return Some(newest),
            _ if ping.status.is_success() => return Some(asked),
            _ => {}
        }
        // Only this slower endpoint has the minimum.
        let range: skep_docker_client::Version = self.client.get("/version").await.ok()?;
        let [newest, oldest] = [range.api_version, range.min_api_version];
        Some(asked.min(ApiVersion::reported(&newest)?).max(ApiVersion::reported(&oldest)?))
    }

    async fn send(&self, request: Request) -> Result<Response, ApiError> {
        // Unboxed, this large future would be copied with every request, also with those that never
        // reach the engine.
        match Box::pin(skep_unix_http::send(self.client.socket(), request)).await {
            Ok(response) => Ok(response.map(Body::new)),
            Err(error) => Err(self.client.failed(error).into()),
        }
    }
}

/// Whether the engine hijacks the connection of this request even without an `Upgrade` header.
fn hijacks(request: &Request) -> bool {
    let path: Vec<&str> = request.uri().path().split('/').collect();
    request.method() == Method::POST
        && request.version() < Version::HTTP_2
        && matches!(path[..], [.., "exec", _, "start"] | [.., "containers", _, "attach"])
}

/// The version that a client put before the path.
#[derive(Clone, Copy, Debug)]
pub struct RequestedVersion(pub ApiVersion);

/// Makes a request ask for an API version such as `1.41`, or the nearest that the engine has. Other
/// text has no effect.
pub fn set_version(request: &mut Request, version: &str) {
    if let Some(version) = ApiVersion::reported(version) {
        request.extensions_mut().insert(RequestedVersion(version));
    }
}

/// Takes the raw connection out of a response of `PairedEngine::pass`, if the engine has hijacked
/// it.
pub fn take_hijacked(response: &mut Response) -> Option<hyper::upgrade::OnUpgrade> {
    match response.extensions_mut().remove()? {
        Hijacked::Engine(upgrade) => Some(upgrade),
        Hijacked::Container(_) => None,
    }
}

/// Builds a GET request.
pub fn get(path: &str) -> Request {
    let mut request = Request::new(Body::empty());
    if let Ok(uri) = path.parse() {
        *request.uri_mut() = uri;
    }
    request
}

/// Builds a POST request with a JSON body.
pub fn post(path: &str, body: &Value) -> Request {
    let mut request = get(path).map(|_| Body::from(body.to_string()));
    *request.method_mut() = Method::POST;
    request.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    request
}
