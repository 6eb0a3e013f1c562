//! Gives a one-off container the daemon's socket where it mounts Docker's, so that its first swarm
//! call is answered.
//!
//! A container with a restart policy keeps its configuration, because it must also start after Skep
//! was uninstalled. Its socket is replaced once it runs.

use std::path::Path;

use axum::{
    body::Body,
    extract::{FromRequest as _, Request},
};
use http::header::{CONTENT_LENGTH, TRANSFER_ENCODING};
use serde_json::Value;
use skep_proto::pairing::is_docker_socket;

use super::{body::RequestBody, error::ApiError};

/// Rewrites a request that creates a container.
pub async fn redirect(request: Request, socket: &str) -> Result<Request, ApiError> {
    let (mut head, body) = request.into_parts();
    let RequestBody(mut body) = RequestBody::from_request(Request::new(body), &()).await?;
    let mut container: Value = serde_json::from_slice(&body).unwrap_or_default();
    if field(&mut container, "HostConfig").is_some_and(|host| replace_sources(host, socket)) {
        body = container.to_string().into();
    }
    head.headers.remove(TRANSFER_ENCODING);
    head.headers.insert(CONTENT_LENGTH, body.len().into());
    Ok(Request::from_parts(head, Body::from(body)))
}

/// Returns whether it changed anything.
fn replace_sources(host: &mut Value, socket: &str) -> bool {
    let policy = field(host, "RestartPolicy").and_then(|policy| field(policy, "Name")?.as_str());
    if !matches!(policy, None | Some("" | "no")) {
        return false;
    }
    let mut is_changed = false;
    for bind in items(host, "Binds") {
        if let Some((source, rest)) = bind.as_str().and_then(|text| text.split_once(':'))
            && is_docker_socket(Path::new(source))
        {
            *bind = format!("{socket}:{rest}").into();
            is_changed = true;
        }
    }
    for source in items(host, "Mounts").filter_map(|mount| field(mount, "Source")) {
        if source.as_str().is_some_and(|path| is_docker_socket(Path::new(path))) {
            *source = socket.into();
            is_changed = true;
        }
    }
    is_changed
}

/// Finds a field of a JSON object, ignoring case as the engine does.
fn field<'v>(object: &'v mut Value, name: &str) -> Option<&'v mut Value> {
    let mut fields = object.as_object_mut()?.iter_mut();
    fields.find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value)
}

fn items<'v>(object: &'v mut Value, name: &str) -> impl Iterator<Item = &'v mut Value> {
    field(object, name).and_then(Value::as_array_mut).into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_dockers_socket_in_a_one_off_container_is_replaced() {
        let host = |socket: &str, policy: &str| {
            serde_json::json!({
                "binds": [format!("{socket}:/d.sock:ro"), "/other.sock:/run/docker.sock"],
                "Mounts": [{ "Type": "bind", "Source": socket, "Target": "/run/docker.sock" }],
                "RestartPolicy": { "Name": policy },
            })
        };
        for (policy, expected) in [("no", "/skep.sock"), ("always", "/var/run/docker.sock")] {
            let mut sent = host("/var/run/docker.sock", policy);
            replace_sources(&mut sent, "/skep.sock");
            assert_eq!(sent, host(expected, policy));
        }
    }
}
