//! Each field that leads out of a stack is refused on create, update, rollback and deployment.

use prost::Message as _;
use skep_client::channel::Channel;
use skep_objects::labels::STACK;
use skep_proto::{
    skep::{
        self, Role, deployment_request::Source, deployments_client::DeploymentsClient,
        workloads_client::WorkloadsClient,
    },
    swarmkit::{
        self, Driver, FileTarget, Mount, NetworkAttachmentConfig, NetworkSpec, Service,
        ServiceSpec, control_client::ControlClient, mount::Type, privileges, service_spec::Mode,
        task_spec::Runtime,
    },
};
use tonic::{Code, Status};

use super::world::{
    Client, MARKER, Objects, REGISTRY_AUTH, World, annotations, container, plain_service, task,
};

/// The expected text of a refusal, and the change to a plain spec that causes it.
type Row = (&'static str, fn(&mut ServiceSpec, &Foreign));

/// The other stack, and networks of neither.
struct Foreign {
    other: Objects,
    host: String,
    shared: String,
}

fn mount<'s>(spec: &'s mut ServiceSpec, kind: Type, source: &str) -> &'s mut Mount {
    let mounts = &mut container(spec).mounts;
    mounts.push(Mount {
        r#type: kind.into(),
        source: source.to_owned(),
        target: "/mnt".to_owned(),
        ..Default::default()
    });
    &mut mounts[0]
}

fn driver(name: &str, option: &str) -> Option<Driver> {
    Some(Driver {
        name: name.to_owned(),
        options: option
            .split_once('=')
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into_iter()
            .collect(),
    })
}

fn label(spec: &mut ServiceSpec, key: &str, value: &str) {
    spec.annotations.as_mut().unwrap().labels.insert(key.to_owned(), value.to_owned());
}

fn hold(spec: &mut ServiceSpec, fields: &str) {
    container(spec).labels.insert(skep_objects::task::holder::LABEL.to_owned(), fields.to_owned());
}

fn privileges(spec: &mut ServiceSpec) -> &mut swarmkit::Privileges {
    container(spec).privileges.get_or_insert_default()
}

fn attach(spec: &mut ServiceSpec, network: &str, alias: &str) {
    let aliases = alias.split_whitespace().map(str::to_owned).collect();
    task(spec).networks.push(NetworkAttachmentConfig {
        target: network.to_owned(),
        aliases,
        ..Default::default()
    });
}

fn publish(spec: &mut ServiceSpec, published_port: u32) {
    spec.endpoint.get_or_insert_default().ports.push(swarmkit::PortConfig {
        target_port: 80,
        published_port,
        ..Default::default()
    });
}

fn reserved(spec: &mut ServiceSpec) -> &mut swarmkit::Resources {
    task(spec).resources.get_or_insert_default().reservations.get_or_insert_default()
}

fn file() -> FileTarget {
    FileTarget { name: "file".to_owned(), uid: "0".to_owned(), gid: "0".to_owned(), mode: 0o444 }
}

const ROWS: &[Row] = &[
    ("bind mount of /etc", |spec, _| mount(spec, Type::Bind, "/etc").readonly = true),
    ("bind mount of /srv/own/link", |spec, _| {
        mount(spec, Type::Bind, "/srv/own/link").readonly = true
    }),
    ("named pipe", |spec, _| mount(spec, Type::Npipe, r"\\.\pipe\docker_engine").readonly = false),
    ("volume with a driver", |spec, _| {
        mount(spec, Type::Volume, "own_data").volume_options.get_or_insert_default().driver_config =
            driver("local", "device=/")
    }),
    ("volume other_data must begin", |spec, _| {
        mount(spec, Type::Volume, "other_data").readonly = true
    }),
    ("volume own_too_data must begin", |spec, _| {
        mount(spec, Type::Volume, "own_too_data").readonly = true
    }),
    ("template", |spec, _| {
        mount(spec, Type::Volume, "own_{{index .Service.Labels \"x\"}}").readonly = true
    }),
    ("cluster volume", |spec, _| mount(spec, Type::Cluster, "group:all").readonly = true),
    ("capability SYS_ADMIN", |spec, _| {
        container(spec).capability_add.push("cap_sys_admin".to_owned())
    }),
    ("capability ALL", |spec, _| container(spec).capability_add.push("ALL".to_owned())),
    ("seccomp", |spec, _| privileges(spec).seccomp.get_or_insert_default().mode = 1),
    ("AppArmor", |spec, _| privileges(spec).apparmor.get_or_insert_default().mode = 1),
    ("SELinux", |spec, _| privileges(spec).selinux_context.get_or_insert_default().disable = true),
    ("credential spec", |spec, _| {
        privileges(spec).credential_spec.get_or_insert_default().source =
            Some(privileges::credential_spec::Source::File("x".to_owned()))
    }),
    ("runtime", |spec, _| {
        let payload = Some(prost_types::Any {
            type_url: "moby/plugin".to_owned(),
            value: b"\n\x01p".to_vec(),
        });
        task(spec).runtime = Some(Runtime::Generic(swarmkit::GenericRuntimeSpec {
            kind: "plugin".to_owned(),
            payload,
        }));
    }),
    ("runtime", |spec, _| {
        task(spec).runtime = Some(Runtime::Attachment(swarmkit::NetworkAttachmentSpec {
            container_id: "x".to_owned(),
        }))
    }),
    ("network outside", |spec, foreign| attach(spec, &foreign.host, "")),
    ("network outside", |spec, foreign| attach(spec, &foreign.other.network, "")),
    ("network outside", |spec, foreign| {
        spec.networks.push(NetworkAttachmentConfig {
            target: foreign.other.network.clone(),
            ..Default::default()
        })
    }),
    ("another stack has the name api", |spec, foreign| attach(spec, &foreign.shared, "API")),
    ("no dot", |spec, foreign| attach(spec, &foreign.shared, "bank.example.org")),
    ("secret outside", |spec, foreign| {
        let target = Some(swarmkit::secret_reference::Target::File(file()));
        container(spec).secrets.push(swarmkit::SecretReference {
            secret_id: foreign.other.secret.clone(),
            secret_name: "own_app".to_owned(),
            target,
        });
    }),
    ("config outside", |spec, foreign| {
        let target = Some(swarmkit::config_reference::Target::File(file()));
        container(spec).configs.push(swarmkit::ConfigReference {
            config_id: foreign.other.config.clone(),
            config_name: "own_app".to_owned(),
            target,
        });
    }),
    ("resource reference", |spec, foreign| {
        task(spec).resource_references.push(swarmkit::ResourceReference {
            resource_id: foreign.other.secret.clone(),
            resource_type: 1,
        })
    }),
    ("log driver syslog", |spec, _| {
        task(spec).log_driver = driver("syslog", "syslog-address=unix:///run/x")
    }),
    ("another stack pulls", |spec, _| {
        container(spec).image = "registry.invalid/other:1".to_owned()
    }),
    ("image by its ID", |spec, _| container(spec).image = "0123456789ab".to_owned()),
    ("publishing port 443", |spec, _| publish(spec, 443)),
    ("random port", |spec, _| publish(spec, 0)),
    ("label of another stack", |spec, _| {
        drop(container(spec).labels.insert(STACK.to_owned(), "other".to_owned()))
    }),
    ("host name bank.example.org", |spec, _| {
        label(
            spec,
            "Traefik.HTTP.routers.own.rule",
            "Host(`own.example.org`) || Host(`bank.example.org`)",
        )
    }),
    ("each of its alternatives", |spec, _| {
        label(spec, "traefik.http.routers.own.rule", "PathPrefix(`/`)")
    }),
    ("the name other-web must", |spec, _| {
        label(spec, "traefik.http.services.other-web.loadbalancer.server.port", "80")
    }),
    ("the name api@internal must", |spec, _| {
        label(spec, "traefik.http.routers.own.service", "api@internal")
    }),
    ("label traefik.tcp", |spec, _| label(spec, "traefik.tcp.routers.own.rule", "HostSNI(`*`)")),
    ("label skep.api-role", |spec, _| label(spec, "skep.api-role", "discovery")),
    ("label skep.future", |spec, _| label(spec, "skep.future", "true")),
    ("constraint", |spec, _| {
        task(spec)
            .placement
            .get_or_insert_default()
            .constraints
            .push("node.role == manager".to_owned())
    }),
    ("global mode", |spec, _| spec.mode = Some(Mode::Global(swarmkit::GlobalService {}))),
    ("generic resource", |spec, _| {
        let discrete = swarmkit::DiscreteGenericResource { kind: "gpu".to_owned(), value: 1 };
        reserved(spec).generic.push(swarmkit::GenericResource {
            resource: Some(swarmkit::generic_resource::Resource::DiscreteResourceSpec(discrete)),
        });
    }),
    ("host-access", |spec, _| hold(spec, r#"{"Privileged":true}"#)),
    ("host-access", |spec, _| hold(spec, "{}")),
    ("publishing port 5432", |spec, _| label(spec, "skep.local-ports", "127.0.0.1:5432:80")),
    ("NVIDIA", |spec, _| container(spec).env.push("NVIDIA_VISIBLE_DEVICES=all".to_owned())),
    ("sysctl", |spec, _| {
        drop(container(spec).sysctls.insert("net.core.somaxconn".to_owned(), "1".to_owned()))
    }),
    ("ulimit", |spec, _| {
        container(spec).ulimits.push(swarmkit::container_spec::Ulimit {
            name: "nofile".to_owned(),
            soft: 1,
            hard: 1,
        })
    }),
    ("OOM score", |spec, _| container(spec).oom_score_adj = -1000),
    ("isolation", |spec, _| container(spec).isolation = 1),
    ("tmpfs", |spec, _| {
        mount(spec, Type::Tmpfs, "").tmpfs_options.get_or_insert_default().size_bytes = 1 << 40
    }),
    ("100 replicas", |spec, _| {
        spec.mode = Some(Mode::Replicated(swarmkit::ReplicatedService { replicas: 101 }))
    }),
    ("reservation", |spec, _| reserved(spec).memory_bytes = 1 << 40),
];

struct Scene {
    world: World,
    deployer: Channel,
    foreign: Foreign,
}

impl Scene {
    async fn start() -> Scene {
        let world = World::start(3).await;
        let (other, mut control) = (world.objects("other").await, world.control());

        let spec =
            Some(NetworkSpec { annotations: annotations("", "shared"), ..Default::default() });
        let shared = control
            .create_network(swarmkit::CreateNetworkRequest { spec })
            .await
            .unwrap()
            .into_inner()
            .network
            .unwrap()
            .id;
        let host = control
            .get_network(swarmkit::GetNetworkRequest {
                name: "host".to_owned(),
                ..Default::default()
            })
            .await
            .unwrap()
            .into_inner()
            .network
            .unwrap()
            .id;

        let mut neighbour = plain_service("other", &format!("other_{MARKER}_api"));
        attach(&mut neighbour, &shared, "api");
        publish(&mut neighbour, 8080);
        create(&world.root(), &neighbour).await.unwrap();
        create(&world.root(), &plain_service("own_too", "own_too_db")).await.unwrap();

        let follower = (world.cluster.leader().await.unwrap() + 1) % 3;
        let deployer = Client::new(
            world.cluster.managers[follower].addr(),
            &world.user_with(Role::Deployer).await,
        )
        .grpc()
        .await;

        let scene = Scene { world, deployer, foreign: Foreign { other, host, shared } };
        scene.allow("network=shared bind=/srv/own host=own.example.org port=8080").await;
        scene
    }

    async fn allow(&self, exceptions: &str) {
        let add = exceptions.split(' ').map(str::to_owned).collect();
        self.world
            .users()
            .update_policy(skep::UpdatePolicyRequest {
                stack: "own".to_owned(),
                add,
                remove: Vec::new(),
            })
            .await
            .unwrap();
    }

    /// Files name what services have the IDs of.
    async fn deploy_service(&self, spec: &ServiceSpec) -> Result<(), Status> {
        let Foreign { other, host, shared } = &self.foreign;
        let names = [
            (&other.name, &other.network),
            (&"host".to_owned(), host),
            (&"shared".to_owned(), shared),
        ]
        .map(|(name, id)| (name.clone(), id.clone()));
        let mut spec = skep_deployer::references::by_name(
            spec,
            &skep_deployer::references::Directory { networks: names.into(), ..Default::default() },
        );
        if let Some(Runtime::Container(container)) = &mut task(&mut spec).runtime {
            container
                .secrets
                .iter_mut()
                .for_each(|secret| secret.secret_name.clone_from(&other.name));
            container
                .configs
                .iter_mut()
                .for_each(|config| config.config_name.clone_from(&other.name));
        }
        self.deploy(skep::StackFile {
            services: vec![skep::StackService { spec: Some(spec), ..Default::default() }],
            ..Default::default()
        })
        .await
    }

    async fn deploy(&self, file: skep::StackFile) -> Result<(), Status> {
        let request = skep::DeploymentRequest {
            stack: "own".to_owned(),
            source: Some(Source::File(file)),
            ..Default::default()
        };
        let parts = [request.encode_to_vec().into(), Default::default()]
            .map(|data| skep::DeploymentRequestPart { data });
        DeploymentsClient::new(self.deployer.clone())
            .submit_deployment(futures::stream::iter(parts))
            .await
            .map(drop)
    }
}

async fn create(channel: &Channel, spec: &ServiceSpec) -> Result<Service, Status> {
    Ok(ControlClient::new(channel.clone())
        .create_service(swarmkit::CreateServiceRequest { spec: Some(spec.clone()) })
        .await?
        .into_inner()
        .service
        .unwrap())
}

/// Control loops change a service too, so its version is read until it fits.
async fn update(
    channel: &Channel,
    service_id: &str,
    spec: &ServiceSpec,
    is_rollback: bool,
) -> Result<(), Status> {
    let mut control = ControlClient::new(channel.clone());
    loop {
        let service = control
            .get_service(swarmkit::GetServiceRequest {
                service_id: service_id.to_owned(),
                insert_defaults: false,
            })
            .await?;
        let service_version = service.into_inner().service.unwrap().meta.unwrap().version;
        let request = swarmkit::UpdateServiceRequest {
            service_id: service_id.to_owned(),
            service_version,
            spec: Some(spec.clone()),
            rollback: is_rollback.into(),
        };
        match control.update_service(request).await {
            Err(status) if status.message().contains("out of sequence") => {}
            result => return result.map(drop),
        }
    }
}

#[track_caller]
fn assert_denied<T: std::fmt::Debug>(result: Result<T, Status>, text: &str, path: &str) {
    let status = result.expect_err(&format!("{text} on {path}"));
    assert!(
        status.code() == Code::PermissionDenied
            && status.message().contains(text)
            // A file has the names of what it refers to.
 && (!status.message().contains(MARKER) || path == "deployment" && text.ends_with(" outside")),
        "{text} on {path}: {status}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn every_row_is_refused_on_each_path() {
    let scene = Scene::start().await;
    let (root, deployer) = (scene.world.root(), &scene.deployer);
    let mut unstorable = Vec::new();
    for (number, (text, change)) in ROWS.iter().enumerate() {
        let plain = plain_service("own", &format!("own_{number}"));
        let mut bad = plain.clone();
        change(&mut bad, &scene.foreign);
        assert_denied(create(deployer, &bad).await, text, "create");
        assert_denied(scene.deploy_service(&bad).await, text, "deployment");
        let id = create(deployer, &plain).await.unwrap().id;
        assert_denied(update(deployer, &id, &bad, false).await, text, "update");

        // An administrator has had it, and has taken it away.
        scene
            .world
            .control()
            .remove_service(swarmkit::RemoveServiceRequest { service_id: id })
            .await
            .unwrap();
        let Ok(Service { id, .. }) = create(&root, &bad).await else {
            unstorable.push(*text);
            continue;
        };
        let mut changed =
            if matches!(bad.mode, Some(Mode::Global(_))) { bad.clone() } else { plain };
        container(&mut changed).dir = "/changed".to_owned();
        update(&root, &id, &changed, false).await.unwrap();
        assert_denied(update(deployer, &id, &changed, true).await, text, "rollback");
        // A revision keeps the present number of replicas.
        if *text != "100 replicas" {
            let request = skep::RestoreRevisionRequest { service_id: id.clone(), number: 1 };
            assert_denied(
                WorkloadsClient::new(deployer.clone()).restore_revision(request).await,
                text,
                "rollback to a revision",
            );
        }
        scene
            .world
            .control()
            .remove_service(swarmkit::RemoveServiceRequest { service_id: id })
            .await
            .unwrap();
    }
    assert_eq!(unstorable, ["runtime"], "no service can have these");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_whole_spec_counts_and_exceptions_allow_what_they_name() {
    let scene = Scene::start().await;
    let (root, deployer) = (scene.world.root(), &scene.deployer);
    let mut spec = plain_service("own", "own_proxy");
    mount(&mut spec, Type::Bind, "/etc").readonly = true;
    let id = create(&root, &spec).await.unwrap().id;
    spec.mode = Some(Mode::Replicated(swarmkit::ReplicatedService { replicas: 2 }));
    update(deployer, &id, &spec, false).await.expect("scaling changes nothing in the container");
    container(&mut spec).args.push("cat /etc/shadow".to_owned());
    assert_denied(
        update(deployer, &id, &spec, false).await,
        "skep stack allow own bind=/etc:ro",
        "a new command",
    );
    scene.allow("bind=/etc:ro").await;
    update(deployer, &id, &spec, false).await.unwrap();
    let mut moved = spec.clone();
    label(&mut moved, STACK, "other");
    assert_denied(update(deployer, &id, &moved, false).await, "must have the label", "a new stack");
    assert_denied(
        create(deployer, &plain_service("own", "other_next")).await,
        "must begin with own_",
        "a foreign name",
    );

    publish(&mut spec, 8080);
    let taken = update(deployer, &id, &spec, false).await.unwrap_err();
    assert!(taken.message().contains("already in use by service '(hidden)' ((hidden))"), "{taken}");

    let own = scene.world.objects("own").await;
    let mut spec = plain_service("own", &own.name);
    container(&mut spec).image = "registry.invalid/somebody-else".to_owned();
    assert_denied(
        update(deployer, &own.service, &spec, false).await,
        "stored registry credentials",
        "update",
    );
    assert_denied(scene.deploy_service(&spec).await, "stored registry credentials", "deployment");
    container(&mut spec).image = "registry.invalid/own:2".to_owned();
    update(deployer, &own.service, &spec, false).await.unwrap();
    let stored = scene
        .world
        .control()
        .get_service(swarmkit::GetServiceRequest {
            service_id: own.service,
            insert_defaults: false,
        })
        .await;
    let mut stored = stored.unwrap().into_inner().service.unwrap().spec.unwrap();
    assert!(
        container(&mut stored)
            .pull_options
            .as_ref()
            .unwrap()
            .registry_auth
            .starts_with(REGISTRY_AUTH)
    );

    scene.allow("memory=1g").await;
    assert_denied(
        create(deployer, &plain_service("own", "own_unlimited")).await,
        "must have a limit",
        "create",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn networks_secrets_and_configs_are_checked_too() {
    let scene = Scene::start().await;
    let mut control = ControlClient::new(scene.deployer.clone());
    let plain = || NetworkSpec { annotations: annotations("own", "own_net"), ..Default::default() };
    let subnet = swarmkit::IpamConfig { subnet: "192.168.0.0/24".to_owned(), ..Default::default() };
    for (text, spec) in [
        ("driver macvlan", NetworkSpec { driver_config: driver("macvlan", ""), ..plain() }),
        (
            "vxlanid",
            NetworkSpec {
                driver_config: driver(
                    "overlay",
                    "com.docker.network.driver.overlay.vxlanid_list=4097",
                ),
                ..plain()
            },
        ),
        (
            "configuration of another",
            NetworkSpec {
                config_from: Some(swarmkit::network_spec::ConfigFrom::Network("lan".to_owned())),
                ..plain()
            },
        ),
        ("ingress", NetworkSpec { ingress: true, ..plain() }),
        (
            "subnet",
            NetworkSpec {
                ipam: Some(swarmkit::IpamOptions { driver: None, configs: vec![subnet] }),
                ..plain()
            },
        ),
    ] {
        assert_denied(
            control
                .create_network(swarmkit::CreateNetworkRequest { spec: Some(spec.clone()) })
                .await,
            text,
            "create",
        );
        assert_denied(
            scene.deploy(skep::StackFile { networks: vec![spec], ..Default::default() }).await,
            text,
            "deployment",
        );
    }
    let secret = swarmkit::SecretSpec {
        annotations: annotations("own", "own_key"),
        driver: driver("vault", ""),
        ..Default::default()
    };
    assert_denied(
        control.create_secret(swarmkit::CreateSecretRequest { spec: Some(secret.clone()) }).await,
        "secret driver",
        "create",
    );
    assert_denied(
        scene.deploy(skep::StackFile { secrets: vec![secret], ..Default::default() }).await,
        "secret driver",
        "deployment",
    );

    let mut history = swarmkit::ConfigSpec {
        annotations: annotations("own", "own_history"),
        data: "x".into(),
        templating: None,
    };
    history
        .annotations
        .as_mut()
        .unwrap()
        .labels
        .insert("skep.stack.deployment".to_owned(), "9".to_owned());
    assert_denied(
        control.create_config(swarmkit::CreateConfigRequest { spec: Some(history) }).await,
        "label skep.stack.deployment",
        "create",
    );
    // The plan would show what it replaces.
    let foreign = swarmkit::ConfigSpec {
        annotations: annotations("own", &scene.foreign.other.name),
        data: "x".into(),
        templating: None,
    };
    let refusal = scene
        .deploy(skep::StackFile { configs: vec![foreign], ..Default::default() })
        .await
        .unwrap_err();
    assert!(refusal.message().contains("exists outside of the stack"), "{refusal}");
}
