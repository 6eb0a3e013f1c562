//! Requests for the container of a task, on whichever node it runs. The paired engine answers for
//! its own containers.

use std::sync::Arc;

use axum::{
    Router,
    body::Body,
    extract::{FromRequest as _, Request, State},
    response::Response,
    routing::{get, head, post},
};
use futures::StreamExt as _;
use http::{
    HeaderName, HeaderValue, StatusCode,
    header::{CONNECTION, UPGRADE},
};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::json;
use skep_client::containers::{self, FrameSender};
use skep_docker_client::Created;
use skep_proto::skep::{
    ContainerCall, ContainerOperation as Operation,
    ContainerOperation::{
        CreateExec, GetArchive, Inspect, InspectExec, Logs, PutArchive, ResizeExec, StartExec,
        StatPath, Stats,
    },
    ExecOptions, TaskContainer,
    container_frame::Kind,
};

use super::{
    Context,
    body::RequestBody,
    connection::{ContainerStreams, Hijacked},
    engine::{self, RequestedVersion},
    error::ApiError,
    local,
    task_lookup::{find_tasks, is_container_id},
};
use crate::json;

/// Between the task and the engine's ID in the ID of an exec. So any manager finds the exec, and
/// none keeps a table.
const EXEC_ID_SEPARATOR: char = '-';

pub(super) fn routes() -> Router<Arc<Context>> {
    let of = |operation| {
        move |context: State<Arc<Context>>, request: Request| route(context, request, operation)
    };
    let [inspect, logs, stats, stat, download, upload, create, start, resize, inspect_exec] = [
        Inspect,
        Logs,
        Stats,
        StatPath,
        GetArchive,
        PutArchive,
        CreateExec,
        StartExec,
        ResizeExec,
        InspectExec,
    ]
    .map(of);
    Router::new()
        .route("/containers/{id}/json", get(inspect))
        .route("/containers/{id}/logs", get(logs))
        .route("/containers/{id}/stats", get(stats))
        .route("/containers/{id}/archive", head(stat).get(download).put(upload))
        .route("/containers/{id}/exec", post(create))
        .route("/exec/{id}/start", post(start))
        .route("/exec/{id}/resize", post(resize))
        .route("/exec/{id}/json", get(inspect_exec))
}

/// Routes a container request to the node of its task. A request that is not for a task's
/// container, or is for a container of the paired engine, goes to `local`.
async fn route(
    context: State<Arc<Context>>,
    mut request: Request,
    operation: Operation,
) -> Result<Response, ApiError> {
    // Still encoded, as the paired engine needs it.
    let id = request.uri().path().split('/').nth(2).unwrap_or_default().to_owned();
    let execs = context.execs.clone();
    if operation == InspectExec {
        execs.check(&id)?;
    }
    let call = match operation {
        StartExec | ResizeExec | InspectExec => {
            id.split_once(EXEC_ID_SEPARATOR).map(|(task_id, exec_id)| ContainerCall {
                exec_id: exec_id.to_owned(),
                ..ContainerCall::new(task_id, operation)
            })
        }
        _ => call_for_container(&context, &id, operation).await?,
    };
    let mut response = match call {
        Some(call) => answer(&context, call, request).await?,
        None => {
            if matches!(operation, Stats | StatPath | GetArchive | PutArchive | CreateExec) {
                redirect_from_holder(&context, &id, &mut request).await?;
            }
            local::answer(context, request).await?
        }
    };
    if response.extensions().get::<Hijacked>().is_some() {
        response.extensions_mut().insert(execs.open(&id));
    }
    Ok(response)
}

/// Sends a request for a holder of the paired engine to its real container.
async fn redirect_from_holder(
    context: &Context,
    id: &str,
    request: &mut Request,
) -> Result<(), ApiError> {
    let Some(engine) = &context.engine else { return Ok(()) };
    let container = match engine.client.container(id).await {
        Ok(container) if container.is_holder() => container,
        // The engine reports an unknown container in its own words.
        _ => return Ok(()),
    };
    let action = request.uri().path().rsplit('/').next().unwrap_or_default();
    let path =
        format!("/containers/{}/{action}", engine.client.working_container(&container).await?);
    super::path::set(request, &path).map_err(|error| ApiError::bad_request(error.to_string()))
}

/// Answers what matches no route. A container that runs on another node is not reported as missing:
/// `docker rm --force` would take that for success.
pub(super) async fn fallback(
    context: State<Arc<Context>>,
    request: Request,
) -> Result<Response, ApiError> {
    let path = request.uri().path().strip_prefix("/containers/");
    let id = path.and_then(|path| path.split('/').next()).map(str::to_owned);
    let answer = local::answer(context.clone(), request).await;
    if answer.as_ref().map_or_else(ApiError::status, Response::status) == StatusCode::NOT_FOUND
        && let Some(id) = id
        && let [TaskContainer { is_running: true, task_id, name, hostname, .. }] =
            &find_tasks(&context, &id).await[..]
    {
        let text = if is_container_id(&id) || id.ends_with(task_id) {
            format!(
                "the container of {name} runs on {hostname}, and only exec, cp, logs, inspect and stats reach it from here. Ask the Docker Engine of that node, as in docker -H ssh://NODE"
            )
        } else {
            format!(
                "{id} is the task {name}, and only exec, cp, logs, inspect and stats find it by that name. To restart or stop it, use skep restart or skep stop in the project's folder"
            )
        };
        return Err(ApiError::new(StatusCode::NOT_IMPLEMENTED, text));
    }
    answer
}

async fn call_for_container(
    context: &Context,
    id: &str,
    operation: Operation,
) -> Result<Option<ContainerCall>, ApiError> {
    match &find_tasks(context, id).await[..] {
        [] => Ok(None),
        [one] if one.is_restricted && operation == Inspect => {
            Ok(Some(ContainerCall::new(&one.task_id, Operation::State)))
        }
        [one] => Ok(Some(ContainerCall::new(&one.task_id, operation))),
        _ if is_container_id(id) => {
            Err(ApiError::bad_request(format!("multiple IDs found with provided prefix: {id}")))
        }
        several => {
            let shown = |it: &TaskContainer| format!("{}.{}", it.name, it.task_id);
            let names = Vec::from_iter(several.iter().map(shown)).join(", ");
            let text = format!("several tasks have the name {id}; use one of these names: {names}");
            Err(ApiError::bad_request(text))
        }
    }
}

/// Makes the call, and returns the response of the node's engine.
async fn answer(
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
    call.query = request.uri().query().unwrap_or_default().to_owned();
    let is_upgrade = request.headers().contains_key(UPGRADE);

    let mut archive = None;
    match operation {
        CreateExec | StartExec => {
            call.exec = Some(
                json::read::<ExecBody>(&RequestBody::from_request(request, &()).await?.0)?.into(),
            );
        }
        PutArchive => archive = Some(request.into_body()),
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
        let streams = ContainerStreams { sender, receiver };
        response.extensions_mut().insert(Hijacked::Container(Arc::new(Mutex::new(Some(streams)))));
    } else if operation == CreateExec && status.is_success() {
        // Prefix the exec's ID with the task's, so that later requests can be routed to its node.
        let created: Created =
            serde_json::from_slice(&receiver.body().await.map_err(ApiError::of_daemon)?)
                .unwrap_or_default();
        let id = format!("{task_id}{EXEC_ID_SEPARATOR}{}", created.id);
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
