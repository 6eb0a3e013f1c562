//! Records the containers and specs from before the first change, and compares the swarm with them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use skep_ctl_base::{
    connect::Connection,
    errors::Failure,
    message_json::message_json,
    objects::{Selection, Stored},
};
use skep_ctl_operations::{
    cluster::{TIMING_LABEL, cluster},
    diff::{Difference, differences},
    task::{Names, name},
};
use skep_deployer::{history::is_copy, payload::StoredPayload};
use skep_objects::{
    labels,
    service::{cron::is_scheduled, update_phase::UpdatePhase},
    settings::ServiceSettings,
};
use skep_proto::{
    pairing::PLACEMENT_ROLE_LABEL,
    role_constraint::as_written,
    swarmkit::{
        Cluster, Config, ListTasksRequest, Network, Node, Secret, Service, Task, TaskState,
        task_status::RuntimeStatus,
    },
};

use crate::inventory::is_skep;

/// A container that ran.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunningContainer {
    /// The name of the container's task, such as `web.1`.
    pub name: String,
    pub node: String,
    pub container: String,
    pub pid: i32,
    /// When the container started, by its node's clock.
    pub since: String,
}

/// Containers and objects at one moment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Baseline {
    /// The running containers, by task ID.
    pub containers: BTreeMap<String, RunningContainer>,
    /// Objects by kind and ID, such as `service 1f2…`, each with its name and all that was asked
    /// for.
    pub objects: BTreeMap<String, Value>,
}

/// All that a comparison looks at.
#[derive(Clone, Debug, Default)]
pub struct SwarmState {
    pub tasks: Vec<Task>,
    pub objects: BTreeMap<String, Value>,
    pub names: Names,
    /// The IDs of the services that the managers change by themselves.
    pub automatic: BTreeSet<String>,
}

impl SwarmState {
    /// Reads it from the swarm.
    pub async fn take(connection: &Connection) -> Result<SwarmState, Failure> {
        let mut objects = BTreeMap::new();
        let mut automatic = BTreeSet::new();
        list::<Service>(connection, &mut objects, |service| {
            if changes_by_itself(service) {
                automatic.insert(service.id.clone());
            }
            let mut asked =
                only(message_json("Service", &as_written(service.clone())), &["spec", "endpoint"]);
            // A copy of the service's own, which not every manager makes.
            asked["endpoint"].as_object_mut().map(|endpoint| endpoint.remove("spec"));
            Some(asked)
        })
        .await?;
        list::<Network>(connection, &mut objects, |network| {
            let asked = message_json("Network", network);
            Some(only(asked, &["spec", "driver_state", "ipam"]))
        })
        .await?;
        list::<Secret>(connection, &mut objects, |secret| {
            Some(only(message_json("Secret", secret), &["spec"]))
        })
        .await?;
        list::<Config>(connection, &mut objects, |config| {
            // The managers keep the history of stacks in configs.
            let is_history = is_copy(&StoredPayload::from(config.clone()).payload);
            (!is_history).then(|| only(message_json("Config", config), &["spec"]))
        })
        .await?;
        list::<Node>(connection, &mut objects, node_json).await?;
        let cluster = cluster(connection).await?;
        objects.insert(format!("swarm {}", cluster.id), cluster_json(cluster));

        let request = connection.request(ListTasksRequest::default());
        let tasks = connection.control().list_tasks(request).await;
        let tasks = tasks.map_err(Failure::call("list tasks"))?.into_inner().tasks;
        Ok(SwarmState { tasks, objects, automatic, names: Names::all(connection).await? })
    }

    fn is_automatic(&self, key: &str) -> bool {
        key.strip_prefix("service ").is_some_and(|id| self.automatic.contains(id))
    }

    /// Builds the baseline that later states are compared with.
    pub fn baseline(&self) -> Baseline {
        let running = |task: &&Task| {
            let state = task.status.as_ref().map_or(TaskState::New, |status| status.state());
            state == TaskState::Running
                && task.desired_state() <= TaskState::Complete
                && !self.automatic.contains(&task.service_id)
        };
        let containers = self.tasks.iter().filter(running);
        Baseline {
            containers: containers.map(|t| (t.id.clone(), container(t, &self.names))).collect(),
            objects: self
                .objects
                .clone()
                .into_iter()
                .filter(|(key, _)| !self.is_automatic(key))
                .collect(),
        }
    }
}

/// Whether the managers scale the service, end its runs, or promote or abort its canary.
fn changes_by_itself(service: &Service) -> bool {
    let is_autoscaled =
        matches!(ServiceSettings::of_service(service).autoscale_policy(), Ok(Some(_)));
    let has_canary = labels::has(service, labels::CANARY) && !UpdatePhase::of(service).has_ended();
    is_autoscaled || is_scheduled(service) || has_canary
}

async fn list<S: Stored>(
    connection: &Connection,
    objects: &mut BTreeMap<String, Value>,
    mut asked: impl FnMut(&S) -> Option<Value>,
) -> Result<(), Failure> {
    let found = S::list(connection, Selection::default()).await;
    let found = found.map_err(Failure::call(format!("list {}s", S::NOUN)))?;
    objects.extend(
        found
            .iter()
            .filter_map(|object| Some((format!("{} {}", S::NOUN, object.id()), asked(object)?))),
    );
    Ok(())
}

/// Converts a node to JSON without its role, which a takeover changes. Returns `None` for Skep's
/// own nodes, which a takeover adds and removes.
fn node_json(node: &Node) -> Option<Value> {
    if is_skep(node) {
        return None;
    }
    let mut node = node.clone();
    if let Some(annotations) = node.spec.as_mut().and_then(|spec| spec.annotations.as_mut()) {
        annotations.labels.remove(PLACEMENT_ROLE_LABEL);
    }
    let mut asked = only(message_json("Node", &node), &["spec"]);
    if let Some(spec) = asked.get_mut("spec").and_then(Value::as_object_mut) {
        spec.remove("desired_role");
    }
    Some(asked)
}

/// Converts the cluster to JSON, without the fields that a takeover changes.
fn cluster_json(mut cluster: Cluster) -> Value {
    if let Some(annotations) = cluster.spec.as_mut().and_then(|spec| spec.annotations.as_mut()) {
        annotations.labels.remove(TIMING_LABEL);
    }
    only(message_json("Cluster", &cluster), &["spec"])
}

fn only(mut object: Value, fields: &[&str]) -> Value {
    if let Some(object) = object.as_object_mut() {
        object.retain(|name, _| fields.contains(&name.as_str()));
    }
    object
}

fn container(task: &Task, names: &Names) -> RunningContainer {
    let status = task.status.clone().unwrap_or_default();
    let RuntimeStatus::Container(container) =
        status.runtime_status.unwrap_or(RuntimeStatus::Container(Default::default()));
    RunningContainer {
        name: name(task, names),
        node: names.of(&task.node_id).to_owned(),
        container: container.container_id,
        pid: container.pid,
        since: status.timestamp.as_ref().map(ToString::to_string).unwrap_or_default(),
    }
}

/// The state of a container compared with the baseline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ContainerOutcome {
    /// The container is still running.
    Runs,
    /// The container exited with this code, without having been told to stop.
    Ended(i32),
    /// The managers told it to stop.
    Stopped,
    /// The task has another container or process.
    Replaced(RunningContainer),
    /// The managers gave its task up with its node.
    Lost,
    /// The task was deleted, so the outcome is unknown.
    Unknown,
}

/// The result of a comparison with the baseline.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Comparison {
    /// Containers that run on.
    pub running: usize,
    /// Containers that ended by themselves, in a line each. No reason to stop.
    pub ended: Vec<String>,
    /// One line for each difference.
    pub different: Vec<String>,
}

/// Compares the current state with the baseline. New objects and containers are ignored.
pub fn compare(before: &Baseline, now: &SwarmState) -> Comparison {
    let mut found = Comparison::default();
    let tasks: BTreeMap<&str, &Task> = now.tasks.iter().map(|t| (t.id.as_str(), t)).collect();
    for (id, container) in &before.containers {
        let outcome = outcome(container, tasks.get(id.as_str()).copied(), &now.names);
        let RunningContainer { name, node, container: id, .. } = container;
        let id = skep_ctl_base::output::short_id(id);
        let what = format!("container {id} of {name} on {node}");
        match outcome {
            ContainerOutcome::Runs => found.running += 1,
            ContainerOutcome::Ended(code) => found.ended.push(format!("{what} ended with exit code {code}")),
            ContainerOutcome::Stopped => found.different.push(format!("{what} was told to stop")),
            ContainerOutcome::Replaced(new) => found.different.push(format!(
                "{what} was replaced: now {} with process {}, running since {}",
                skep_ctl_base::output::short_id(&new.container),
                new.pid,
                new.since
            )),
            ContainerOutcome::Lost => found.different.push(format!("{what} was given up with its node")),
            ContainerOutcome::Unknown => found.different.push(format!(
                "{what} is gone, and so is its task: it may have ended by itself or have been removed"
            )),
        }
    }
    for (id, old) in &before.objects {
        let Some(new) = now.objects.get(id) else {
            found.different.push(format!("{} is gone", title(id, old)));
            continue;
        };
        if now.is_automatic(id) {
            continue;
        }
        // Skep allocates networks that stock managers cannot, such as those with IPv6.
        let is_first_allocation = id.starts_with("network ") && old["driver_state"].is_null();
        let changes = if is_first_allocation {
            differences(&old["spec"], &new["spec"])
        } else {
            differences(old, new)
        };
        found.different.extend(
            changes.iter().map(|change| format!("{}: {}", title(id, old), shortened(change))),
        );
    }
    found
}

fn outcome(before: &RunningContainer, task: Option<&Task>, names: &Names) -> ContainerOutcome {
    let Some(task) = task else { return ContainerOutcome::Unknown };
    let now = container(task, names);
    let status = task.status.clone().unwrap_or_default();
    match status.state() {
        TaskState::Running => {
            // The time is not compared: an engine reports a new one when another manager sends it
            // the same task.
            let same = (&now.container, now.pid) == (&before.container, before.pid);
            if same { ContainerOutcome::Runs } else { ContainerOutcome::Replaced(now) }
        }
        TaskState::Complete | TaskState::Failed => {
            let code = match &status.runtime_status {
                Some(RuntimeStatus::Container(container)) => container.exit_code,
                None => 0,
            };
            ContainerOutcome::Ended(code)
        }
        TaskState::Orphaned => ContainerOutcome::Lost,
        _ => ContainerOutcome::Stopped,
    }
}

/// An object's kind and name.
fn title(key: &str, object: &Value) -> String {
    let (kind, id) = key.split_once(' ').unwrap_or((key, ""));
    let name = object["spec"]["annotations"]["name"].as_str().unwrap_or(id);
    format!("{kind} {name}")
}

/// Maximum length of the line for one difference.
const LINE_CHARS_MAX: usize = 200;

fn shortened(difference: &Difference) -> String {
    let line = difference.line();
    match line.char_indices().nth(LINE_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_proto::{prost_types::Timestamp, swarmkit::*};

    use super::*;

    fn task(state: TaskState, container: &str, pid: i32, seconds: i64) -> Task {
        let status = ContainerStatus { container_id: container.into(), pid, exit_code: 7 };
        Task {
            id: "t1".into(),
            slot: 1,
            service_id: "web".into(),
            node_id: "n1".into(),
            desired_state: TaskState::Running.into(),
            status: Some(TaskStatus {
                state: state.into(),
                timestamp: Some(Timestamp { seconds, nanos: 0 }),
                runtime_status: Some(task_status::RuntimeStatus::Container(status)),
                ..TaskStatus::default()
            }),
            ..Task::default()
        }
    }

    fn state_of(tasks: Vec<Task>) -> SwarmState {
        SwarmState { tasks, ..SwarmState::default() }
    }

    #[test]
    fn the_outcome_of_a_container_is_derived_from_its_task() {
        let before = state_of(vec![task(TaskState::Running, "c1", 10, 5)]).baseline();
        let line = |text: &str| format!("container c1 of web.1 on n1 {text}");
        let different =
            |text: &str| Comparison { different: vec![line(text)], ..Comparison::default() };
        let ended =
            Comparison { ended: vec![line("ended with exit code 7")], ..Comparison::default() };

        let table = [
            (
                Some(task(TaskState::Running, "c1", 10, 5)),
                Comparison { running: 1, ..Comparison::default() },
            ),
            (
                Some(task(TaskState::Running, "c1", 10, 9)),
                Comparison { running: 1, ..Comparison::default() },
            ),
            (
                Some(task(TaskState::Running, "c2", 11, 9)),
                different(
                    "was replaced: now c2 with process 11, running since 1970-01-01T00:00:09Z",
                ),
            ),
            (
                Some(task(TaskState::Running, "c1", 11, 9)),
                different(
                    "was replaced: now c1 with process 11, running since 1970-01-01T00:00:09Z",
                ),
            ),
            (Some(task(TaskState::Complete, "c1", 10, 9)), ended.clone()),
            (Some(task(TaskState::Failed, "c1", 10, 9)), ended),
            (Some(task(TaskState::Shutdown, "c1", 10, 9)), different("was told to stop")),
            (Some(task(TaskState::Orphaned, "c1", 10, 9)), different("was given up with its node")),
            (
                None,
                different(
                    "is gone, and so is its task: it may have ended by itself or have been removed",
                ),
            ),
        ];

        for (now, expected) in table {
            let found = compare(&before, &state_of(now.clone().into_iter().collect()));
            assert_eq!(found, expected, "{now:?}");
        }
    }

    #[test]
    fn only_what_runs_and_is_to_run_is_expected_to_run_on() {
        let stopping = Task {
            desired_state: TaskState::Shutdown.into(),
            ..task(TaskState::Running, "c1", 10, 5)
        };
        let tasks = vec![stopping, task(TaskState::Failed, "c2", 11, 5)];
        assert!(state_of(tasks).baseline().containers.is_empty());
    }

    #[test]
    fn objects_are_compared_field_by_field() {
        let object = |name: &str, image: &str| json!({ "spec": { "annotations": { "name": name }, "image": image } });
        let objects = |all: &[(&str, Value)]| {
            let objects = all.iter().map(|(id, object)| ((*id).to_owned(), object.clone()));
            SwarmState { objects: objects.collect(), ..SwarmState::default() }
        };
        let before = objects(&[
            ("service s1", object("web", "nginx:1")),
            ("secret x1", object("key", "")),
            ("config c1", object("conf", &"long".repeat(100))),
        ]);
        let now = objects(&[
            ("service s1", object("web", "nginx:2")),
            ("service s2", object("new", "nginx:2")),
            ("config c1", object("conf", "short")),
        ]);
        let found = compare(&before.baseline(), &now).different;
        assert_eq!(found[1], "secret key is gone");
        assert_eq!(found[2], "service web: ~ spec.image: nginx:1 -> nginx:2");
        assert!(found[0].starts_with("config conf: ~ spec.image: longlong"), "{}", found[0]);
        assert!(found[0].chars().count() < 2 * LINE_CHARS_MAX, "{}", found[0]);
        assert_eq!(found.len(), 3, "{found:?}");
        assert_eq!(compare(&before.baseline(), &before).different, Vec::<String>::new());
    }

    #[test]
    fn replicas_that_the_autoscaler_has_set_do_not_count_as_a_difference() {
        let state = |replicas: u64, tasks| SwarmState {
            objects: [("service web".to_owned(), json!({ "spec": { "replicas": replicas } }))]
                .into(),
            automatic: ["web".to_owned()].into(),
            ..state_of(tasks)
        };
        let before = state(2, vec![task(TaskState::Running, "c1", 10, 5)]).baseline();
        assert_eq!(compare(&before, &state(1, Vec::new())), Comparison::default());
    }
}
