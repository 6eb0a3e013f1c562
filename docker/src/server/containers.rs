//! Requests for the container of a task, on whichever node it runs. The paired engine answers for its own containers.

use std::sync::Arc;

use axum::{
    body::Body,
    extract::{FromRequest as _, Request},
    response::Response,
};
use futures::StreamExt as _;
use http::{
    HeaderName, HeaderValue, Method, StatusCode, Uri,
    header::{CONNECTION, UPGRADE},
};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};
use skep_client::containers::{self, FrameSender};
use skep_proto::skep::{
    ContainerCall, ContainerOperation as Operation, ExecOptions, ListContainersRequest,
    container_frame::Kind, list_containers_request::Subject,
};

use super::{
    Context,
    body::RequestBody,
    connection::Hijacked,
    engine::{self, RequestedVersion},
    error::ApiError,
};
use crate::json;

/// Between the task and the engine's ID in the ID of an exec. So any manager finds the exec, and none keeps a table.
const EXEC_ID_SEPARATOR: char = '-';

/// The call that a request stands for; `None` if it is not for the container of a task, or for one of the paired engine.
pub async fn call_for(
    context: &Context,
    method: &Method,
    uri: &Uri,
) -> Result<Option<ContainerCall>, ApiError> {
    let path: Vec<&str> = uri.path().split('/').skip(1).collect();
    let [kind, id, action] = path[..] else { return Ok(None) };
    let operation = match (method.as_str(), kind, action) {
        ("GET", "containers", "json") => Operation::Inspect,
        ("GET", "containers", "logs") => Operation::Logs,
        ("GET", "containers", "stats") => Operation::Stats,
        ("HEAD", "containers", "archive") => Operation::StatPath,
        ("GET", "containers", "archive") => Operation::GetArchive,
        ("PUT", "containers", "archive") => Operation::PutArchive,
        ("POST", "containers", "exec") => Operation::CreateExec,
        ("POST", "exec", "start") => Operation::StartExec,
        ("POST", "exec", "resize") => Operation::ResizeExec,
        ("GET", "exec", "json") => Operation::InspectExec,
        _ => return Ok(None),
    };
    let call = match kind {
        "exec" => id.split_once(EXEC_ID_SEPARATOR).map(|(task_id, exec_id)| ContainerCall {
            exec_id: exec_id.to_owned(),
            ..ContainerCall::new(task_id, operation)
        }),
        _ => call_for_container(context, id, operation).await?,
    };
    Ok(call.map(|call| ContainerCall { query: uri.query().unwrap_or_default().to_owned(), ..call }))
}

async fn call_for_container(
    context: &Context,
    id: &str,
    operation: Operation,
) -> Result<Option<ContainerCall>, ApiError> {
    if let Some(engine) = &context.engine
        && engine
            .pass(engine::get(&format!("/containers/{id}/json")))
            .await
            .is_ok_and(|found| found.status() != StatusCode::NOT_FOUND)
    {
        return Ok(None);
    }
    let request = ListContainersRequest { subject: Some(Subject::Container(id.to_owned())) };
    // A node that is no manager knows only its own containers.
    let Ok(found) = context.backend.containers().list_containers(request).await else {
        return Ok(None);
    };
    match &found.get_ref().containers[..] {
        [] => Ok(None),
        [one] if one.is_restricted && operation == Operation::Inspect => {
            Ok(Some(ContainerCall::new(&one.task_id, Operation::State)))
        }
        [one] => Ok(Some(ContainerCall::new(&one.task_id, operation))),
        _ => Err(ApiError::bad_request(format!("multiple IDs found with provided prefix: {id}"))),
    }
}

/// Makes the call, and returns the response of the node's engine.
pub async fn answer(
    context: &Context,
    mut call: ContainerCall,
    request: Request,
) -> Result<Response, ApiError> {
    let (operation, task_id) = (call.operation(), call.task_id.clone());
    call.api_version = request
        .extensions()
        .get()
        .map(|RequestedVersion(version)| version.to_string())
        .unwrap_or_default();
    let is_upgrade = request.headers().contains_key(UPGRADE);
    let mut archive = None;
    match operation {
        Operation::CreateExec | Operation::StartExec => {
            call.exec = Some(
                json::read::<ExecBody>(&RequestBody::from_request(request, &()).await?.0)?.into(),
            );
        }
        Operation::PutArchive => archive = Some(request.into_body()),
        _ => {}
    }
    let (sender, mut receiver) =
        containers::open(&context.backend, call).await.map_err(ApiError::of_daemon)?;
    let head = tokio::select! {
        head = receiver.head() => head.map_err(ApiError::of_daemon)?,
        Err(error) = upload(&sender, archive) => return Err(error),
    };
    let status = u16::try_from(head.status)
        .ok()
        .and_then(|status| StatusCode::from_u16(status).ok())
        .unwrap_or(StatusCode::BAD_GATEWAY);
    let mut response = Response::new(Body::empty());
    *response.status_mut() = status;
    let headers = head
        .headers
        .into_iter()
        .filter(|(name, _)| engine::CONTAINER_HEADERS.contains(&name.as_str()));
    response.headers_mut().extend(headers.filter_map(|(name, value)| {
        HeaderName::try_from(name).ok().zip(HeaderValue::try_from(value).ok())
    }));
    if status == StatusCode::SWITCHING_PROTOCOLS {
        if is_upgrade {
            response.headers_mut().extend(
                [(CONNECTION, "Upgrade"), (UPGRADE, "tcp")]
                    .map(|(name, value)| (name, HeaderValue::from_static(value))),
            );
        } else {
            *response.status_mut() = StatusCode::OK;
        }
        response
            .extensions_mut()
            .insert(Hijacked::Container(Arc::new(Mutex::new(Some((sender, receiver))))));
    } else if operation == Operation::CreateExec && status.is_success() {
        let created: Value =
            serde_json::from_slice(&receiver.body().await.map_err(ApiError::of_daemon)?)
                .unwrap_or_default();
        let id =
            format!("{task_id}{EXEC_ID_SEPARATOR}{}", created["Id"].as_str().unwrap_or_default());
        *response.body_mut() = json!({ "Id": id }).to_string().into();
    } else {
        *response.body_mut() = Body::from_stream(receiver.into_stream());
    }
    Ok(response)
}

/// An archive that is cut off gets no end, so the engine does not take it for complete.
async fn upload(sender: &FrameSender, archive: Option<Body>) -> Result<(), ApiError> {
    let Some(mut chunks) = archive.map(Body::into_data_stream) else { return Ok(()) };
    while let Some(chunk) = chunks.next().await {
        sender.send_data(chunk.map_err(|error| ApiError::bad_request(error.to_string()))?).await;
    }
    sender.send(Kind::End(true)).await;
    Ok(())
}

/// The body of a request that creates or starts an exec.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ExecBody {
    cmd: Vec<String>,
    env: Vec<String>,
    user: String,
    working_dir: String,
    tty: bool,
    attach_stdin: bool,
    attach_stdout: bool,
    attach_stderr: bool,
    detach: bool,
    detach_keys: String,
    privileged: bool,
    console_size: Vec<u32>,
}

impl From<ExecBody> for ExecOptions {
    fn from(body: ExecBody) -> ExecOptions {
        let ExecBody {
            cmd,
            env,
            user,
            working_dir,
            tty,
            attach_stdin,
            attach_stdout,
            attach_stderr,
            detach,
            detach_keys,
            privileged,
            console_size,
        } = body;
        ExecOptions {
            command: cmd,
            env,
            user,
            working_dir,
            tty,
            attach_stdin,
            attach_stdout,
            attach_stderr,
            detach,
            detach_keys,
            privileged,
            console_size,
        }
    }
}
