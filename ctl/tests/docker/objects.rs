//! Objects of every kind, with every field set that the engine accepts.

use skep_proto::{
    prost_types::Duration,
    swarmkit::{
        Annotations, ConfigReference, ConfigSpec, ContainerSpec, CreateConfigRequest,
        CreateNetworkRequest, CreateSecretRequest, CreateServiceRequest, DiscreteGenericResource,
        Driver, EndpointSpec, FileTarget, GenericResource, GetServiceRequest, HealthConfig,
        IpamConfig, IpamOptions, ListClustersRequest, ListNodesRequest, ListTasksRequest, Mount,
        NetworkAttachmentConfig, NetworkSpec, Placement, PlacementPreference, Platform, PortConfig,
        Privileges, ReplicatedJob, ReplicatedService, ResourceRequirements, Resources,
        RestartPolicy, SecretReference, SecretSpec, ServiceSpec, SpreadOver, Task, TaskDefaults,
        TaskSpec, TaskState, UpdateClusterRequest, UpdateConfig, UpdateNodeRequest,
        UpdateServiceRequest, config_reference, container_spec,
        control_client::ControlClient,
        endpoint_spec::ResolutionMode,
        generic_resource::Resource,
        list_tasks_request, mount,
        placement_preference::Preference,
        port_config::{Protocol, PublishMode},
        privileges::{CredentialSpec, SeLinuxContext, credential_spec::Source},
        restart_policy::RestartCondition,
        secret_reference,
        service_spec::Mode,
        task_spec::Runtime,
        update_config::{FailureAction, UpdateOrder},
    },
};
use skep_testkit::wait;
use tonic::transport::Channel;

use crate::docker::ENGINE_LIMIT;

type Control = ControlClient<Channel>;

/// Creates them. Returns the kind and name of each.
pub async fn create(control: &Control, image: &str) -> Vec<(&'static str, String)> {
    change_cluster(control).await;
    let node = change_node(control).await;
    let secret = create_secret(control).await;
    let config = create_config(control).await;
    let network = create_network(control, "full").await;
    let used = create_network(control, "used").await;

    let full = full_service(image, &network, &secret, &config);
    let id = create_service(control, full.clone()).await;
    update_service(control, &id, full).await;
    let job = Mode::ReplicatedJob(ReplicatedJob { max_concurrent: 1, total_completions: 2 });
    let job = small_service("job", image, Some(job), NOWHERE);
    create_service(control, ServiceSpec { endpoint: Some(Default::default()), ..job }).await;
    create_service(control, small_service("small", image, None, NOWHERE)).await;
    let runs = create_service(control, running_service(image, &used)).await;
    let task = running_task(control, &runs).await;

    let named = |kind, names: &[&str]| -> Vec<(&'static str, String)> {
        names.iter().map(|name| (kind, (*name).to_owned())).collect()
    };
    [
        named("service", &["full", "job", "small", "runs"]),
        vec![("task", task), ("node", node)],
        named("network", &["full"]),
        named("secret", &["full"]),
        named("config", &["full"]),
    ]
    .concat()
}

/// Matches no node.
const NOWHERE: &str = "node.labels.no==x";

/// A service with few settings.
fn small_service(name: &str, image: &str, mode: Option<Mode>, constraint: &str) -> ServiceSpec {
    let command = texts(&["sleep", "3600"]);
    let container = ContainerSpec { image: image.into(), command, ..Default::default() };
    let placement = Placement { constraints: texts(&[constraint]), ..Default::default() };
    let task = TaskSpec {
        runtime: Some(Runtime::Container(container)),
        placement: Some(placement),
        ..Default::default()
    };
    ServiceSpec {
        annotations: Some(Annotations { name: name.into(), ..Default::default() }),
        task: Some(task.into()),
        mode: mode.or(Some(Mode::Replicated(ReplicatedService { replicas: 1 }))),
        ..Default::default()
    }
}

/// A service whose task gets every kind of setting.
fn running_service(image: &str, network: &str) -> ServiceSpec {
    let mut spec = small_service("runs", image, None, "node.labels.disk==ssd");
    let port = |target_port, publish_mode: PublishMode| PortConfig {
        target_port,
        publish_mode: publish_mode.into(),
        ..Default::default()
    };
    let ports = vec![port(80, PublishMode::Host), port(81, PublishMode::Ingress)];
    spec.endpoint = Some(EndpointSpec { ports, ..Default::default() });
    let task = spec.task.get_or_insert_default();
    task.networks = vec![NetworkAttachmentConfig { target: network.into(), ..Default::default() }];
    let reservations = Some(Resources { generic: gpu(), ..Default::default() });
    task.resources = Some(ResourceRequirements { reservations, ..Default::default() });
    spec
}

fn gpu() -> Vec<GenericResource> {
    let one = DiscreteGenericResource { kind: "gpu".into(), value: 1 };
    vec![GenericResource { resource: Some(Resource::DiscreteResourceSpec(one)) }]
}

fn seconds(seconds: i64) -> Option<Duration> {
    Some(Duration { seconds, nanos: 0 })
}

fn texts(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|&text| text.to_owned()).collect()
}

fn annotations(name: &str) -> Option<Annotations> {
    let labels = [("tier".to_owned(), "one".to_owned())].into();
    Some(Annotations { name: name.to_owned(), labels, ..Default::default() })
}

fn driver(name: &str, option: &str) -> Option<Driver> {
    let options = [(option.to_owned(), "1m".to_owned())].into();
    Some(Driver { name: name.to_owned(), options })
}

async fn change_cluster(control: &Control) {
    let mut control = control.clone();
    let listed = control.list_clusters(ListClustersRequest::default()).await.unwrap();
    let cluster = listed.into_inner().clusters.remove(0);
    let mut spec = cluster.spec.unwrap();
    spec.annotations.get_or_insert_default().labels = annotations("").unwrap().labels;
    spec.task_defaults = Some(TaskDefaults { log_driver: driver("json-file", "max-size") });
    spec.orchestration.get_or_insert_default().task_history_retention_limit = 3;
    let request = UpdateClusterRequest {
        cluster_id: cluster.id,
        cluster_version: cluster.meta.and_then(|meta| meta.version),
        spec: Some(spec),
        rotation: None,
    };
    control.update_cluster(request).await.unwrap();
}

/// Changes the only node. Returns its ID.
async fn change_node(control: &Control) -> String {
    // The managers may write to the node at any time.
    wait::until("a label on the node", ENGINE_LIMIT, async || {
        let listed = control.clone().list_nodes(ListNodesRequest::default()).await;
        let node = listed.map_err(|e| e.to_string())?.into_inner().nodes.remove(0);
        let mut spec = node.spec.unwrap();
        let annotations = spec.annotations.get_or_insert_default();
        annotations.name = "named".into();
        annotations.labels.insert("disk".into(), "ssd".into());
        let request = UpdateNodeRequest {
            node_id: node.id.clone(),
            node_version: node.meta.and_then(|meta| meta.version),
            spec: Some(spec),
        };
        control.clone().update_node(request).await.map(|_| node.id).map_err(|e| e.to_string())
    })
    .await
    .unwrap()
}

async fn create_secret(control: &Control) -> String {
    let mut control = control.clone();
    let spec = SecretSpec {
        annotations: annotations("full"),
        data: b"data".to_vec().into(),
        templating: driver("golang", "size"),
        // A named driver would have to exist.
        driver: None,
    };
    let reply = control.create_secret(CreateSecretRequest { spec: Some(spec) }).await.unwrap();
    reply.into_inner().secret.unwrap().id
}

async fn create_config(control: &Control) -> String {
    let spec = ConfigSpec {
        annotations: annotations("full"),
        data: b"data".to_vec().into(),
        templating: driver("golang", "size"),
    };
    let request = CreateConfigRequest { spec: Some(spec) };
    let reply = control.clone().create_config(request).await.unwrap();
    reply.into_inner().config.unwrap().id
}

async fn create_network(control: &Control, name: &str) -> String {
    let full = name == "full";
    let config = IpamConfig {
        subnet: "10.91.0.0/16".into(),
        range: "10.91.2.0/24".into(),
        gateway: "10.91.0.1".into(),
        reserved: [("router".to_owned(), "10.91.0.2".to_owned())].into(),
        ..Default::default()
    };
    let ipam = IpamOptions {
        driver: Some(Driver { name: "default".into(), ..Default::default() }),
        configs: vec![config],
    };
    let spec = NetworkSpec {
        annotations: annotations(name),
        driver_config: driver("overlay", "size"),
        internal: full,
        attachable: true,
        ipv6_enabled: full,
        ipam: full.then_some(ipam),
        ..Default::default()
    };
    let request = CreateNetworkRequest { spec: Some(spec) };
    let reply = control.clone().create_network(request).await.unwrap();
    reply.into_inner().network.unwrap().id
}

async fn create_service(control: &Control, spec: ServiceSpec) -> String {
    let request = CreateServiceRequest { spec: Some(spec) };
    let reply = control.clone().create_service(request).await.unwrap();
    reply.into_inner().service.unwrap().id
}

/// Updates the service, so that it has a previous spec and an update status.
async fn update_service(control: &Control, id: &str, spec: ServiceSpec) {
    let mut spec = spec;
    spec.task.get_or_insert_default().force_update += 1;
    wait::until("an updated service", ENGINE_LIMIT, async || {
        let get = GetServiceRequest { service_id: id.to_owned(), ..Default::default() };
        let service = control.clone().get_service(get).await.map_err(|e| e.to_string())?;
        let service = service.into_inner().service.unwrap();
        if service.previous_spec.is_some() && service.update_status.is_some() {
            return Ok(());
        }
        if service.previous_spec.is_some() {
            return Err("no state of its update".to_owned());
        }
        let request = UpdateServiceRequest {
            service_id: service.id,
            service_version: service.meta.and_then(|meta| meta.version),
            spec: Some(spec.clone()),
            ..Default::default()
        };
        let updated = control.clone().update_service(request).await;
        updated.map_err(|e| e.to_string()).and_then(|_| Err("just updated".to_owned()))
    })
    .await
    .unwrap();
}

/// The ID of the service's task, when it runs.
async fn running_task(control: &Control, service_id: &str) -> String {
    let filters = list_tasks_request::Filters {
        service_ids: vec![service_id.to_owned()],
        ..Default::default()
    };
    let request = ListTasksRequest { filters: Some(filters) };
    wait::until("a task that runs", ENGINE_LIMIT, async || {
        let tasks = control.clone().list_tasks(request.clone()).await.map_err(|e| e.to_string())?;
        let tasks = tasks.into_inner().tasks;
        let state = |task: &Task| task.status.as_ref().map(|status| status.state());
        let running = tasks.iter().find(|task| state(task) == Some(TaskState::Running));
        running
            .map(|task| task.id.clone())
            .ok_or_else(|| format!("{:?}", tasks.first().map(|t| &t.status)))
    })
    .await
    .unwrap()
}

/// A service with every setting. It matches no node, so the resources it names need not exist.
fn full_service(image: &str, network: &str, secret: &str, config: &str) -> ServiceSpec {
    let file = |name: &str| FileTarget {
        name: name.into(),
        uid: "1".into(),
        gid: "2".into(),
        mode: 0o440,
    };

    let container = ContainerSpec {
        image: image.into(),
        labels: annotations("").unwrap().labels,
        command: texts(&["sleep"]),
        args: texts(&["1000"]),
        hostname: "host".into(),
        env: texts(&["A=1"]),
        dir: "/tmp".into(),
        user: "nobody".into(),
        groups: texts(&["wheel"]),
        privileges: Some(Privileges {
            credential_spec: Some(CredentialSpec {
                source: Some(Source::File("spec.json".into())),
            }),
            selinux_context: Some(SeLinuxContext {
                disable: true,
                user: "u".into(),
                role: "r".into(),
                r#type: "t".into(),
                level: "l".into(),
            }),
            ..Default::default()
        }),
        init: Some(true),
        tty: true,
        open_stdin: true,
        read_only: true,
        stop_signal: "SIGINT".into(),
        mounts: mounts(),
        stop_grace_period: seconds(20),
        secrets: vec![SecretReference {
            secret_id: secret.into(),
            secret_name: "full".into(),
            target: Some(secret_reference::Target::File(file("secret"))),
        }],
        configs: vec![ConfigReference {
            config_id: config.into(),
            config_name: "full".into(),
            target: Some(config_reference::Target::File(file("config"))),
        }],
        hosts: texts(&["10.0.0.1 one"]),
        dns_config: Some(container_spec::DnsConfig {
            nameservers: texts(&["10.0.0.2"]),
            search: texts(&["example.com"]),
            options: texts(&["ndots:2"]),
        }),
        healthcheck: Some(HealthConfig {
            test: texts(&["CMD", "true"]),
            interval: seconds(3),
            timeout: seconds(4),
            retries: 5,
            start_period: seconds(6),
            ..Default::default()
        }),
        isolation: container_spec::Isolation::Process.into(),
        pids_limit: 100,
        sysctls: [("net.core.somaxconn".to_owned(), "10".to_owned())].into(),
        capability_add: texts(&["CAP_NET_ADMIN"]),
        capability_drop: texts(&["CAP_CHOWN"]),
        ulimits: vec![container_spec::Ulimit { name: "nofile".into(), soft: 10, hard: 20 }],
        ..Default::default()
    };

    let spread = SpreadOver { spread_descriptor: "node.labels.disk".into() };
    let task = TaskSpec {
        runtime: Some(Runtime::Container(container)),
        resources: Some(ResourceRequirements {
            limits: Some(Resources {
                nano_cpus: 1_000_000_000,
                memory_bytes: 64 << 20,
                ..Default::default()
            }),
            reservations: Some(Resources {
                nano_cpus: 500_000_000,
                memory_bytes: 32 << 20,
                generic: gpu(),
            }),
            ..Default::default()
        }),
        restart: Some(RestartPolicy {
            condition: RestartCondition::OnFailure.into(),
            delay: seconds(7),
            max_attempts: 8,
            window: seconds(9),
        }),
        placement: Some(Placement {
            constraints: texts(&[NOWHERE]),
            preferences: vec![PlacementPreference { preference: Some(Preference::Spread(spread)) }],
            platforms: vec![Platform { architecture: "amd64".into(), os: "linux".into() }],
            max_replicas: 2,
        }),
        log_driver: driver("json-file", "max-size"),
        networks: vec![NetworkAttachmentConfig {
            target: network.into(),
            aliases: texts(&["alias"]),
            driver_attachment_opts: annotations("").unwrap().labels,
            ..Default::default()
        }],
        force_update: 1,
        ..Default::default()
    };

    let update = |order: UpdateOrder, action: FailureAction| UpdateConfig {
        parallelism: 2,
        delay: seconds(1),
        failure_action: action.into(),
        monitor: seconds(2),
        max_failure_ratio: 0.5,
        order: order.into(),
    };
    let port = PortConfig {
        name: "web".into(),
        protocol: Protocol::Udp.into(),
        target_port: 80,
        published_port: 8080,
        publish_mode: PublishMode::Ingress.into(),
    };

    ServiceSpec {
        annotations: annotations("full"),
        task: Some(task.into()),
        update: Some(update(UpdateOrder::StartFirst, FailureAction::Rollback)),
        rollback: Some(update(UpdateOrder::StopFirst, FailureAction::Continue)),
        endpoint: Some(EndpointSpec { mode: ResolutionMode::Vip.into(), ports: vec![port] }),
        mode: Some(Mode::Replicated(ReplicatedService { replicas: 1 })),
        ..Default::default()
    }
}

fn mounts() -> Vec<Mount> {
    let mount = |kind: mount::Type, source: &str, target: &str| Mount {
        r#type: kind.into(),
        source: source.into(),
        target: target.into(),
        readonly: true,
        ..Default::default()
    };

    vec![
        Mount {
            bind_options: Some(mount::BindOptions {
                propagation: mount::bind_options::Propagation::Rslave.into(),
                nonrecursive: true,
                ..Default::default()
            }),
            ..mount(mount::Type::Bind, "/tmp", "/bind")
        },
        Mount {
            volume_options: Some(mount::VolumeOptions {
                nocopy: true,
                labels: annotations("").unwrap().labels,
                driver_config: driver("local", "size"),
                ..Default::default()
            }),
            ..mount(mount::Type::Volume, "data", "/volume")
        },
        Mount {
            tmpfs_options: Some(mount::TmpfsOptions {
                size_bytes: 1 << 20,
                mode: 0o700,
                ..Default::default()
            }),
            ..mount(mount::Type::Tmpfs, "", "/tmpfs")
        },
    ]
}
