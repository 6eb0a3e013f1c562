//! `/distribution/{name}/json`: the digest of an image and its platforms, which clients write into
//! the services that they create. For clients that are too old to ask, the server writes the
//! digest. And `/auth`, which checks a login at a registry.

use std::sync::Arc;

use axum::{
    Router,
    extract::{FromRequest as _, Path, Request, State},
    response::{IntoResponse as _, Response},
    routing::{get, post},
};
use http::{HeaderMap, HeaderValue, StatusCode};
use serde_json::json;
use skep_proto::skep::GetIdentityRequest;

use super::{
    Context, body::RequestBody, engine, error::ApiError, pull::REGISTRY_AUTH, reply::Json,
};
use crate::{
    image::ImageReference,
    registry::{Credentials, Distribution, Registry, RegistryError},
};

pub fn routes() -> Router<Arc<Context>> {
    Router::new().route("/distribution/{*name}", get(inspect)).route("/auth", post(log_in))
}

/// Restricts a registry lookup to the local addresses that this client may reach.
async fn for_client(context: &Context, registry: Registry) -> Result<Registry, ApiError> {
    if !context.is_restricted {
        return Ok(registry);
    }
    let user = context.backend.authentication().get_identity(GetIdentityRequest {}).await?;
    Ok(registry.with_local_only_if(&user.get_ref().local_registries))
}

async fn look_up(
    context: &Context,
    image: &ImageReference<'_>,
    auth: Option<&str>,
) -> Result<Distribution, ApiError> {
    let registry = for_client(context, Registry::of(image)).await?;
    Ok(registry.inspect(image, auth.and_then(Credentials::read).as_ref()).await?)
}

/// `docker login`. The server only checks the credentials; the client stores them.
async fn log_in(
    State(context): State<Arc<Context>>,
    request: Request,
) -> Result<Response, ApiError> {
    if let Some(engine) = &context.engine {
        return engine.pass(request).await;
    }
    let RequestBody(body) = RequestBody::from_request(request, &()).await?;
    let credentials = Credentials::from_json(&body)
        .ok_or_else(|| ApiError::bad_request("a login needs a user name or a token"))?;
    for_client(&context, Registry::of_login(&credentials)).await?.log_in(&credentials).await?;
    Ok(Json(json!({ "IdentityToken": "", "Status": "Login Succeeded" })).into_response())
}

/// Forwards the lookup to the paired engine, if there is one: its command line may name a proxy or
/// a mirror.
async fn inspect(
    State(context): State<Arc<Context>>,
    Path(name): Path<String>,
    headers: HeaderMap,
    request: Request,
) -> Result<Response, ApiError> {
    if let Some(engine) = &context.engine {
        return engine.pass(request).await;
    }
    let Some(name) = name.strip_suffix("/json") else {
        return Err(ApiError::not_found("page not found"));
    };
    let auth = headers.get(REGISTRY_AUTH).and_then(|auth| auth.to_str().ok());
    let found = look_up(&context, &reference(name)?, auth).await?;
    Ok(Json(found).into_response())
}

fn reference(name: &str) -> Result<ImageReference<'_>, ApiError> {
    ImageReference::parse(name)
        .ok_or_else(|| ApiError::bad_request(format!("invalid reference format: {name:?}")))
}

/// Pins an image name to its digest, so that all nodes run the same image.
pub async fn with_digest(
    context: &Context,
    name: &str,
    auth: Option<&str>,
) -> Result<String, ApiError> {
    let image = reference(name)?;
    if image.digest.is_some() {
        return Ok(name.to_owned());
    }
    let Some(engine) = &context.engine else {
        let found = look_up(context, &image, auth).await?;
        return Ok(image.with_digest(&found.descriptor.digest));
    };
    let mut request = engine::get(&format!("/distribution/{name}/json"));
    if let Some(auth) = auth.and_then(|auth| HeaderValue::from_str(auth).ok()) {
        request.headers_mut().insert(REGISTRY_AUTH, auth);
    }
    let digest = engine.ask::<skep_docker_client::Distribution>(request).await?.descriptor.digest;
    if digest.is_empty() {
        return Err(engine.client.failed("its response has no digest").into());
    }
    Ok(image.with_digest(&digest))
}

impl From<RegistryError> for ApiError {
    fn from(error: RegistryError) -> ApiError {
        let status = match &error {
            RegistryError::Refused { status, .. } if status.is_client_error() => *status,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        ApiError::new(status, error.to_string())
    }
}
