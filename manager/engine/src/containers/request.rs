//! Converts a call to a request for the engine. No text of a caller becomes part of its path.

use axum::extract::Request;
use http::{
    HeaderValue, Method,
    header::{CONNECTION, CONTENT_TYPE, UPGRADE},
};
use serde_json::json;
use skep_docker_client::is_generated_id;
use skep_engine_api::server::engine;
use skep_proto::skep::{ContainerCall, ContainerOperation as Operation};
use tonic::Status;

/// Checks that `id` is the full ID of a container or an exec, and returns it.
pub fn checked_id(id: &str) -> Result<&str, Status> {
    if is_generated_id(id) {
        Ok(id)
    } else {
        Err(Status::invalid_argument("invalid ID of a container or an exec"))
    }
}

pub fn for_engine(call: &ContainerCall, container_id: &str) -> Result<Request, Status> {
    let (method, kind, action) = match call.operation() {
        Operation::Inspect => (Method::GET, "containers", "json"),
        Operation::Logs => (Method::GET, "containers", "logs"),
        Operation::Stats => (Method::GET, "containers", "stats"),
        Operation::StatPath => (Method::HEAD, "containers", "archive"),
        Operation::GetArchive => (Method::GET, "containers", "archive"),
        Operation::PutArchive => (Method::PUT, "containers", "archive"),
        Operation::Attach => (Method::POST, "containers", "attach"),
        Operation::Resize => (Method::POST, "containers", "resize"),
        Operation::CreateExec => (Method::POST, "containers", "exec"),
        Operation::StartExec => (Method::POST, "exec", "start"),
        Operation::ResizeExec => (Method::POST, "exec", "resize"),
        Operation::InspectExec => (Method::GET, "exec", "json"),
        Operation::Unspecified | Operation::State | Operation::Forward => {
            return Err(Status::unimplemented(
                "skepd there does not know this operation; upgrade it",
            ));
        }
    };
    let id = checked_id(if kind == "exec" { &call.exec_id } else { container_id })?;

    let exec = call.exec.clone().unwrap_or_default();
    let size = <[u32; 2]>::try_from(exec.console_size).ok();
    let mut request = match call.operation() {
        Operation::CreateExec => engine::post(
            "/",
            &json!({
                "Cmd": exec.command,
                "Env": exec.env,
                "User": exec.user,
                "WorkingDir": exec.working_dir,
                "Tty": exec.tty,
                "AttachStdin": exec.attach_stdin,
                "AttachStdout": exec.attach_stdout,
                "AttachStderr": exec.attach_stderr,
                "DetachKeys": exec.detach_keys,
                "Privileged": exec.privileged,
                "ConsoleSize": size,
            }),
        ),
        Operation::StartExec => engine::post(
            "/",
            &json!({ "Tty": exec.tty, "Detach": exec.detach, "ConsoleSize": size }),
        ),
        _ => engine::get("/"),
    };

    let headers = match call.operation() {
        Operation::StartExec | Operation::Attach => vec![(CONNECTION, "Upgrade"), (UPGRADE, "tcp")],
        Operation::PutArchive => vec![(CONTENT_TYPE, "application/x-tar")],
        _ => Vec::new(),
    };
    request
        .headers_mut()
        .extend(headers.into_iter().map(|(name, value)| (name, HeaderValue::from_static(value))));

    *request.method_mut() = method;
    *request.uri_mut() = format!("/{kind}/{id}/{action}?{}", call.query)
        .parse()
        .map_err(|_| Status::invalid_argument("invalid query string"))?;
    engine::set_version(&mut request, &call.api_version);
    Ok(request)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_cannot_choose_its_path() {
        let id = "a".repeat(64);
        let path = |operation, exec_id: &str, query: &str| {
            let call = ContainerCall {
                exec_id: exec_id.into(),
                query: query.into(),
                ..ContainerCall::new("task", operation)
            };
            for_engine(&call, &id).map(|request| request.uri().path().to_owned()).ok()
        };
        assert_eq!(
            path(Operation::Logs, "", "/../../kill"),
            Some(format!("/containers/{id}/logs"))
        );
        assert_eq!(path(Operation::Logs, "", "a HTTP/1.1\r\n"), None);
        for exec_id in ["", "../containers/other", &"../".repeat(22)[..64]] {
            assert_eq!(path(Operation::StartExec, exec_id, ""), None);
        }
    }
}
