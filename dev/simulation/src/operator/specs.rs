//! The services and the stack that the operator runs.

use std::time::Duration;

use rand::{RngExt as _, rngs::StdRng};
use skep_agent::simulated::script;
use skep_deployer::{names::STACK_LABEL, references::container};
use skep_objects::labels;
use skep_proto::{
    skep::{DependencyCondition, ServiceDependency, StackFile, StackService},
    swarmkit::{
        port_config::PublishMode,
        service_spec::Mode,
        task_spec::Runtime,
        update_config::{FailureAction, UpdateOrder},
        *,
    },
};
use skep_store::{By, Tables};

use crate::plan::pick;

pub const NETWORK: &str = "net";
pub const SECRETS: [&str; 2] = ["password", "key"];
pub const STACK: &str = "shop";
/// The label of nodes that constraints test.
pub const ZONE_LABEL: &str = "zone";
/// Constrained services avoid nodes in this zone.
pub const AVOIDED_ZONE: &str = "far";

/// The drain delay of services that have one.
pub const DRAIN_DELAY: Duration = Duration::from_secs(3);

/// Scheduled jobs are due at the multiples of this many seconds.
pub const CRON_SECONDS: i64 = 6;

/// Scripts of tasks that run until they are stopped.
pub const WORKING_SCRIPTS: [&str; 3] =
    ["", "prepare=300ms start=200ms stop=700ms jitter=0.5", "prepare=2s start=1s stop=3s"];
const FAILING_SCRIPTS: [&str; 3] =
    ["fail=prepare", "start=500ms fail=start", "run=1s exit=1 chance=0.5"];
pub const JOB_SCRIPT: &str = "run=1500ms jitter=0.5";

pub fn named(name: &str) -> Option<Annotations> {
    Some(Annotations { name: name.into(), ..Default::default() })
}

/// A random service. Its update order never changes.
pub fn random_service(name: &str, tables: &Tables, rng: &mut StdRng) -> ServiceSpec {
    let (mode, script) = match rng.random_range(0..6) {
        0 => (Mode::Global(GlobalService {}), pick(rng, &WORKING_SCRIPTS)),
        1 => (job(rng.random_range(1..=2), rng.random_range(1..=4)), JOB_SCRIPT),
        _ => (replicated(rng.random_range(1..=4)), pick(rng, &WORKING_SCRIPTS)),
    };
    let mut spec = service(name, mode, script);

    let task = spec.task.as_mut().expect("it was just set");
    if rng.random() {
        let network = tables.find_one::<Network>(By::Name(NETWORK.into()));
        let attach = |target| NetworkAttachmentConfig { target, ..Default::default() };
        task.networks.extend(network.map(|network| attach(network.id.clone())));
    }
    if rng.random_bool(0.3) {
        task.placement
            .get_or_insert_default()
            .constraints
            .push(format!("node.labels.{ZONE_LABEL}!={AVOIDED_ZONE}"));
    }
    if rng.random_bool(0.3) {
        let reserved =
            Resources { memory_bytes: pick(rng, &[1 << 30, 3 << 29]), ..Default::default() };
        task.resources.get_or_insert_default().reservations = Some(reserved);
    }

    choose_secret(&mut spec, tables, rng);
    if rng.random_bool(0.3) {
        let (mode, published_port) = pick(
            rng,
            &[(PublishMode::Ingress, 0), (PublishMode::Ingress, 8080), (PublishMode::Host, 9090)],
        );
        let port = PortConfig {
            target_port: 80,
            published_port,
            publish_mode: mode.into(),
            ..Default::default()
        };
        spec.endpoint.get_or_insert_default().ports.push(port);
    }

    if script != JOB_SCRIPT {
        let update = random_update(rng);
        let rollback = UpdateConfig { failure_action: FailureAction::Pause.into(), ..update };
        (spec.update, spec.rollback) = (Some(update), Some(rollback));
    }
    choose_labels(&mut spec, rng);
    spec
}

/// A service whose tasks should use one CPU each.
pub fn autoscaled() -> ServiceSpec {
    let mut spec = service(crate::world::load::SERVICE, replicated(1), WORKING_SCRIPTS[1]);
    set_label(&mut spec, labels::AUTOSCALE_MAX, "20");
    set_label(&mut spec, labels::AUTOSCALE_CPU, "1");
    spec
}

/// Turns some of the features on that labels control.
fn choose_labels(spec: &mut ServiceSpec, rng: &mut StdRng) {
    let is_job = matches!(spec.mode, Some(Mode::ReplicatedJob(_)));
    let mut maybe = |chance: f64, label: &str, values: &[&str]| {
        let is_set = rng.random_bool(chance);
        if is_set {
            set_label(spec, label, pick(rng, values));
        }
        is_set
    };
    maybe(0.25, labels::STICKY, &["true"]);
    if is_job {
        if maybe(0.6, labels::CRON, &[&format!("*/{CRON_SECONDS} * * * * *")]) {
            maybe(0.6, labels::CRON_OVERLAP, &["replace", "queue"]);
            maybe(0.3, labels::CRON_TIMEOUT, &["2s", "8s"]);
            maybe(0.3, labels::CRON_MAX_LATENESS, &["2s"]);
        }
        return;
    }
    maybe(0.25, labels::DRAIN_DELAY, &[&format!("{}s", DRAIN_DELAY.as_secs())]);
    maybe(0.15, labels::PROGRESS_DEADLINE, &["15s"]);
    if maybe(0.4, labels::CANARY, &["1", "25%,50%"]) {
        maybe(0.5, labels::CANARY_PROMOTE_AFTER, &["4s"]);
    }
}

pub fn set_label(spec: &mut ServiceSpec, label: &str, value: &str) {
    spec.annotations.get_or_insert_default().labels.insert(label.into(), value.into());
}

/// A new image, which may fail, and perhaps another secret. A job runs again.
pub fn change(spec: &mut ServiceSpec, revision: u32, tables: &Tables, rng: &mut StdRng) {
    let script = match spec.mode {
        Some(Mode::ReplicatedJob(_)) => JOB_SCRIPT,
        _ if rng.random_bool(0.2) => pick(rng, &FAILING_SCRIPTS),
        _ => pick(rng, &WORKING_SCRIPTS),
    };
    set_image(spec, revision, script);
    choose_secret(spec, tables, rng);
}

/// A new image that works.
pub fn repair(spec: &mut ServiceSpec, revision: u32) {
    set_image(spec, revision, WORKING_SCRIPTS[0]);
}

/// Returns whether the spec's script makes its tasks fail or exit with a code other than 0.
pub fn is_failing(spec: Option<&TaskSpec>) -> bool {
    script::Script::of(spec).is_ok_and(|script| script.fail.is_some() || script.exit != 0)
}

pub fn replicated(replicas: u64) -> Mode {
    Mode::Replicated(ReplicatedService { replicas })
}

/// A database, a migration after it, and a web service after that. Beside them, a data group.
pub fn stack(revision: u32, rng: &mut StdRng) -> StackFile {
    let mut member = |name: &str, mode: Mode, after: Option<(&str, DependencyCondition)>| {
        let is_job = matches!(mode, Mode::ReplicatedJob(_));
        let script = if is_job { JOB_SCRIPT } else { pick(rng, &WORKING_SCRIPTS) };
        let mut spec = service(&format!("{STACK}_{name}"), mode, script);
        set_image(&mut spec, revision, script);
        spec.annotations.get_or_insert_default().labels.insert(STACK_LABEL.into(), STACK.into());
        let dependency = |(name, condition): (&str, DependencyCondition)| ServiceDependency {
            service: format!("{STACK}_{name}"),
            condition: condition.into(),
            ..Default::default()
        };
        StackService {
            spec: Some(spec),
            after: after.map(dependency).into_iter().collect(),
            ..Default::default()
        }
    };
    let services = vec![
        member("db", replicated(1), None),
        member("migrate", job(1, 1), Some(("db", DependencyCondition::Healthy))),
        member("web", replicated(2), Some(("migrate", DependencyCondition::Completed))),
    ];
    StackFile { services: [services, data_group(revision)].concat(), ..Default::default() }
}

/// A sticky writer and two readers that must have its node. All begin at the same time.
fn data_group(revision: u32) -> Vec<StackService> {
    let member = |(name, replicas, is_sticky): (&str, u64, &str)| {
        let mut spec = service(&format!("{STACK}_{name}"), replicated(replicas), "");
        set_image(&mut spec, revision, WORKING_SCRIPTS[0]);
        set_label(&mut spec, STACK_LABEL, STACK);
        set_label(&mut spec, labels::DATA_GROUP, "files");
        set_label(&mut spec, labels::STICKY, is_sticky);
        StackService { spec: Some(spec), ..Default::default() }
    };
    [("reader", 2, "false"), ("writer", 1, "true")].map(member).into()
}

pub fn is_of_stack(service: &Service) -> bool {
    let annotations = service.spec.as_ref().and_then(|spec| spec.annotations.as_ref());
    annotations.is_some_and(|annotations| annotations.labels.contains_key(STACK_LABEL))
}

pub fn job(max_concurrent: u64, total_completions: u64) -> Mode {
    Mode::ReplicatedJob(ReplicatedJob { max_concurrent, total_completions })
}

pub fn service(name: &str, mode: Mode, script: &str) -> ServiceSpec {
    let restart = RestartPolicy {
        condition: match mode {
            Mode::ReplicatedJob(_) => restart_policy::RestartCondition::OnFailure.into(),
            _ => restart_policy::RestartCondition::Any.into(),
        },
        delay: Duration::from_secs(2).try_into().ok(),
        ..Default::default()
    };
    let runtime = Some(Runtime::Container(ContainerSpec::default()));
    let task = TaskSpec { runtime, restart: Some(restart), ..Default::default() };
    let mut spec = ServiceSpec {
        annotations: named(name),
        task: Some(task.into()),
        mode: Some(mode),
        ..Default::default()
    };
    set_image(&mut spec, 0, script);
    spec
}

pub fn random_update(rng: &mut StdRng) -> UpdateConfig {
    let actions = [FailureAction::Pause, FailureAction::Continue, FailureAction::Rollback];
    UpdateConfig {
        parallelism: rng.random_range(0..=2),
        delay: Duration::from_millis(pick(rng, &[0, 500])).try_into().ok(),
        monitor: Duration::from_secs(2).try_into().ok(),
        failure_action: pick(rng, &actions).into(),
        order: pick(rng, &[UpdateOrder::StopFirst, UpdateOrder::StartFirst]).into(),
        ..Default::default()
    }
}

pub fn container_of(spec: &mut ServiceSpec) -> &mut ContainerSpec {
    spec.task.as_deref_mut().and_then(container).expect("all services run containers")
}

pub fn set_image(spec: &mut ServiceSpec, revision: u32, text: &str) {
    let container = container_of(spec);
    container.image = format!("app:{revision}");
    container.labels.insert(script::LABEL.into(), text.into());
    // A stop time above the engine's default is added to the task's assignment.
    container.stop_grace_period =
        if text == WORKING_SCRIPTS[2] { Duration::from_secs(11).try_into().ok() } else { None };
}

fn choose_secret(spec: &mut ServiceSpec, tables: &Tables, rng: &mut StdRng) {
    let name = pick(rng, &SECRETS);
    let secret = tables.find_one::<Secret>(By::Name(name.into())).filter(|_| rng.random());
    let file = FileTarget { name: name.into(), uid: "0".into(), gid: "0".into(), mode: 0o400 };
    let reference = secret.map(|secret| SecretReference {
        secret_id: secret.id.clone(),
        secret_name: name.into(),
        target: Some(secret_reference::Target::File(file)),
    });
    container_of(spec).secrets = reference.into_iter().collect();
}
