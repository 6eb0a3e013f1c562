//! A service that fails, and one whose canary waits. In the project, they would hold up each
//! deployment.

use std::time::Duration;

use anyhow::Context as _;
use skep_client::backend::Backend;
use skep_objects::labels::CANARY;
use skep_proto::swarmkit::{
    Annotations, ContainerSpec, CreateServiceRequest, GetServiceRequest,
    ListServiceStatusesRequest, ReplicatedService, ServiceSpec, TaskSpec, UpdateServiceRequest,
    service_spec::Mode, task_spec::Runtime,
};

const SEARCH_REPLICAS: u64 = 3;
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Creates the services, and begins the canary update.
pub async fn start(backend: &Backend) -> anyhow::Result<()> {
    create(backend, spec("mailer", "sim:crash", 1, &[])).await?;
    let search = |image| spec("search", image, SEARCH_REPLICAS, &[[CANARY, "1"]]);
    let service_id = create(backend, search("example/search:1.0")).await?;
    while running_tasks(backend, &service_id).await? < SEARCH_REPLICAS {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let request = GetServiceRequest { service_id: service_id.clone(), ..Default::default() };
    let service = backend.control().get_service(request).await?.into_inner().service;
    let update = UpdateServiceRequest {
        service_id,
        service_version: service.and_then(|service| service.meta?.version),
        spec: Some(search("example/search:1.1")),
        ..Default::default()
    };
    backend.control().update_service(update).await?;
    Ok(())
}

async fn create(backend: &Backend, spec: ServiceSpec) -> anyhow::Result<String> {
    let reply = backend.control().create_service(CreateServiceRequest { spec: Some(spec) }).await?;
    Ok(reply.into_inner().service.context("the reply has no service")?.id)
}

async fn running_tasks(backend: &Backend, service_id: &str) -> anyhow::Result<u64> {
    let request = ListServiceStatusesRequest { services: vec![service_id.to_owned()] };
    let reply = backend.control().list_service_statuses(request).await?.into_inner();
    Ok(reply.statuses.iter().map(|status| status.running_tasks).sum())
}

fn spec(name: &str, image: &str, replicas: u64, labels: &[[&str; 2]]) -> ServiceSpec {
    let labels = labels.iter().map(|pair| pair.map(String::from).into()).collect();
    let runtime =
        Some(Runtime::Container(ContainerSpec { image: image.into(), ..Default::default() }));
    ServiceSpec {
        annotations: Some(Annotations { name: name.to_owned(), labels, ..Default::default() }),
        task: Some(TaskSpec { runtime, ..Default::default() }.into()),
        mode: Some(Mode::Replicated(ReplicatedService { replicas })),
        ..Default::default()
    }
}
