//! The load of a measurement: workers that join, and services whose tasks run on them.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use skep_proto::swarmkit::{
    Annotations, ContainerSpec, CreateServiceRequest, EndpointSpec, ListClustersRequest,
    ListNodesRequest, ListServiceStatusesRequest, ListTasksRequest, NetworkAttachmentConfig,
    RemoveServiceRequest, ReplicatedService, ServiceSpec, TaskSpec, UpdateNodeRequest,
    control_client::ControlClient, endpoint_spec::ResolutionMode, list_tasks_request::Filters,
    node_spec::Availability, service_spec::Mode, task_spec::Runtime,
};
use tonic::{Status, transport::Channel};

use super::{
    faults::Faults,
    moves::GivenTask,
    worker_process::WorkerProcesses,
    workers::{JoinOptions, Request},
};

/// Interval of the questions to the managers.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Interval of the questions to the workers: a tenth of the shortest measurement.
const COUNT_INTERVAL: Duration = Duration::from_millis(10);
/// Time between the join of the workers and the load, for background work of the joins.
const SETTLE: Duration = Duration::from_secs(2);
/// Maximum number of attempts to drain the managers.
const DRAIN_ATTEMPTS: u32 = 20;
/// Timeout of a plain load.
const START_LIMIT: Duration = Duration::from_secs(600);
/// Image of simulated tasks that follow a script.
const IMAGE: &str = "sim:run";

/// A load.
pub struct Load {
    /// The number of simulated workers.
    pub nodes: usize,
    /// Tasks over all services.
    pub tasks: usize,
    /// The number of services.
    pub services: usize,
    /// Number of overlay networks that the services use in turn.
    pub networks: usize,
    /// Script of the simulated tasks.
    pub script: String,
    /// The faults to inject into the cluster.
    pub faults: Faults,
    /// How long the nodes are watched after all tasks run.
    pub observe: Duration,
    /// The timeout of each wait, such as that for all tasks to run.
    pub limit: Duration,
    /// Number of the round.
    pub round: u32,
}

impl Load {
    /// Tasks without networks and faults.
    pub fn plain(nodes: usize, tasks: usize, services: usize, round: u32) -> Load {
        let (script, faults, observe) = Default::default();
        Load {
            nodes,
            tasks,
            services,
            networks: 0,
            script,
            faults,
            observe,
            limit: START_LIMIT,
            round,
        }
    }

    /// Starts its workers and services, and waits until all tasks run.
    pub async fn start(
        &self,
        control: &mut ControlClient<Channel>,
    ) -> anyhow::Result<(WorkerProcesses, Vec<String>)> {
        let mut workers = join_workers(control, self.nodes, 0).await?;
        let services = create(control, self, &[]).await?;
        let running = wait(control, &mut workers, &services, self, Instant::now()).await?;
        anyhow::ensure!(running == self.tasks, "{running} of {} tasks run", self.tasks);
        Ok((workers, services))
    }
}

/// Drains the managers, and starts the workers. Returns when all of them have a session. `freezing`
/// of the workers can be frozen.
pub async fn join_workers(
    control: &mut ControlClient<Channel>,
    nodes: usize,
    freezing: usize,
) -> anyhow::Result<WorkerProcesses> {
    let options = prepare(control, nodes).await?;
    let start = move || WorkerProcesses::start(&options, freezing);
    let workers = tokio::task::spawn_blocking(start).await??;
    tokio::time::sleep(SETTLE).await;
    Ok(workers)
}

/// Drains the managers, and returns what workers need to join.
async fn prepare(
    control: &mut ControlClient<Channel>,
    nodes: usize,
) -> anyhow::Result<JoinOptions> {
    let mut attempt = 1;
    let managers = loop {
        match drain_managers(control).await {
            Ok(managers) => break managers,
            // The node object may have changed since it was read.
            Err(_) if attempt < DRAIN_ATTEMPTS => attempt += 1,
            Err(status) => return Err(status).context("cannot drain the managers"),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    let clusters = control.list_clusters(ListClustersRequest::default()).await?.into_inner();
    let root = clusters.clusters.into_iter().next().and_then(|cluster| cluster.root_ca);
    let token = root.and_then(|root| root.join_tokens).map(|tokens| tokens.worker);
    let token = token.context("the cluster has no join token")?;
    Ok(JoinOptions { managers, token, hostname: "worker-".into(), nodes })
}

/// Returns the managers' addresses.
async fn drain_managers(control: &mut ControlClient<Channel>) -> Result<Vec<String>, Status> {
    let listed = control.list_nodes(ListNodesRequest::default()).await?.into_inner().nodes;
    let mut managers = Vec::new();
    for node in listed {
        let Some(status) = node.manager_status else { continue };
        managers.push(status.addr);
        let mut spec = node.spec.unwrap_or_default();
        if spec.availability() == Availability::Drain {
            continue;
        }
        spec.set_availability(Availability::Drain);
        let node_version = node.meta.and_then(|meta| meta.version);
        let request = UpdateNodeRequest { node_id: node.id, node_version, spec: Some(spec) };
        control.update_node(request).await?;
    }
    Ok(managers)
}

/// Creates the services and returns their IDs.
pub async fn create(
    control: &mut ControlClient<Channel>,
    load: &Load,
    networks: &[String],
) -> anyhow::Result<Vec<String>> {
    let mut services = Vec::new();
    for number in 0..load.services.min(load.tasks) {
        // The first services get the remainder.
        let replicas =
            load.tasks / load.services + usize::from(number < load.tasks % load.services);
        let labels = [("skep.sim".to_owned(), load.script.clone())];
        let container = ContainerSpec {
            image: IMAGE.into(),
            labels: labels.into_iter().filter(|(_, script)| !script.is_empty()).collect(),
            ..Default::default()
        };
        let network = networks
            .get(number % networks.len().max(1))
            .map(|target| NetworkAttachmentConfig { target: target.clone(), ..Default::default() });
        let endpoint = network
            .as_ref()
            .map(|_| EndpointSpec { mode: ResolutionMode::Vip.into(), ..Default::default() });
        let spec = ServiceSpec {
            annotations: Some(Annotations {
                name: format!("scale-{number}"),
                ..Default::default()
            }),
            task: Some(
                TaskSpec {
                    runtime: Some(Runtime::Container(container)),
                    networks: network.into_iter().collect(),
                    ..Default::default()
                }
                .into(),
            ),
            endpoint,
            mode: Some(Mode::Replicated(ReplicatedService { replicas: replicas as u64 })),
            ..Default::default()
        };
        let request = CreateServiceRequest { spec: Some(spec) };
        let reply = control.create_service(request).await.context("cannot create a service")?;
        services.extend(reply.into_inner().service.map(|service| service.id));
    }
    Ok(services)
}

/// Waits until managers have accepted that `count` tasks run. Asks only the workers, which costs
/// the managers nothing.
pub async fn wait_for_reports(
    workers: &mut WorkerProcesses,
    count: usize,
    load: &Load,
    start: Instant,
) -> anyhow::Result<()> {
    while workers.count(&Request::Count)? < count && start.elapsed() < load.limit {
        tokio::time::sleep(COUNT_INTERVAL).await;
    }
    Ok(())
}

/// Waits until all tasks run: first according to the workers, then to the managers. Returns the
/// number of running tasks.
pub async fn wait(
    control: &mut ControlClient<Channel>,
    workers: &mut WorkerProcesses,
    services: &[String],
    load: &Load,
    start: Instant,
) -> anyhow::Result<usize> {
    wait_for_reports(workers, load.tasks, load, start).await?;
    loop {
        let running = running(control, services).await;
        let in_time = start.elapsed() < load.limit;
        match running {
            Ok(running) if running >= load.tasks || !in_time => return Ok(running),
            // There may be no leader for a moment.
            Err(status) if !in_time => {
                return Err(status).context("cannot count the running tasks");
            }
            _ => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

/// Number of running tasks, according to the managers.
pub async fn running(
    control: &mut ControlClient<Channel>,
    services: &[String],
) -> Result<usize, Status> {
    let request = ListServiceStatusesRequest { services: services.to_vec() };
    let statuses = control.list_service_statuses(request).await?.into_inner().statuses;
    Ok(statuses.iter().map(|status| status.running_tasks).sum::<u64>() as usize)
}

/// The tasks of the services that managers have assigned to workers.
pub async fn assigned(
    control: &mut ControlClient<Channel>,
    services: &[String],
) -> anyhow::Result<Vec<GivenTask>> {
    let mut given = Vec::new();
    // Each service on its own, to keep the answers small.
    for service in services {
        let service_ids = vec![service.clone()];
        let filters = Some(Filters { service_ids, ..Filters::default() });
        let reply = control.list_tasks(ListTasksRequest { filters }).await;
        let tasks = reply.context("cannot list the tasks")?.into_inner().tasks.into_iter();
        given.extend(tasks.filter(|task| !task.node_id.is_empty()).map(|task| GivenTask {
            service: task.service_id,
            slot: task.slot,
            task: task.id,
            node: task.node_id,
        }));
    }
    Ok(given)
}

/// Removes the services.
pub async fn remove(
    control: &mut ControlClient<Channel>,
    services: Vec<String>,
) -> anyhow::Result<()> {
    for service_id in services {
        let request = RemoveServiceRequest { service_id };
        control.remove_service(request).await.context("cannot remove a service")?;
    }
    Ok(())
}
