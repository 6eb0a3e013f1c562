//! Builds the compact row that pages show for each object. Does no I/O.
//!
//! A row never has a key, a token, the data of a secret or config, or an environment variable.

use std::{borrow::Cow, collections::BTreeMap, time::SystemTime};

use serde::Serialize;
use skep_docker_json::words;
use skep_objects::{node::is_simulated, service::update_phase::UpdatePhase};
use skep_proto::{
    lost_nodes::held_reason,
    moves::Drain,
    prost_types::Timestamp,
    skep::TaskSummary,
    summary::{image, reservations},
    swarmkit::{
        Annotations, Cluster, Config, Meta, Network, Node, NodeRole, NodeSpec, PortConfig, Secret,
        Service, TaskSpec, TaskState, node_spec::Availability, node_status::State,
        service_spec::Mode,
    },
};

use super::{tables::Phase, unix_ms};

/// Characters of a text that a row has: a page shows the beginning, and `inspect` all of it.
const TEXT_CHARS_MAX: usize = 400;
/// Labels that a row has.
const LABELS_MAX: usize = 50;
/// Label that names the stack of an object; Docker's clients have the same.
const STACK_LABEL: &str = "com.docker.stack.namespace";

/// Truncates a long text, and marks the cut with an ellipsis.
fn brief(text: &str) -> Cow<'_, str> {
    match text.char_indices().nth(TEXT_CHARS_MAX) {
        None => text.into(),
        Some((end, _)) => format!("{}…", &text[..end]).into(),
    }
}

/// Milliseconds since 1970, or 0 without a time.
pub fn ms(time: Option<&Timestamp>) -> i64 {
    time.and_then(|time| SystemTime::try_from(*time).ok()).map_or(0, unix_ms)
}

/// Returns the version index of an object, or 0 if it has none.
pub fn version(meta: Option<&Meta>) -> u64 {
    meta.and_then(|meta| meta.version).unwrap_or_default().index
}

type Labels<'o> = BTreeMap<&'o str, Cow<'o, str>>;

fn labels(annotations: Option<&Annotations>) -> Labels<'_> {
    annotations.map(|annotations| shortened(&annotations.labels)).unwrap_or_default()
}

fn shortened(labels: &BTreeMap<String, String>) -> Labels<'_> {
    labels.iter().take(LABELS_MAX).map(|(key, value)| (key.as_str(), brief(value))).collect()
}

/// The fields that all named objects have.
#[derive(Serialize)]
struct Head<'o> {
    name: &'o str,
    stack: &'o str,
    labels: Labels<'o>,
    created: i64,
    updated: i64,
}

fn head<'o>(annotations: Option<&'o Annotations>, meta: Option<&Meta>) -> Head<'o> {
    let stack = annotations.and_then(|annotations| annotations.labels.get(STACK_LABEL));
    Head {
        name: annotations.map_or("", |annotations| &annotations.name),
        stack: stack.map_or("", String::as_str),
        labels: labels(annotations),
        created: ms(meta.and_then(|meta| meta.created_at.as_ref())),
        updated: ms(meta.and_then(|meta| meta.updated_at.as_ref())),
    }
}

/// Builds the row of a node. The expiry of its certificate also shows when that was last renewed.
pub fn node(node: &Node, daemon: Option<String>) -> impl Serialize + '_ {
    #[derive(Serialize)]
    struct Row<'n> {
        #[serde(flatten)]
        head: Head<'n>,
        state: &'static str,
        message: Cow<'n, str>,
        level: &'static str,
        text: &'static str,
        is_simulated: bool,
        availability: &'static str,
        role: &'static str,
        /// Whether the managers have issued it a certificate, and granted it that role.
        is_certified: bool,
        address: &'n str,
        engine: &'n str,
        platform: String,
        cpu: i64,
        memory: i64,
        engine_labels: Labels<'n>,
        certificate_until: i64,
        /// The ID of its paired daemon, which events from before the pairing have.
        #[serde(skip_serializing_if = "Option::is_none")]
        daemon: Option<String>,
    }
    let description = node.description.as_ref();
    let engine = description.and_then(|description| description.engine.as_ref());
    let resources = description.and_then(|description| description.resources.as_ref());
    let platform = description.and_then(|description| description.platform.as_ref());
    let status = node.status.as_ref();
    let mut head =
        head(node.spec.as_ref().and_then(|s| s.annotations.as_ref()), node.meta.as_ref());
    head.name = description.map_or("", |description| &description.hostname);
    let desired = node.spec.as_ref().map_or(NodeRole::Worker, |spec| spec.desired_role());
    let (level, text) = node_status(node);
    let certificate_until =
        node.certificate.as_ref().map_or(0, |issued| until(&issued.certificate));
    Row {
        head,
        daemon,
        state: words::node_state(node),
        message: status.map_or("".into(), |status| brief(&status.message)),
        level,
        text,
        is_simulated: is_simulated(node),
        availability: words::availability(node),
        role: words::role(desired),
        is_certified: certificate_until > 0 && node.role() == desired,
        address: status.map_or("", |status| &status.addr),
        engine: engine.map_or("", |engine| &engine.engine_version),
        platform: platform.map(|p| format!("{}/{}", p.os, p.architecture)).unwrap_or_default(),
        cpu: resources.map_or(0, |resources| resources.nano_cpus),
        memory: resources.map_or(0, |resources| resources.memory_bytes),
        engine_labels: engine.map(|engine| shortened(&engine.labels)).unwrap_or_default(),
        certificate_until,
    }
}

/// Returns the class and the words for the stored state and the availability of a node.
fn node_status(node: &Node) -> (&'static str, &'static str) {
    let availability = node.spec.as_ref().map(NodeSpec::availability).unwrap_or_default();
    match (node.status.as_ref().map(|status| status.state()).unwrap_or_default(), availability) {
        (State::Down | State::Disconnected, _) => ("bad", words::node_state(node)),
        _ if held_reason(node).is_some() => ("warn", "silent"),
        (State::Unknown, _) => ("busy", words::node_state(node)),
        _ if Drain::of(node).is_some() => ("off", "draining"),
        (_, Availability::Drain) => ("off", "drained"),
        (_, Availability::Pause) => ("off", "paused"),
        (_, Availability::Active) => ("ok", "ready"),
    }
}

/// Returns the expiry time of the first certificate in a PEM text, or 0 if there is none.
fn until(pem: &[u8]) -> i64 {
    let parsed = skep_ca::certificate::Certificate::from_pem(pem).unwrap_or_default();
    parsed.first().map_or(0, |certificate| unix_ms(certificate.not_after))
}

#[derive(Serialize)]
struct Port {
    published: u32,
    target: u32,
    protocol: &'static str,
    mode: &'static str,
}

fn port(port: &PortConfig) -> Port {
    Port {
        published: port.published_port,
        target: port.target_port,
        protocol: words::protocol(port.protocol()),
        mode: words::publish_mode(port.publish_mode()),
    }
}

/// A service.
pub fn service(service: &Service) -> impl Serialize + '_ {
    #[derive(Serialize)]
    struct Row<'s> {
        #[serde(flatten)]
        head: Head<'s>,
        mode: &'static str,
        /// Tasks that should run; of a job those that should complete; `null` where it follows from
        /// the nodes.
        replicas: Option<u64>,
        image: &'s str,
        /// Version of the spec; tasks have it too.
        version: u64,
        previous_version: u64,
        has_previous: bool,
        scheduled: bool,
        has_health_check: bool,
        /// Whether its tasks keep data on their nodes.
        has_local_data: bool,
        cpu: i64,
        memory: i64,
        constraints: &'s [String],
        networks: Vec<&'s str>,
        secrets: Vec<&'s str>,
        configs: Vec<&'s str>,
        ports: Vec<Port>,
        update: Option<Update<'s>>,
    }
    #[derive(Serialize)]
    struct Update<'s> {
        phase: &'static str,
        state: &'static str,
        message: Cow<'s, str>,
        started: i64,
        completed: i64,
    }
    static NOTHING: std::sync::LazyLock<TaskSpec> = std::sync::LazyLock::new(TaskSpec::default);
    let spec = service.spec.as_ref();
    let task: &TaskSpec = spec.and_then(|spec| spec.task.as_deref()).unwrap_or(&NOTHING);
    let container = task.container();
    let mode = spec.and_then(|spec| spec.mode.as_ref());
    let reserved = reservations(task).cloned().unwrap_or_default();
    let checks = container.and_then(|container| container.healthcheck.as_ref());
    let index = |version: &Option<skep_proto::swarmkit::Version>| version.unwrap_or_default().index;
    Row {
        head: head(spec.and_then(|spec| spec.annotations.as_ref()), service.meta.as_ref()),
        mode: words::mode(mode),
        replicas: match mode {
            Some(Mode::Replicated(replicated)) => Some(replicated.replicas),
            Some(Mode::ReplicatedJob(job)) => Some(job.total_completions),
            Some(Mode::Global(_) | Mode::GlobalJob(_)) => None,
            None => Some(1),
        },
        image: image(task),
        version: index(&service.spec_version),
        previous_version: index(&service.previous_spec_version),
        has_previous: service.previous_spec.is_some(),
        scheduled: skep_objects::service::cron::is_scheduled(service),
        has_local_data: skep_proto::local_data::needs_local_data(service),
        has_health_check: checks.is_some_and(|c| c.test.first().is_some_and(|test| test != "NONE")),
        cpu: reserved.nano_cpus,
        memory: reserved.memory_bytes,
        constraints: task.placement.as_ref().map_or(&[], |placement| &placement.constraints),
        networks: task.networks.iter().map(|network| network.target.as_str()).collect(),
        secrets: container
            .map(|c| c.secrets.iter().map(|secret| secret.secret_id.as_str()).collect())
            .unwrap_or_default(),
        configs: container
            .map(|c| c.configs.iter().map(|config| config.config_id.as_str()).collect())
            .unwrap_or_default(),
        ports: service.endpoint.iter().flat_map(|endpoint| &endpoint.ports).map(port).collect(),
        update: service.update_status.as_ref().map(|update| Update {
            phase: update_phase(service),
            state: words::update_state(update.state()),
            message: brief(&update.message),
            started: ms(update.started_at.as_ref()),
            completed: ms(update.completed_at.as_ref()),
        }),
    }
}

/// Returns the phase of a service's update as pages show it, or an empty string if none is under
/// way.
fn update_phase(service: &Service) -> &'static str {
    match UpdatePhase::of(service) {
        UpdatePhase::None | UpdatePhase::Completed | UpdatePhase::RolledBack => "",
        UpdatePhase::CanaryStarting | UpdatePhase::CanaryHolding | UpdatePhase::AwaitsPromotion => {
            "canary update"
        }
        UpdatePhase::Updating => "updating",
        UpdatePhase::RollingBack => "rolling back",
        UpdatePhase::Failed => "update paused",
        UpdatePhase::RollbackFailed => "rollback paused",
    }
}

/// A task, as a list: there can be tens of thousands. `types.js` names the elements.
pub fn task(task: &TaskSummary) -> impl Serialize + '_ {
    (
        &task.service_id,
        task.slot,
        &task.node_id,
        task.state,
        task.desired_state,
        ms(task.since.as_ref()),
        task.spec_version,
        &task.image,
        task.reserved_nano_cpus,
        task.reserved_memory_bytes,
        brief(&task.reason),
    )
}

pub fn phase(task: &TaskSummary) -> Phase {
    let state = task.state;
    if task.desired_state > TaskState::Complete as i32 || state > TaskState::Running as i32 {
        Phase::Ended
    } else if state == TaskState::Running as i32 {
        Phase::Running
    } else if state < TaskState::Assigned as i32 {
        Phase::Waiting
    } else {
        Phase::Starting
    }
}

/// Builds the timeline entry of a failed task. Returns `None` if the task has not failed.
pub fn failure(task: &TaskSummary) -> Option<(String, impl Serialize + '_)> {
    #[derive(Serialize)]
    struct Row<'t> {
        at: i64,
        kind: &'static str,
        action: &'static str,
        id: &'t str,
        service: &'t str,
        slot: u64,
        node: &'t str,
        error: Cow<'t, str>,
    }
    if !matches!(task.state(), TaskState::Failed | TaskState::Rejected) {
        return None;
    }
    let at = ms(task.since.as_ref());
    let row = Row {
        at,
        kind: "task",
        action: words::task_state(task.state()),
        id: &task.id,
        service: &task.service_id,
        slot: task.slot,
        node: &task.node_id,
        error: brief(&task.reason),
    };
    Some((format!("{at:015} {}", task.id), row))
}

/// A network.
pub fn network(network: &Network) -> impl Serialize + '_ {
    #[derive(Serialize)]
    struct Row<'n> {
        #[serde(flatten)]
        head: Head<'n>,
        driver: &'n str,
        ingress: bool,
        attachable: bool,
        internal: bool,
    }
    let spec = network.spec.as_ref();
    let driver = network.driver_state.as_ref().or(spec.and_then(|s| s.driver_config.as_ref()));
    Row {
        head: head(spec.and_then(|spec| spec.annotations.as_ref()), network.meta.as_ref()),
        driver: driver.map_or("", |driver| &driver.name),
        ingress: spec.is_some_and(|spec| spec.ingress),
        attachable: spec.is_some_and(|spec| spec.attachable),
        internal: spec.is_some_and(|spec| spec.internal),
    }
}

/// A secret, without its data.
pub fn secret(secret: &Secret) -> impl Serialize + '_ {
    let annotations = secret.spec.as_ref().and_then(|spec| spec.annotations.as_ref());
    head(annotations, secret.meta.as_ref())
}

/// A config, without its data.
pub fn config(config: &Config) -> impl Serialize + '_ {
    let annotations = config.spec.as_ref().and_then(|spec| spec.annotations.as_ref());
    head(annotations, config.meta.as_ref())
}

/// Builds the row with the swarm's settings, without tokens and keys.
pub fn cluster(cluster: &Cluster) -> impl Serialize + use<> {
    #[derive(Serialize)]
    struct Row {
        created: i64,
        root_until: i64,
        rotates_root: bool,
        is_locked: bool,
        address_pools: Vec<String>,
    }
    let root = cluster.root_ca.as_ref();
    let encryption = cluster.spec.as_ref().and_then(|spec| spec.encryption_config.as_ref());
    Row {
        created: ms(cluster.meta.as_ref().and_then(|meta| meta.created_at.as_ref())),
        root_until: root.map_or(0, |root| until(&root.ca_cert)),
        rotates_root: root.is_some_and(|root| root.root_rotation.is_some()),
        is_locked: encryption.is_some_and(|encryption| encryption.auto_lock_managers),
        address_pools: cluster.default_address_pool.clone(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_proto::swarmkit::{
        ContainerSpec, ReplicatedService, SecretSpec, ServiceSpec, Task, TaskStatus,
        WatchActionKind, task_spec::Runtime,
    };

    use super::*;

    fn task_in(state: TaskState, desired: TaskState, err: &str) -> TaskSummary {
        let mut status =
            TaskStatus { err: err.into(), message: "said".into(), ..Default::default() };
        status.set_state(state);
        let mut task = Task { id: "t".into(), status: Some(status), ..Default::default() };
        task.set_desired_state(desired);
        TaskSummary::of(&task, WatchActionKind::WatchActionUpdate)
    }

    #[test]
    fn a_task_counts_in_the_phase_that_people_see() {
        use TaskState::{Complete, Failed, New, Pending, Preparing, Running, Shutdown};
        for (state, desired, expected) in [
            (New, Running, Phase::Waiting),
            (Pending, Running, Phase::Waiting),
            (Preparing, Running, Phase::Starting),
            (Running, Running, Phase::Running),
            (Running, Complete, Phase::Running),
            (Running, Shutdown, Phase::Ended),
            (Failed, Running, Phase::Ended),
        ] {
            assert_eq!(phase(&task_in(state, desired, "")), expected, "{state:?} {desired:?}");
        }
    }

    #[test]
    fn a_task_says_why_it_waits_or_failed() {
        let said = |task_: &TaskSummary| serde_json::to_value(task(task_)).unwrap()[10].clone();
        assert_eq!(said(&task_in(TaskState::Pending, TaskState::Running, "")), "said");
        assert_eq!(said(&task_in(TaskState::Running, TaskState::Running, "")), "");
        let failed = task_in(TaskState::Failed, TaskState::Running, "exit 1");
        assert_eq!(said(&failed), "exit 1");
        let (key, row) = failure(&failed).unwrap();
        assert_eq!(key, "000000000000000 t");
        assert_eq!(serde_json::to_value(row).unwrap()["error"], "exit 1");
        assert!(failure(&task_in(TaskState::Running, TaskState::Running, "")).is_none());
    }

    #[test]
    fn neither_data_nor_variables_are_in_a_row() {
        let annotations = Annotations { name: "s".into(), ..Default::default() };
        let spec = SecretSpec {
            annotations: Some(annotations.clone()),
            data: "hunter2".into(),
            ..Default::default()
        };
        let row = secret(&Secret { spec: Some(spec), ..Default::default() }).serialize_to_text();
        assert!(row.contains("\"name\":\"s\"") && !row.contains("hunter2"), "{row}");
        let container = ContainerSpec {
            image: "nginx:1@sha256:00".into(),
            env: vec!["PASSWORD=hunter2".into()],
            ..Default::default()
        };
        let template =
            TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() };
        let spec = ServiceSpec {
            annotations: Some(annotations),
            task: Some(template.into()),
            mode: Some(Mode::Replicated(ReplicatedService { replicas: 3 })),
            ..Default::default()
        };
        let row = service(&Service { spec: Some(spec), ..Default::default() }).serialize_to_text();
        assert!(row.contains("\"image\":\"nginx:1\"") && !row.contains("hunter2"), "{row}");
    }

    trait ToText: Serialize + Sized {
        fn serialize_to_text(&self) -> String {
            json!(self).to_string()
        }
    }
    impl<T: Serialize> ToText for T {}

    #[test]
    fn long_texts_are_cut() {
        assert_eq!(brief("short"), "short");
        let cut = brief(&"ä".repeat(TEXT_CHARS_MAX + 1)).into_owned();
        assert_eq!(cut.chars().count(), TEXT_CHARS_MAX + 1);
        assert!(cut.ends_with('…'));
    }
}
