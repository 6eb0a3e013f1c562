//! Lists in pages. A list holds a pointer to each stored object, and copies one page at a time.

use std::{collections::HashMap, convert::identity, sync::Arc};

use futures::{StreamExt as _, stream, stream::BoxStream};
use skep_api::gateway::UntilSent;
use skep_client::backend::{FindObjects, Found, LEADER_TIMEOUT, PAGE_OBJECTS_MAX, StoreVersion};
use skep_objects::labels::STACK;
use skep_proto::{
    interned::Interned,
    role_constraint::as_written,
    skep::{ListTaskPagesRequest, lists_server::Lists},
    swarmkit::{
        Annotations, Config, ContainerSpec, ListConfigsRequest, ListConfigsResponse,
        ListSecretsRequest, ListServicesRequest, ListTasksRequest, ListTasksResponse, Meta, Secret,
        Service, Task, TaskSpec, TaskStatus, task_spec::Runtime,
    },
};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

use super::{
    ControlService,
    payload::{Payload, config, secret},
    service, task,
};

impl ControlService {
    /// Waits until this manager's store has every acknowledged write, and returns a service that
    /// reads from it.
    async fn caught_up(&self) -> Result<ControlService, Status> {
        self.catch_up().await.map(|()| self.stale())
    }

    async fn stored_tasks(&self, request: ListTasksRequest) -> Result<Vec<Arc<Task>>, Status> {
        Ok(task::find(&self.caught_up().await?, request, Arc::clone).await?.into_inner())
    }
}

#[tonic::async_trait]
impl StoreVersion for ControlService {
    fn version(&self) -> u64 {
        self.shared.store.view().version()
    }

    async fn catch_up(&self) -> Result<(), Status> {
        match timeout(LEADER_TIMEOUT, self.shared.queries.read_barrier()).await {
            Ok(Ok(())) => Ok(()),
            _ => Err(Status::unavailable("no leader has confirmed this manager's state")),
        }
    }
}

#[tonic::async_trait]
impl FindObjects for ControlService {
    async fn find_tasks(&self, request: ListTasksRequest) -> Result<Found<Task>, Status> {
        Ok(Found::new(self.stored_tasks(request).await?, identity))
    }

    async fn find_services(&self, request: ListServicesRequest) -> Result<Found<Service>, Status> {
        let found = service::find(&self.caught_up().await?, request, Arc::clone).await?;
        Ok(Found::new(found.into_inner(), as_written))
    }

    async fn find_secrets(&self, request: ListSecretsRequest) -> Result<Found<Secret>, Status> {
        let found = secret::find(&self.caught_up().await?, request, Arc::clone).await?;
        Ok(Found::new(found.into_inner(), Payload::redacted))
    }

    async fn find_configs(&self, request: ListConfigsRequest) -> Result<Found<Config>, Status> {
        let found = config::find(&self.caught_up().await?, request, Arc::clone).await?;
        Ok(Found::new(found.into_inner(), Payload::redacted))
    }
}

#[tonic::async_trait]
impl Lists for ControlService {
    type ListTaskPagesStream = BoxStream<'static, Result<ListTasksResponse, Status>>;

    async fn list_task_pages(
        &self,
        request: Request<ListTaskPagesRequest>,
    ) -> Result<Response<Self::ListTaskPagesStream>, Status> {
        let ListTaskPagesRequest { filters, brief } = request.into_inner();
        let found = self.stored_tasks(ListTasksRequest { filters }).await?;
        let mut briefs = Briefs::default();
        let pages = stream::iter(found).chunks(PAGE_OBJECTS_MAX).then(move |page| {
            let copy = |task: &Arc<Task>| if brief { briefs.of(task) } else { Task::clone(task) };
            let tasks = page.iter().map(copy).collect();
            async {
                // Other calls get their turn between two pages.
                tokio::task::yield_now().await;
                Ok(ListTasksResponse { tasks })
            }
        });
        let mut response = Response::new(pages.boxed());
        // So the gateway drops a list that is not read.
        response.extensions_mut().insert(UntilSent(CancellationToken::new().drop_guard().into()));
        Ok(response)
    }

    async fn list_brief_configs(
        &self,
        request: Request<ListConfigsRequest>,
    ) -> Result<Response<ListConfigsResponse>, Status> {
        let brief = |stored: &Arc<Config>| {
            let mut config = Config::clone(stored);
            config.spec.iter_mut().for_each(|spec| spec.data.clear());
            config
        };
        let found = config::find(&self.caught_up().await?, request.into_inner(), brief).await?;
        Ok(found.map(|configs| ListConfigsResponse { configs }))
    }
}

/// Makes the brief form of tasks. Those of one image share their spec.
#[derive(Default)]
struct Briefs(HashMap<String, Interned<TaskSpec>>);

impl Briefs {
    fn of(&mut self, task: &Task) -> Task {
        let stack = task
            .service_annotations
            .as_ref()
            .and_then(|annotations| annotations.labels.get_key_value(STACK));
        let runtime = task.spec.as_ref().and_then(|spec| spec.runtime.as_ref());
        Task {
            id: task.id.clone(),
            meta: task.meta.map(|meta| Meta { created_at: meta.created_at, ..Default::default() }),
            spec: match runtime {
                Some(Runtime::Container(container)) => Some(self.spec(&container.image)),
                _ => None,
            },
            service_id: task.service_id.clone(),
            slot: task.slot,
            node_id: task.node_id.clone(),
            annotations: task.annotations.clone(),
            // Decides which users see the task.
            service_annotations: stack.map(|(key, stack)| Annotations {
                labels: [(key.clone(), stack.clone())].into(),
                ..Default::default()
            }),
            status: task.status.as_ref().map(|status| TaskStatus {
                timestamp: status.timestamp,
                state: status.state,
                err: status.err.clone(),
                port_status: status.port_status.clone(),
                ..Default::default()
            }),
            desired_state: task.desired_state,
            ..Default::default()
        }
    }

    fn spec(&mut self, image: &str) -> Interned<TaskSpec> {
        if let Some(spec) = self.0.get(image) {
            return spec.clone();
        }
        let container = ContainerSpec { image: image.to_owned(), ..Default::default() };
        let spec = TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() };
        self.0.entry(image.to_owned()).or_insert(spec.into()).clone()
    }
}
