//! The sample application of `skepd dev --demo`.

use std::time::Duration;

use anyhow::Context as _;
use skep_client::backend::Backend;
use skep_objects::labels::{AUTOSCALE_CPU, AUTOSCALE_MAX, CANARY, CRON, STACK, STICKY};
use skep_proto::swarmkit::{
    Annotations, ContainerSpec, CreateServiceRequest, GetServiceRequest,
    ListServiceStatusesRequest, ReplicatedJob, ReplicatedService, ServiceSpec, TaskSpec,
    UpdateServiceRequest, service_spec::Mode, task_spec::Runtime,
};

/// What the user can try.
pub const DESCRIPTION: &str = "\
The stack 'shop' is running:

    skep dashboard                      see all of it in the browser
    skep service explain shop_mailer    find out why this service fails
    skep service promote shop_web       finish an update that has one canary
    skep service runs shop_report       list the runs of a scheduled job
    skep stats                          watch shop_api scale with its load
";
const WEB_REPLICAS: u64 = 4;
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Creates the services, and begins the canary update.
pub async fn start(backend: Backend) -> anyhow::Result<()> {
    let replicas = |replicas| Mode::Replicated(ReplicatedService { replicas });
    let job = Mode::ReplicatedJob(ReplicatedJob { max_concurrent: 1, total_completions: 1 });
    for spec in [
        spec("db", "postgres:17", replicas(1), &[[STICKY, "true"]]),
        spec("api", "shop/api:2.3", replicas(2), &[[AUTOSCALE_MAX, "8"], [AUTOSCALE_CPU, "0.25"]]),
        spec("mailer", "sim:crash", replicas(1), &[]),
        spec("report", "sim:job", job, &[[CRON, "* * * * *"]]),
    ] {
        create(&backend, spec).await?;
    }
    let web = |image| spec("web", image, replicas(WEB_REPLICAS), &[[CANARY, "1"]]);
    let service_id = create(&backend, web("nginx:1.27")).await?;
    while running_tasks(&backend, &service_id).await? < WEB_REPLICAS {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let request = GetServiceRequest { service_id: service_id.clone(), ..Default::default() };
    let service = backend.control().get_service(request).await?.into_inner().service;
    let service_version = service.and_then(|service| service.meta?.version);
    let update = UpdateServiceRequest {
        service_id,
        service_version,
        spec: Some(web("nginx:1.28")),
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

fn spec(name: &str, image: &str, mode: Mode, labels: &[[&str; 2]]) -> ServiceSpec {
    let labels =
        labels.iter().chain(&[[STACK, "shop"]]).map(|pair| pair.map(String::from).into()).collect();
    let runtime =
        Some(Runtime::Container(ContainerSpec { image: image.into(), ..Default::default() }));
    ServiceSpec {
        annotations: Some(Annotations {
            name: format!("shop_{name}"),
            labels,
            ..Default::default()
        }),
        task: Some(TaskSpec { runtime, ..Default::default() }.into()),
        mode: Some(mode),
        ..Default::default()
    }
}
