//! Answers one call of a manager. It reaches only the container of the task that it names, and that
//! container's execs, the images that may be removed, the volume that it names, a proxy, or the
//! machine's reboot.

#[cfg(test)]
mod tests;

use std::{future::pending, sync::Arc, time::Duration};

use axum::{
    body::Body,
    response::{IntoResponse as _, Response},
};
use futures::StreamExt as _;
use http::StatusCode;
use hyper_util::rt::TokioIo;
use prost::Message as _;
use serde_json::{Value, json};
use skep_client::containers::{FrameReceiver, FrameSender, IMAGE_COMMAND_QUERY, LISTENERS_QUERY};
use skep_docker_client::{Container, EngineError, TASK_LABEL, optional};
use skep_engine_api::server::engine::{self, CONTAINER_HEADERS, PairedEngine};
use skep_engine_volumes::Volumes;
use skep_proto::skep::{
    ContainerAccess, ContainerCall, ContainerFailure, ContainerHead,
    ContainerOperation as Operation, ImageCommand, NodeCommand, container_frame::Kind,
    node_links_client::NodeLinksClient, volume_command::Action,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::{Status, transport::Channel};

use super::{checked_id, forward, request, sampler::ENGINE_STOPPED};
use crate::{
    images::Images,
    local_engine::unit,
    machine::Machine,
    proxy::Proxy,
    stops::{Stops, StrayStop},
};

#[derive(Clone)]
pub struct Answerer {
    pub engine: PairedEngine,
    pub images: Arc<Images>,
    pub volumes: Arc<Volumes>,
    pub proxy: Arc<Proxy>,
    pub machine: Arc<Machine>,
    pub stops: Stops,
    /// The setting of the node's owner.
    pub access: ContainerAccess,
}

impl Answerer {
    /// Does not return once the manager has the stream: the manager ends the call when it has read
    /// everything.
    pub async fn answer(self, command: NodeCommand, channel: Channel) {
        let (sender, frames) = FrameSender::new(Kind::AnswerTo(command.call_id));
        let input = match NodeLinksClient::new(channel).answer(frames).await {
            Ok(input) => input.into_inner().into(),
            Err(status) => {
                return tracing::debug!(%status, "the manager did not take the answer to its call");
            }
        };
        if let Err(status) = self.serve(command, &sender, input).await {
            sender
                .send(Kind::Failure(ContainerFailure {
                    code: status.code().into(),
                    message: status.message().to_owned(),
                }))
                .await;
        }
        pending().await
    }

    async fn serve(
        &self,
        command: NodeCommand,
        sender: &FrameSender,
        input: FrameReceiver,
    ) -> Result<(), Status> {
        if let Some(proxy) = command.proxy {
            self.proxy.answer(proxy, input).await?;
            sender.send(Kind::End(true)).await;
            return Ok(());
        }

        let call = command
            .call
            .filter(|_| command.images.is_none() && command.volume.is_none())
            .unwrap_or_default();
        self.check_access(call.operation())?;

        if let Some(restart) = command.machine {
            self.check_access(Operation::Unspecified)?;
            self.machine.restart(restart).await?;
            sender.send(Kind::End(true)).await;
            return Ok(());
        }

        // All remaining commands need the engine.
        if unit::is_stopped(self.engine.client.socket()).await {
            return Err(Status::unavailable(ENGINE_STOPPED));
        }
        if let Some(images) = &command.images {
            return self.serve_images(images, sender).await;
        }
        if let Some(grace_period) = command.stop_seconds.map(Duration::from_secs) {
            if command.is_stray {
                let how = StrayStop::Within(grace_period);
                let stopped = self.stops.stop_stray(checked_task_id(&call.task_id)?, how).await?;
                sender.send_data(stopped.encode_to_vec().into()).await;
            } else {
                // A holder is stopped like any container, and then stops the real one.
                self.own_container(&call, &command.container_id).await?;
                self.stops.stop_directly(&call.task_id, command.container_id, grace_period).await?;
            }
            sender.send(Kind::End(true)).await;
            return Ok(());
        }
        if let Some(volume) = &command.volume {
            let mut volume = volume.clone();
            // A dump runs a command in a container, so it needs the same checks as an exec.
            if volume.action() == Action::Dump {
                let dump = volume.restic.get_or_insert_default();
                let exec = ContainerCall::new(&dump.task_id, Operation::CreateExec);
                dump.container_id = self.container(&exec, &dump.container_id).await?.id;
            }
            self.volumes.answer(&volume, sender, input).await?;
            sender.send(Kind::End(true)).await;
            return Ok(());
        }

        let given_id = match command.container_id {
            id if id.is_empty() && call.operation().is_for_one_off() => {
                self.container_of_task(&call.task_id).await?
            }
            id => id,
        };
        let container = self.container(&call, &given_id).await?;
        let container_id = &container.id;
        let mut response = match call.operation() {
            Operation::Forward => {
                return pipe(
                    forward::connect(&container, call.port).await?,
                    Reset::IsError,
                    switching(),
                    sender,
                    input,
                )
                .await;
            }
            Operation::State => {
                axum::Json(self.state(&call.query, container).await?).into_response()
            }
            Operation::PutArchive => {
                let request = request::for_engine(&call, container_id)?
                    .map(|_| Body::from_stream(input.into_stream()));
                return respond(self.engine.pass(request).await.map_err(failed)?, sender).await;
            }
            _ => {
                self.engine.pass(request::for_engine(&call, container_id)?).await.map_err(failed)?
            }
        };

        // Attach and exec hijack the connection, which is then piped in both directions.
        match engine::take_hijacked(&mut response) {
            Some(upgrade) => {
                let connection =
                    upgrade.await.map_err(|error| Status::unavailable(error.to_string()))?;
                pipe(
                    TokioIo::new(connection),
                    Reset::IsEnd,
                    ContainerHead { headers: head(&response).headers, ..switching() },
                    sender,
                    input,
                )
                .await
            }
            None => respond(response, sender).await,
        }
    }

    /// Answers the operation `State` with the fields of a `StateAnswer`. Docker's clients read the
    /// others.
    async fn state(&self, query: &str, mut container: Container) -> Result<Value, Status> {
        let engine = &self.engine.client;
        if query == IMAGE_COMMAND_QUERY {
            let config = inspected(engine.image(&container.image_id).await)?.config;
            return Ok(json!({ "ImageEntrypoint": config.entrypoint, "ImageCmd": config.cmd }));
        }
        if query == LISTENERS_QUERY {
            return Ok(json!({ "Listeners": super::listeners::of(&container).await }));
        }

        // A holder's own check fails when it ends, and says nothing about the service.
        if container.is_holder() {
            container.state.health = None;
        }
        // Older engines set `OOMKilled` only when the container ends, but remember the event.
        let events =
            engine.past_events(&json!({ "event": ["oom"], "container": [container.id] })).await;
        Ok(json!({
            "Id": container.id, "Name": container.name, "State": container.state,
            "HasOOMEvent": events.is_ok_and(|events| !events.is_empty()),
            "Config": { "Tty": container.config.tty },
        }))
    }

    async fn serve_images(
        &self,
        command: &ImageCommand,
        sender: &FrameSender,
    ) -> Result<(), Status> {
        let answer = self.images.answer(command).await.map_err(|error| match error.status() {
            StatusCode::CONFLICT => Status::aborted(error.to_string()),
            _ => failed(error),
        })?;
        sender.send_data(answer.encode_to_vec().into()).await;
        sender.send(Kind::End(true)).await;
        Ok(())
    }

    fn check_access(&self, operation: Operation) -> Result<(), Status> {
        match (self.access, operation) {
            (ContainerAccess::All, _) | (ContainerAccess::Usage, Operation::Stats) => Ok(()),
            _ => Err(Status::failed_precondition(
                "access to its containers is turned off by --container-access of skepd there",
            )),
        }
    }

    /// Inspects the container that the call reaches, given that of the task. Fails unless it
    /// belongs to the call's task, and owns the exec that the call names.
    async fn container(&self, call: &ContainerCall, id: &str) -> Result<Container, Status> {
        let container = self.own_container(call, id).await?;
        let container = if container.is_holder() {
            self.behind_holder(call, container).await?
        } else {
            container
        };
        if !call.exec_id.is_empty()
            && inspected(self.engine.client.exec(checked_id(&call.exec_id)?).await)?.container_id
                != container.id
        {
            return Err(Status::permission_denied("the exec is not one of the task"));
        }
        Ok(container)
    }

    /// Inspects a container. Fails unless it is that of the call's task.
    async fn own_container(&self, call: &ContainerCall, id: &str) -> Result<Container, Status> {
        let container = inspected(self.engine.client.container(checked_id(id)?).await)?;
        if call.task_id.is_empty() || container.task_id() != Some(&call.task_id) {
            return Err(Status::permission_denied("the container is not that of the task"));
        }
        Ok(container)
    }

    /// Returns the container that a call for this holder reaches. The holder has the task's
    /// streams, and the state of a task whose real container is gone.
    async fn behind_holder(
        &self,
        call: &ContainerCall,
        holder: Container,
    ) -> Result<Container, Status> {
        if matches!(call.operation(), Operation::Logs | Operation::Attach | Operation::Resize) {
            return Ok(holder);
        }
        let id = match self.engine.client.working_container(&holder).await {
            Ok(id) => id,
            Err(_) if call.operation() == Operation::State => return Ok(holder),
            Err(error) => return Err(Status::failed_precondition(error.to_string())),
        };
        let real = inspected(self.engine.client.container(&id).await)?;
        Ok(Container { network_settings: holder.network_settings, ..real })
    }

    /// Looks up the ID of a task's container at the engine. The managers learn the ID only when the
    /// container starts.
    async fn container_of_task(&self, task_id: &str) -> Result<String, Status> {
        let filters = json!({ "label": [format!("{TASK_LABEL}={}", checked_task_id(task_id)?)] });
        let mut found = self.engine.client.containers(&filters).await.map_err(failed)?;
        // A real container is newer than its holder, and so is listed first.
        found.pop().map(|it| it.id).ok_or_else(|| Status::not_found("the task has no container"))
    }
}

fn inspected<T>(answer: Result<T, EngineError>) -> Result<T, Status> {
    let found = optional(answer).map_err(failed)?;
    found.ok_or_else(|| Status::not_found("the task's container has stopped, or was removed"))
}

fn checked_task_id(id: &str) -> Result<&str, Status> {
    if id.is_empty() || !id.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        return Err(Status::invalid_argument("invalid ID of a task"));
    }
    Ok(id)
}

fn failed(error: impl ToString) -> Status {
    Status::unavailable(error.to_string())
}

fn switching() -> ContainerHead {
    ContainerHead { status: StatusCode::SWITCHING_PROTOCOLS.as_u16().into(), ..Default::default() }
}

fn head(response: &Response) -> ContainerHead {
    let header = |name: &str| {
        Some((name.to_owned(), response.headers().get(name)?.to_str().ok()?.to_owned()))
    };
    ContainerHead {
        status: response.status().as_u16().into(),
        headers: CONTAINER_HEADERS.into_iter().filter_map(header).collect(),
    }
}

async fn respond(response: Response, sender: &FrameSender) -> Result<(), Status> {
    sender.send(Kind::Head(head(&response))).await;
    let mut chunks = response.into_body().into_data_stream();
    while let Some(chunk) = chunks.next().await {
        let chunk = chunk.map_err(|error| {
            Status::unavailable(format!("the engine's response broke off: {error}"))
        })?;
        if !sender.send_data(chunk).await {
            return Ok(());
        }
    }
    sender.send(Kind::End(true)).await;
    Ok(())
}

/// The meaning of a connection that is reset.
#[derive(PartialEq)]
enum Reset {
    /// The engine resets the connection if the command has left input unread.
    IsEnd,
    IsError,
}

/// Copies in both directions, until the output ends. A program that stops reading may still write.
async fn pipe(
    connection: impl AsyncRead + AsyncWrite,
    reset: Reset,
    head: ContainerHead,
    sender: &FrameSender,
    mut input: FrameReceiver,
) -> Result<(), Status> {
    sender.send(Kind::Head(head)).await;
    let (reader, writer) = tokio::io::split(connection);
    let writing = async {
        if input.copy_to(writer).await.is_err() {
            while let Ok(Some(_)) = input.data().await {}
        }
        pending().await
    };
    tokio::select! {
        read = sender.copy_from(reader) => match read {
            Err(error) if reset == Reset::IsEnd && error.kind() == std::io::ErrorKind::ConnectionReset => {
                sender.send(Kind::End(true)).await;
                Ok(())
            }
            read => read.map_err(|error| Status::unavailable(format!("the connection to the container broke: {error}"))),
        },
        never = writing => never,
    }
}
