//! Recognizes `docker stack deploy`, so that it takes turns with the deployments of its stack.
//!
//! Docker's API has no call for it. But no other command of Docker's CLI asks for `/info` and then
//! lists the objects of one stack, and it does both on one connection before its first write.

use std::{sync::Arc, time::Duration};

use axum::extract::Request;
use http::{StatusCode, header::USER_AGENT};
use parking_lot::Mutex;
use skep_objects::{
    labels,
    quote::bare,
    volumes::{host_paths::is_compose, spec_name},
};
use skep_proto::{
    skep::{CancelDeploymentsRequest, WaitDeploymentRequest},
    swarmkit::{ListServicesRequest, ServiceSpec, list_services_request::Filters},
};
use tokio::time::{Instant, sleep};
use tonic::{Code, Status};

use super::{Context, error::ApiError, parameters::Parameters};

/// How long the command waits for its turn. It can show nothing meanwhile.
const TURN_TIMEOUT: Duration = Duration::from_secs(600);
/// How long the command waits for a new leader while it waits for its turn.
const LEADER_TIMEOUT: Duration = Duration::from_secs(20);
/// The most services of one command that are remembered.
const SERVICES_MAX: usize = 1000;
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Tracks the requests of one connection, to recognize a `docker stack deploy`. Cheap to clone.
#[derive(Clone, Default)]
pub struct StackDeploy(Arc<Mutex<State>>);

#[derive(Default, PartialEq)]
enum State {
    #[default]
    Other,
    AskedForInfo,
    Deploying {
        stack: String,
        /// The number of a deployment that is stuck or holds, and must end with the first write.
        replaced: Option<u64>,
        /// The names of the services that the command has sent so far.
        services: Vec<String>,
    },
}

impl StackDeploy {
    /// Looks at a request whose path has no version.
    pub fn observe(&self, request: &Request) {
        let agent = request.headers().get(USER_AGENT);
        let is_cli = agent.is_some_and(|agent| agent.as_bytes().starts_with(b"Docker-Client/"));
        // A proxy may use the connection for the next command, which begins with a ping.
        if !is_cli || request.uri().path() == "/_ping" {
            *self.0.lock() = State::Other;
        } else if request.uri().path() == "/info" {
            *self.0.lock() = State::AskedForInfo;
        }
    }

    /// Delays the command's first list until the stack's deployments have ended or can be replaced.
    pub(super) async fn before_list(
        &self,
        context: &Context,
        parameters: &Parameters,
    ) -> Result<(), ApiError> {
        if *self.0.lock() != State::AskedForInfo {
            return Ok(());
        }
        if let Some(stack) = parameters.any_filters()?.labels("label").remove(labels::STACK) {
            let replaced = wait_for_turn(context, &stack).await?;
            refuse_project(context, &stack).await?;
            *self.0.lock() = State::Deploying { stack, replaced, services: Vec::new() };
        }
        Ok(())
    }

    /// Returns whether a `docker stack deploy` is in progress and the spec's stack label names its
    /// stack. Such a spec comes from the command's stack file.
    pub(super) fn writes(&self, spec: &ServiceSpec) -> bool {
        let of_spec = labels::text(spec, labels::STACK);
        matches!(&*self.0.lock(), State::Deploying { stack, .. } if of_spec == Some(stack))
    }

    /// Records a spec of the command's file, and returns the names of all services that are known
    /// to be in that file. Returns none for any other spec.
    pub(super) fn add_service(&self, spec: &ServiceSpec) -> Vec<String> {
        let of_spec = labels::text(spec, labels::STACK);
        match &mut *self.0.lock() {
            State::Deploying { stack, services, .. } if of_spec == Some(stack.as_str()) => {
                if services.len() < SERVICES_MAX {
                    services.push(spec_name(spec).to_owned());
                }
                services.clone()
            }
            _ => Vec::new(),
        }
    }

    /// Ends the deployment that the command replaces. A command that is refused ends none.
    pub(super) async fn after_write(&self, context: &Context) -> Result<(), ApiError> {
        let replaced = match &mut *self.0.lock() {
            State::Deploying { stack, replaced, .. } => {
                replaced.take().map(|number| (stack.clone(), number))
            }
            State::Other | State::AskedForInfo => None,
        };
        let Some((stack, number)) = replaced else { return Ok(()) };
        cancel_if_newest(context, &stack, number).await.map_err(|status| {
            ApiError::unavailable(format!(
                "this change was made, but deployment {number} of stack {} could not be ended: {}; \
                 deploy again",
                bare(&stack),
                status.message()
            ))
        })
    }
}

/// Rejects `docker stack deploy` for a stack that is a Compose project. The command would give the
/// project's file another meaning, and has no option to ask for that.
async fn refuse_project(context: &Context, stack: &str) -> Result<(), ApiError> {
    let labels = [(labels::STACK.to_owned(), stack.to_owned())].into();
    let request = ListServicesRequest { filters: Some(Filters { labels, ..Default::default() }) };
    let services = context.swarm().await?.list_services(request).await?.into_inner().services;
    if !services.iter().filter_map(|service| service.spec.as_ref()).any(is_compose) {
        return Ok(());
    }
    let stack = bare(stack);
    let text = format!(
        "stack {stack} was deployed with 'skep up', so nothing was changed: with this command, its \
         services could lose their files and their data; use 'skep up', or convert it with \
         'skep stack deploy --convert --prune -c FILE {stack}'"
    );
    Err(ApiError::new(StatusCode::CONFLICT, text))
}

/// A newer deployment replaces this one by itself, and must not end with it.
async fn cancel_if_newest(context: &Context, stack: &str, number: u64) -> Result<(), Status> {
    let mut deployments = context.backend.deployments();
    let request = WaitDeploymentRequest { stack: stack.to_owned(), number: 0, version: 0 };
    let newest = match deployments.wait_deployment(request).await {
        Err(status) if status.code() == Code::NotFound => None,
        answer => answer?.into_inner().deployment,
    };
    if newest.is_some_and(|newest| newest.number == number) {
        deployments
            .cancel_deployments(CancelDeploymentsRequest { stack: stack.to_owned() })
            .await?;
    }
    Ok(())
}

/// Returns the number of a deployment that is left and can be replaced.
async fn wait_for_turn(context: &Context, stack: &str) -> Result<Option<u64>, ApiError> {
    let started = Instant::now();
    let (mut version, mut answered_at) = (0, started);
    loop {
        let request = WaitDeploymentRequest { stack: stack.to_owned(), number: 0, version };
        let running = match context.backend.deployments().wait_deployment(request).await {
            Ok(running) => running.into_inner(),
            Err(status) => match status.code() {
                // None runs, the leader runs none, or the client cannot change the stack anyway.
                Code::NotFound | Code::Unimplemented | Code::PermissionDenied => return Ok(None),
                _ if answered_at.elapsed() >= LEADER_TIMEOUT => return Err(status.into()),
                _ => {
                    sleep(RETRY_DELAY).await;
                    continue;
                }
            },
        };
        if running.is_replaceable {
            return Ok(running.deployment.map(|deployment| deployment.number));
        }
        (version, answered_at) = (running.version, Instant::now());
        if started.elapsed() >= TURN_TIMEOUT {
            let (number, stack) = (running.deployment.unwrap_or_default().number, bare(stack));
            let text = format!(
                "deployment {number} of stack {stack} is still running, so nothing was changed; \
                 see 'skep stack status {stack}', and deploy again when it has ended"
            );
            return Err(ApiError::new(StatusCode::CONFLICT, text));
        }
    }
}
