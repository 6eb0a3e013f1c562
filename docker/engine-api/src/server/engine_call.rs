//! Describes the requests that go to the paired engine, for the audit log. They make no call to the
//! daemon that could be recorded.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use axum::{
    body::Body,
    extract::{FromRequest as _, Request},
};
use http::Method;
use serde::Deserialize;
use skep_client::query::parameter;
use skep_objects::labels::STACK;

use super::{body::RequestBody, engine::PairedEngine, error::ApiError};
use crate::json;

/// A hung container must not delay the request that kills it.
const NAME_TIMEOUT: Duration = Duration::from_secs(1);
/// The parameters that name objects. Others may be secret, such as the arguments of a build.
const NAMING_PARAMETERS: [&str; 9] =
    ["path", "name", "names", "container", "fromImage", "repo", "tag", "t", "signal"];

/// A request that changes something, or reads keys or the files of a container.
#[derive(Debug)]
#[non_exhaustive]
pub struct EngineCall {
    pub method: Method,
    pub path: String,
    /// The stack of its container, if any.
    pub stack: String,
    /// Names from the request that describe the call's object beyond its path. Never contains
    /// payloads.
    details: Vec<String>,
}

/// An extension of a request, which is set when it is sent to the engine.
#[derive(Clone, Default)]
pub(super) struct ReachedEngine(Arc<AtomicBool>);

impl ReachedEngine {
    pub fn set(&self) {
        self.0.store(true, Relaxed);
    }

    /// Returns true at most once.
    pub fn take(&self) -> bool {
        self.0.swap(false, Relaxed)
    }
}

/// The fields of a request body that name its objects, its command and its privileges.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Names {
    name: String,
    image: String,
    container: String,
    cmd: serde_json::Value,
    privileged: bool,
    host_config: HostConfig,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct HostConfig {
    privileged: bool,
}

/// Returns whether the request belongs in the audit log: its method may change something, or it
/// reads a container's files or WebSocket, exports images, or reads `/swarm`. The path must have no
/// API version prefix.
pub(super) fn is_audited(request: &Request) -> bool {
    let path: Vec<&str> = request.uri().path().split('/').skip(1).collect();
    let reads_data = matches!(
        path[..],
        ["containers", .., "archive" | "export" | "ws"] | ["images", .., "get"] | ["swarm", ..]
    );
    !request.method().is_safe() || request.method() == Method::GET && reads_data
}

impl EngineCall {
    /// Describes the object of the call: its path, followed by the names that the path does not
    /// show.
    pub fn object(&self) -> String {
        if self.details.is_empty() {
            self.path.clone()
        } else {
            format!("{} ({})", self.path, self.details.join(", "))
        }
    }

    /// Describes a request, and leaves it as it is.
    pub(super) async fn of(
        engine: &PairedEngine,
        request: &mut Request,
    ) -> Result<EngineCall, ApiError> {
        let (method, uri) = (request.method().clone(), request.uri().clone());
        let mut call = EngineCall {
            method,
            path: uri.path().to_owned(),
            stack: String::new(),
            details: Vec::new(),
        };

        let path: Vec<&str> = uri.path().split('/').skip(1).collect();
        if let ["containers", id, rest @ ..] = &path[..]
            && (!rest.is_empty() || call.method == Method::DELETE)
        {
            call.add_container(engine, id).await;
        }

        let query = uri.query().unwrap_or_default();
        call.details.extend(NAMING_PARAMETERS.iter().filter_map(|name| parameter(query, name)));

        // These requests name their objects in the body. Read it, and put it back for the engine.
        if matches!(
            path[..],
            [
                "containers" | "networks" | "volumes",
                ..,
                "create" | "exec" | "connect" | "disconnect"
            ]
        ) {
            let body = Request::new(std::mem::take(request.body_mut()));
            let RequestBody(body) = RequestBody::from_request(body, &()).await?;
            call.add_names(json::read(&body).unwrap_or_default());
            *request.body_mut() = Body::from(body);
        }

        call.details.retain(|detail| !detail.is_empty());
        Ok(call)
    }

    async fn add_container(&mut self, engine: &PairedEngine, id: &str) {
        let found = engine.client.within(NAME_TIMEOUT).container(id).await.unwrap_or_default();
        self.details.push(found.name().to_owned());
        found.label(STACK).unwrap_or_default().clone_into(&mut self.stack);
    }

    fn add_names(&mut self, names: Names) {
        // The command of a new container is often only the arguments of its entry point.
        let command = names.cmd[0].as_str().filter(|_| self.path.ends_with("/exec"));
        self.details
            .extend(command.and_then(|text| text.split_whitespace().next()).map(str::to_owned));
        self.details.extend([names.name, names.image, names.container]);
        if names.privileged || names.host_config.privileged {
            self.details.push("privileged".to_owned());
        }
    }
}

#[cfg(test)]
mod tests {
    use skep_proto::roles::Permission;

    use super::{super::permissions::ROUTES, *};

    #[test]
    fn every_route_that_changes_something_or_reads_files_or_keys_is_audited() {
        for (method, pattern, permission) in ROUTES {
            let request =
                Request::builder().method(*method).uri(pattern.replace(['{', '*', '}'], ""));
            let reads_data = [Permission::Exec, Permission::Administer].contains(permission)
                && !["/exec/{id}/json", "/volumes"].contains(pattern);
            let expected = *method != "HEAD" && (*method != "GET" || reads_data);
            assert_eq!(
                is_audited(&request.body(Body::empty()).unwrap()),
                expected,
                "{method} {pattern}"
            );
        }
    }
}
