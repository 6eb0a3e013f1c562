//! `/distribution/{name}/json`: the digest of an image and its platforms, which clients write into
//! the services that they create. For clients that are too old to ask, the server writes the
//! digest.

use std::sync::Arc;

use axum::{
    Router,
    extract::{Path, Request, State},
    response::{IntoResponse as _, Response},
    routing::get,
};
use http::{HeaderMap, HeaderValue, StatusCode};

use super::{Context, engine, error::ApiError, pull::REGISTRY_AUTH, reply::Json};
use crate::{
    image::ImageReference,
    registry::{self, Credentials, RegistryError},
};

pub fn routes() -> Router<Arc<Context>> {
    Router::new().route("/distribution/{*name}", get(inspect))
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
    let found = registry::inspect(&reference(name)?, auth.and_then(Credentials::read)).await?;
    Ok(Json(found).into_response())
}

fn reference(name: &str) -> Result<ImageReference<'_>, ApiError> {
    ImageReference::parse(name)
        .ok_or_else(|| ApiError::bad_request(format!("invalid reference format: {name:?}")))
}

/// The name of an image with its digest, so that all nodes run the same.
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
        let found = registry::inspect(&image, auth.and_then(Credentials::read)).await?;
        return Ok(image.with_digest(&found.descriptor.digest));
    };
    let mut request = engine::get(&format!("/distribution/{name}/json"));
    if let Some(auth) = auth.and_then(|auth| HeaderValue::from_str(auth).ok()) {
        request.headers_mut().insert(REGISTRY_AUTH, auth);
    }
    let found = engine.ask(request).await?;
    let digest = found["Descriptor"]["digest"].as_str();
    Ok(image.with_digest(digest.ok_or_else(|| engine.failed("its response has no digest"))?))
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
