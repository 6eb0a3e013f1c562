//! Transcripts of `inspect`, for people and for programs.

use serde_json::{Value, json};
use skep_proto::{
    prost_types::Timestamp,
    swarmkit::{
        ContainerSpec, DiscreteGenericResource, GenericResource, Mount, Placement, Platform,
        PluginDescription, Privileges, ResourceRequirements, Resources, TaskSpec, UpdateStatus,
        generic_resource::Resource,
        mount,
        privileges::{
            AppArmorOpts, SeLinuxContext, SeccompOpts, app_armor_opts::AppArmorMode,
            seccomp_opts::SeccompMode,
        },
        task_spec::Runtime,
        update_status::UpdateState,
    },
};

use crate::support::{FakeDaemon, World};

fn daemon() -> FakeDaemon {
    FakeDaemon::start(World::active())
}

#[test]
fn pretty_shows_only_the_settings_that_were_made() {
    let daemon = daemon();
    daemon.skep_with_input(&["secret", "create", "key", "-"], "x");
    daemon.skep(&["network", "create", "back"]);
    let options = [
        "--replicas=3",
        "--label=tier=front",
        "--label=public",
        "--constraint=node.role==worker",
        "--constraint=node.labels.ssd==yes",
        "--placement-pref=spread=node.labels.zone",
        "--replicas-max-per-node=2",
        "--update-delay=1m30s",
        "--update-order=start-first",
        "--rollback-parallelism=2",
        "--restart-condition=on-failure",
        "--restart-max-attempts=4",
        "--reserve-cpu=0.5",
        "--reserve-memory=512m",
        "--limit-memory=1536m",
        "--generic-resource=gpu=2",
        "--mount=type=volume,source=data,target=/data",
        "--mount=type=bind,source=/etc/hosts,target=/hosts,readonly",
        "--secret=key",
        "--network=back",
        "--env=A=1",
        "--publish=8080:80",
    ];
    let mut create = vec!["service", "create", "-d", "--name=web"];
    create.extend(options);
    create.extend(["nginx:1.27", "-g", "daemon off;"]);
    daemon.skep(&create);
    let seconds = 1_700_000_000;
    daemon.world().services[0].update_status = Some(UpdateStatus {
        state: UpdateState::Completed.into(),
        started_at: Some(Timestamp { seconds, nanos: 0 }),
        completed_at: Some(Timestamp { seconds, nanos: 0 }),
        message: "update completed".into(),
    });
    let shown = daemon.skep(&["service", "inspect", "--pretty", "web"]);
    // The relative time depends on the date.
    let shown: String = shown
        .lines()
        .map(|line| match line.strip_suffix(" ago") {
            Some(line) => format!("{}(some time) ago\n", &line[..16]),
            None => format!("{line}\n"),
        })
        .collect();
    assert_eq!(
        shown,
        "\
ID:             service3
Name:           web
Labels:
 public
 tier=front
Service Mode:   Replicated
 Replicas:      3
UpdateStatus:
 State:         completed
 Started:       (some time) ago
 Completed:     (some time) ago
 Message:       update completed
Placement:
 Constraints:   node.role==worker, node.labels.ssd==yes
 Preferences:   spread=node.labels.zone
 Max Replicas Per Node: 2
UpdateConfig:
 Parallelism:   1
 Delay:         1m30s
 On failure:    pause
 Max failure ratio: 0
 Update order:  start-first
RollbackConfig:
 Parallelism:   2
 On failure:    pause
 Max failure ratio: 0
 Rollback order: stop-first
ContainerSpec:
 Image:         nginx:1.27
 Args:          -g daemon off;
 Env:           A=1
Mounts:
 Target:        /data
  Source:       data
  ReadOnly:     false
  Type:         volume
 Target:        /hosts
  Source:       /etc/hosts
  ReadOnly:     true
  Type:         bind
Secrets:        key
RestartPolicy:
 Condition:     on-failure
 Max attempts:  4
Resources:
 Reservations:
  CPU:          0.5
  Memory:       512MiB
  gpu:          2
 Limits:
  Memory:       1.5GiB
Networks:       back
Endpoint Mode:  vip
Ports:
 PublishedPort: 8080
  Protocol:     tcp
  TargetPort:   80
  PublishMode:  ingress
"
    );
}

#[test]
fn several_services_are_separated_and_missing_ones_reported() {
    let daemon = daemon();
    for (name, mode) in [("one", "global"), ("two", "replicated-job")] {
        daemon.skep(&["service", "create", "-d", "--name", name, "--mode", mode, "nginx"]);
    }
    assert_eq!(
        daemon.skep(&["service", "inspect", "--pretty", "one", "two", "three"]),
        "\
ID:             service1
Name:           one
Service Mode:   Global
ContainerSpec:
 Image:         nginx
Endpoint Mode:  vip

ID:             service2
Name:           two
Service Mode:   Replicated-job
 Max Concurrent: 1
 Total Completions: 1
ContainerSpec:
 Image:         nginx
Endpoint Mode:  vip
! Error: no such service: three (see 'skep service ls')
exit 1
"
    );
    let both = ["service", "inspect", "--pretty", "--format", "json", "one"];
    let said = daemon.skep(&both);
    assert!(said.contains("'--pretty' cannot be used with '--format"), "{said}");
    assert!(said.ends_with("exit 2\n"), "{said}");
}

/// The fields of an inspected object that differ from these.
fn different(daemon: &FakeDaemon, kind: &str, name: &str, fields: Value) -> Vec<String> {
    let shown = daemon.skep(&[kind, "inspect", name]);
    let shown: Value = serde_json::from_str(&shown).unwrap_or_else(|_| panic!("{shown}"));
    let Value::Object(fields) = fields else { panic!("fields by path") };
    let value = |path: &str| shown[0].pointer(path).cloned().unwrap_or_default();
    let wrong = fields.iter().filter(|(path, expected)| value(path) != **expected);
    wrong.map(|(path, expected)| format!("{path}: {}, not {expected}", value(path))).collect()
}

/// Many of these fields can be set only by clients of Docker's API.
#[test]
fn inspect_shows_every_stored_field_at_dockers_path() {
    let daemon = daemon();
    daemon.skep(&["service", "create", "-d", "--name", "web", "nginx"]);

    let tmpfs = mount::TmpfsOptions { options: r#"[["noexec"]]"#.into(), ..Default::default() };
    let bind = mount::BindOptions { createmountpoint: true, ..Default::default() };
    let container = ContainerSpec {
        mounts: vec![
            Mount { tmpfs_options: Some(tmpfs), ..Default::default() },
            Mount { bind_options: Some(bind), ..Default::default() },
        ],
        privileges: Some(Privileges {
            apparmor: Some(AppArmorOpts { mode: AppArmorMode::Disabled.into() }),
            seccomp: Some(SeccompOpts {
                mode: SeccompMode::Unconfined.into(),
                ..Default::default()
            }),
            selinux_context: Some(SeLinuxContext { disable: true, ..Default::default() }),
            ..Default::default()
        }),
        open_stdin: true,
        pids_limit: 100,
        ..Default::default()
    };
    let task = TaskSpec {
        runtime: Some(Runtime::Container(container)),
        resources: Some(ResourceRequirements { swap_bytes: Some(-1), ..Default::default() }),
        placement: Some(Placement {
            platforms: vec![Platform { architecture: "arm64".into(), os: "linux".into() }],
            ..Default::default()
        }),
        ..Default::default()
    };
    daemon.world().services[0].spec.as_mut().unwrap().task = Some(task.into());

    let fields = json!({
        "/Spec/TaskTemplate/ContainerSpec/Mounts/0/TmpfsOptions/Options": [["noexec"]],
        "/Spec/TaskTemplate/ContainerSpec/Privileges/AppArmor/Mode": "disabled",
        "/Spec/TaskTemplate/ContainerSpec/Privileges/Seccomp/Mode": "unconfined",
        "/Spec/TaskTemplate/ContainerSpec/Privileges/SELinuxContext/Disable": true,
        "/Spec/TaskTemplate/Placement/Platforms/0/Architecture": "arm64",
        "/Spec/TaskTemplate/Resources/SwapBytes": -1,
        "/Spec/TaskTemplate/Resources/Limits/Pids": 100,
        "/Spec/TaskTemplate/ContainerSpec/Mounts/1/BindOptions/CreateMountpoint": true,
        "/Spec/TaskTemplate/ContainerSpec/OpenStdin": true,
    });
    assert_eq!(different(&daemon, "service", "web", fields), Vec::<String>::new());
}

#[test]
fn all_that_a_node_has_shows_where_docker_has_it() {
    let daemon = daemon();
    let gpus = DiscreteGenericResource { kind: "gpu".into(), value: 2 };
    let gpus = GenericResource { resource: Some(Resource::DiscreteResourceSpec(gpus)) };
    let plugin = PluginDescription { r#type: "Volume".into(), name: "local".into() };
    {
        let mut world = daemon.world();
        let description = world.nodes[0].description.as_mut().unwrap();
        description.resources = Some(Resources { generic: vec![gpus], ..Default::default() });
        description.engine.as_mut().unwrap().plugins.push(plugin);
    }
    let fields = json!({
        "/Description/Resources/GenericResources/0/DiscreteResourceSpec/Value": 2,
        "/Description/Engine/Plugins/0/Name": "local",
    });
    assert_eq!(different(&daemon, "node", "self", fields), Vec::<String>::new());
}
