//! How nodes pull the image of a service: with which credentials, and which version of it.

use http::HeaderMap;
use skep_proto::swarmkit::{Service, TaskSpec, container_spec::PullOptions};

use super::{Context, distribution, error::ApiError, version::ApiVersion};

/// The header with the credentials of an image's registry.
pub const REGISTRY_AUTH: &str = "x-registry-auth";
/// The first version whose clients look up digests themselves.
const DIGESTS_SINCE: ApiVersion = ApiVersion(30);

/// Reads the registry credentials that a client sends in its headers.
pub fn options(headers: &HeaderMap) -> Option<PullOptions> {
    let auth = headers.get(REGISTRY_AUTH)?.to_str().ok()?;
    (!auth.is_empty()).then(|| PullOptions { registry_auth: auth.to_owned() })
}

/// Returns the credentials of the current or the previous spec, as the update requests. The API
/// never returns them, so a client cannot send them back.
pub fn kept_options(service: &Service, from: &str) -> Result<Option<PullOptions>, ApiError> {
    let spec = match from {
        "" | "spec" => service.spec.as_ref(),
        "previous-spec" => match &service.previous_spec {
            None => return Err(ApiError::unclassified("service does not have a previous spec")),
            previous => previous.as_ref(),
        },
        _ => return Err(ApiError::unclassified("unsupported registryAuthFrom value")),
    };
    Ok(spec.and_then(|spec| spec.container()?.pull_options.clone()))
}

/// Sets the credentials of a task, and for old clients the digest of its image. Returns a warning
/// if the lookup fails.
pub async fn prepare(
    context: &Context,
    version: ApiVersion,
    task: &mut TaskSpec,
    options: Option<PullOptions>,
) -> Option<[String; 1]> {
    let container = task.container_mut()?;
    container.pull_options = options;
    if version >= DIGESTS_SINCE {
        return None;
    }
    let auth = container.pull_options.as_ref().map(|pull| pull.registry_auth.as_str());
    match distribution::with_digest(context, &container.image, auth).await {
        Ok(image) => {
            container.image = image;
            None
        }
        Err(error) => Some([format!(
            "image {} has no digest, so nodes may run different versions of it: {error}",
            container.image
        )]),
    }
}
