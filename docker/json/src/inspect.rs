//! The output of `skep … inspect`: the objects in the format of Docker's API, with additional
//! fields for operators, and with zeroes and empty lists where scripts rely on them.

use serde::Serialize;
use serde_json::{Value, json};
use skep_proto::swarmkit::{self, task_spec::Runtime};

use super::{
    ATTACHMENT, CONTAINER, ClusterInfo, Config, GenericResource, Network, Node, Secret, Service,
    ServiceSpec, Task, time::Time, with_defaults,
};

/// A shape as a JSON value.
fn value(shape: impl Serialize) -> Value {
    // Serialization fails only for maps with non-string keys, and the shapes have none.
    let mut value = serde_json::to_value(shape).unwrap_or_default();
    fill_inside(&mut value);
    value
}

/// Fills in the omitted fields of ports, drivers and resources at any depth. Labels never match,
/// because their values are strings.
fn fill_inside(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            if fields.get("TargetPort").is_some_and(Value::is_number) {
                fields.entry("PublishedPort").or_insert(json!(0));
            }
            if let Some(Value::Object(driver)) = fields.get_mut("DriverConfig") {
                driver.entry("Name").or_insert(json!(""));
            }
            if let Some(Value::Object(resource)) = fields.get_mut("DiscreteResourceSpec") {
                resource.entry("Value").or_insert(json!(0));
            }
            fields.values_mut().for_each(fill_inside);
        }
        Value::Array(items) => items.iter_mut().for_each(fill_inside),
        _ => {}
    }
}

/// Adds a field to an object, unless the value is empty.
fn add(object: &mut Value, name: &str, more: impl Serialize) {
    let more = value(more);
    let says_nothing = match &more {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
        Value::Number(number) => number.as_i64() == Some(0),
        Value::Bool(_) => false,
    };
    if !says_nothing {
        object[name] = more;
    }
}

/// Adds a field if the object does not have it.
fn fill(object: &mut Value, name: &str, default: Value) {
    if object[name].is_null() {
        object[name] = default;
    }
}

/// Converts a service to JSON, with the defaults of its spec filled in.
pub fn service(service: &swarmkit::Service) -> Value {
    let spec = with_defaults(service.spec.clone().unwrap_or_default());
    let service = swarmkit::Service { spec: Some(spec), ..service.clone() };
    let mut shown = value(Service::from(&service));
    for (name, spec) in [("Spec", &service.spec), ("PreviousSpec", &service.previous_spec)] {
        if let Some(spec) = spec {
            shown[name] = service_spec(spec);
        }
    }
    let endpoint = &mut shown["Endpoint"];
    fill(&mut endpoint["Spec"], "Mode", json!("vip"));
    fill(endpoint, "Ports", json!([]));
    fill(endpoint, "VirtualIPs", json!([]));
    shown
}

/// Converts the spec of a service to JSON, as it is stored.
pub fn service_spec(spec: &swarmkit::ServiceSpec) -> Value {
    let mut shape = ServiceSpec::from(spec);
    // All networks of tasks show in one place, wherever the client put them.
    let of_service = std::mem::take(&mut shape.networks);
    if shape.task_template.networks.is_empty() {
        shape.task_template.networks = of_service;
    }
    let mut shown = value(shape);
    if let Some(task) = &spec.task {
        let networks = if task.networks.is_empty() { &spec.networks } else { &task.networks };
        add_to_task_spec(&mut shown["TaskTemplate"], task, networks);
    }
    for (name, config) in [("UpdateConfig", &spec.update), ("RollbackConfig", &spec.rollback)] {
        if let Some(config) = config {
            fill(&mut shown[name], "Delay", json!(0));
            fill(&mut shown[name], "Monitor", json!(0));
            shown[name]["MaxFailureRatio"] = json!(config.max_failure_ratio);
        }
    }
    fill(&mut shown["EndpointSpec"], "Mode", json!("vip"));
    shown
}

fn add_to_task_spec(
    shown: &mut Value,
    task: &swarmkit::TaskSpec,
    networks: &[swarmkit::NetworkAttachmentConfig],
) {
    let runtime = match &task.runtime {
        Some(Runtime::Container(container)) => {
            add(&mut shown["ContainerSpec"], "PidsLimit", container.pids_limit);
            if let Some(health) = &container.healthcheck {
                for (name, span) in [
                    ("Interval", &health.interval),
                    ("Timeout", &health.timeout),
                    ("StartPeriod", &health.start_period),
                    ("StartInterval", &health.start_interval),
                ] {
                    if span.is_some() {
                        fill(&mut shown["ContainerSpec"]["Healthcheck"], name, json!(0));
                    }
                }
            }
            CONTAINER
        }
        Some(Runtime::Generic(generic)) => &generic.kind,
        Some(Runtime::Attachment(_)) => ATTACHMENT,
        None => CONTAINER,
    };
    shown["Runtime"] = json!(runtime);

    if let Some(limits) = task.resources.as_ref().and_then(|resources| resources.limits.as_ref()) {
        let generic: Vec<_> = limits.generic.iter().map(GenericResource::from).collect();
        add(&mut shown["Resources"]["Limits"], "GenericResources", generic);
    }
    for (number, network) in networks.iter().enumerate() {
        add(&mut shown["Networks"][number], "Addresses", &network.addresses);
    }
}

/// Converts a task to JSON.
pub fn task(task: &swarmkit::Task) -> Value {
    let mut shown = value(Task::from(task));
    if let Some(spec) = &task.spec {
        add_to_task_spec(&mut shown["Spec"], spec, &spec.networks);
    }
    if let Some(status) = &task.status {
        add(&mut shown["Status"], "AppliedBy", &status.applied_by);
        add(&mut shown["Status"], "AppliedAt", status.applied_at.map(Time::from));
    }
    for (number, attachment) in task.networks.iter().enumerate() {
        let shown = &mut shown["NetworksAttachments"][number];
        add(shown, "Aliases", &attachment.aliases);
        add(shown, "DriverOpts", &attachment.driver_attachment_opts);
        if let Some(network) = &attachment.network {
            add_to_network(&mut shown["Network"], network);
        }
    }
    shown
}

/// Adds the name and the reserved addresses to the JSON of an attachment's network.
fn add_to_network(shown: &mut Value, network: &swarmkit::Network) {
    let add_reserved = |options: &mut Value, ipam: &swarmkit::IpamOptions| {
        for (number, config) in ipam.configs.iter().enumerate() {
            add(&mut options["Configs"][number], "Reserved", &config.reserved);
        }
    };
    let name = shown["Spec"]["Name"].clone();
    add(shown, "Name", name);
    if let Some(ipam) = network.spec.as_ref().and_then(|spec| spec.ipam.as_ref()) {
        add_reserved(&mut shown["Spec"]["IPAMOptions"], ipam);
    }
    if let Some(ipam) = &network.ipam {
        add_reserved(&mut shown["IPAMOptions"], ipam);
    }
}

/// Converts a node to JSON.
pub fn node(node: &swarmkit::Node) -> Value {
    let mut shown = value(Node::from(node));
    let description = &mut shown["Description"];
    fill(description, "Hostname", json!(""));
    fill(&mut description["Resources"], "NanoCPUs", json!(0));
    fill(&mut description["Resources"], "MemoryBytes", json!(0));
    shown
}

/// Converts a network to JSON, with the metadata that all other objects have.
pub fn network(network: &swarmkit::Network) -> Value {
    let mut shown = value(Network::from(network));
    shown["ID"] = json!(network.id);
    let Value::Object(head) = value(super::Meta::from(network.meta)) else { return shown };
    for (name, value) in head {
        shown[name] = value;
    }
    fill(&mut shown["IPAM"], "Options", json!({}));
    for name in ["Containers", "Options", "Labels"] {
        fill(&mut shown, name, json!({}));
    }
    shown
}

/// Converts a secret to JSON, without its data.
pub fn secret(secret: &swarmkit::Secret) -> Value {
    value(Secret::from(secret))
}

/// Converts a config to JSON.
pub fn config(config: &swarmkit::Config) -> Value {
    value(Config::from(config))
}

/// Converts the cluster to JSON, without its tokens and keys, which have their own commands.
pub fn cluster(cluster: &swarmkit::Cluster) -> Value {
    let mut shown = value(ClusterInfo::from(cluster));
    let digest = cluster.root_ca.as_ref().map(|root| &root.ca_cert_hash);
    add(&mut shown["TLSInfo"], "TrustRootDigest", digest);
    shown
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{
        ContainerSpec, Mount, Placement, Platform, Privileges, ResourceRequirements, TaskSpec,
        mount::{self, TmpfsOptions},
        privileges::{AppArmorOpts, SeLinuxContext, SeccompOpts},
    };

    use super::*;

    fn template(task: TaskSpec) -> Value {
        let spec = swarmkit::ServiceSpec { task: Some(task.into()), ..Default::default() };
        service_spec(&spec)["TaskTemplate"].take()
    }

    #[test]
    fn what_only_engines_look_at_is_shown_too() {
        let container = ContainerSpec {
            pids_limit: 100,
            mounts: vec![Mount {
                r#type: mount::Type::Tmpfs.into(),
                target: "/t".into(),
                tmpfs_options: Some(TmpfsOptions {
                    options: "noexec,uid=1".into(),
                    ..Default::default()
                }),
                ..Default::default()
            }],
            privileges: Some(Privileges {
                selinux_context: Some(SeLinuxContext { disable: true, ..Default::default() }),
                seccomp: Some(SeccompOpts { mode: 2, profile: b"{}".to_vec().into() }),
                apparmor: Some(AppArmorOpts { mode: 1 }),
                ..Default::default()
            }),
            ..Default::default()
        };
        let platform = Platform { architecture: "arm64".into(), os: "linux".into() };
        let shown = template(TaskSpec {
            runtime: Some(Runtime::Container(container)),
            placement: Some(Placement { platforms: vec![platform], ..Default::default() }),
            resources: Some(ResourceRequirements {
                swap_bytes: Some(-1),
                memory_swappiness: Some(0),
                ..Default::default()
            }),
            ..Default::default()
        });

        let of_container = &shown["ContainerSpec"];
        for (value, expected) in [
            (
                &of_container["Mounts"][0]["TmpfsOptions"],
                json!({ "Options": [["noexec"], ["uid", "1"]] }),
            ),
            (
                &of_container["Privileges"],
                json!({
                    "CredentialSpec": null,
                    "SELinuxContext": {
                        "Disable": true, "User": "", "Role": "", "Type": "", "Level": "",
                    },
                    "Seccomp": { "Mode": "custom", "Profile": "e30=" },
                    "AppArmor": { "Mode": "disabled" },
                    "NoNewPrivileges": false,
                }),
            ),
            (
                &shown["Placement"],
                json!({ "Platforms": [{ "Architecture": "arm64", "OS": "linux" }] }),
            ),
            (
                &shown["Resources"],
                json!({ "Limits": { "Pids": 100 }, "SwapBytes": -1, "MemorySwappiness": 0 }),
            ),
        ] {
            assert_eq!(*value, expected);
        }
    }

    #[test]
    fn networks_are_shown_where_clients_of_old_stored_them_too() {
        let on = |target: &str| swarmkit::NetworkAttachmentConfig {
            target: target.into(),
            ..Default::default()
        };
        let shown = |networks| {
            let task = TaskSpec { networks, ..Default::default() };
            let networks = vec![on("old")];
            let task = Some(task.into());
            let spec = swarmkit::ServiceSpec { task, networks, ..Default::default() };
            service_spec(&spec)["TaskTemplate"]["Networks"].clone()
        };
        assert_eq!(shown(vec![]), json!([{ "Target": "old" }]));
        assert_eq!(shown(vec![on("new")]), json!([{ "Target": "new" }]));
    }

    #[test]
    fn what_a_spec_does_not_say_is_shown_as_it_is_done() {
        let task = TaskSpec {
            runtime: Some(Runtime::Container(ContainerSpec::default())),
            ..Default::default()
        };
        let spec = swarmkit::ServiceSpec { task: Some(task.into()), ..Default::default() };
        let shown = service(&swarmkit::Service { spec: Some(spec), ..Default::default() });
        let update = json!({
            "Parallelism": 1,
            "Delay": 0,
            "FailureAction": "pause",
            "Monitor": 5_000_000_000_i64,
            "MaxFailureRatio": 0.0,
            "Order": "stop-first",
        });
        let task = &shown["Spec"]["TaskTemplate"];
        for (value, expected) in [
            (&shown["Spec"]["UpdateConfig"], &update),
            (&shown["Spec"]["RollbackConfig"], &update),
            (
                &task["RestartPolicy"],
                &json!({ "Condition": "any", "Delay": 5_000_000_000_i64, "MaxAttempts": 0 }),
            ),
            (&task["ContainerSpec"]["StopGracePeriod"], &json!(10_000_000_000_i64)),
        ] {
            assert_eq!(value, expected);
        }
    }
}
