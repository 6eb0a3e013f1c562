//! The labels and names by which other programs know the containers of Docker Compose. The tasks of
//! `skep up` keep them.

use std::collections::BTreeMap;

use skep_proto::{
    skep::ProjectRecord,
    swarmkit::{Annotations, Node, Service, Task, TaskSpec, TaskState},
    version::Release,
};
use skep_store::Tables;

use crate::{
    labels::{COMPOSE, COMPOSE_PROJECT, STACK},
    node::{is_engine, skep_version},
    service::{autoscale::replicas, one_off},
    task::{
        containers::{container_id, is_running, tasks_of},
        created_at, is_alive, state,
    },
};

/// The label with the name of a container's service in the Compose file.
pub const SERVICE_LABEL: &str = "com.docker.compose.service";
/// The label with the number of a replica.
pub const NUMBER_LABEL: &str = "com.docker.compose.container-number";
/// The labels of Compose that the container of a task gets. Compose takes a container for its own
/// only if it also has `config-hash`, or in version 1 `oneoff`, so those must never be here.
pub const KEPT_LABELS: [&str; 3] = [COMPOSE_PROJECT, SERVICE_LABEL, NUMBER_LABEL];
/// The first release that gives the labels to tasks.
const FIRST_RELEASE: &str = "0.9";

/// A service of `skep up`, under the names that Compose has for it.
#[derive(Clone, Copy)]
struct ComposeService<'s> {
    project: &'s str,
    /// The name in the Compose file.
    key: &'s str,
    /// The name in the swarm.
    name: &'s str,
    task: &'s TaskSpec,
}

impl<'s> ComposeService<'s> {
    /// Returns `None` for other services, and for one-off jobs, which must get no requests.
    fn new(service: Option<&'s Annotations>, task: Option<&'s TaskSpec>) -> Option<Self> {
        let is_lasting = one_off::of(service).is_none();
        let service = service.filter(|it| it.labels.contains_key(COMPOSE) && is_lasting)?;
        let (project, task) = (service.labels.get(STACK)?.as_str(), task?);
        let suffix = service.name.strip_prefix(project)?.strip_prefix('_')?;

        // The name in the swarm has dashes for the dots of the key, which is also an alias.
        let mut aliases = task.networks.iter().flat_map(|network| &network.aliases);
        let dotted = aliases.find(|alias| alias.contains('.') && alias.replace('.', "-") == suffix);
        let key = dotted.map_or(suffix, String::as_str);
        Some(ComposeService { project, key, name: &service.name, task })
    }

    fn of(service: &'s Service) -> Option<Self> {
        let spec = service.spec.as_ref()?;
        ComposeService::new(spec.annotations.as_ref(), spec.task.as_deref())
    }

    /// Returns the number in a default name such as `shop-db-1`, or `shop_db_1` of version 1.
    fn number_in(&self, name: &str) -> Option<u64> {
        ['-', '_'].into_iter().find_map(|separator| {
            let rest = name.strip_prefix(self.project)?.strip_prefix(separator)?;
            rest.strip_prefix(self.key)?.strip_prefix(separator)?.parse().ok()
        })
    }

    /// Whether this is its `container_name`, or the name of a container that it has replaced.
    fn has_name(&self, name: &str, record: &ProjectRecord) -> bool {
        let adopted = record.adoption.as_ref().and_then(|it| it.containers.get(self.name));
        let written = record.container_names.get(self.name).map(String::as_str);
        adopted.is_some_and(|containers| containers.names.iter().any(|it| it == name))
            || written.or_else(|| self.container_name_in_aliases()) == Some(name)
    }

    /// Finds the `container_name` of a service whose record is from 0.8, and lacks it. It is the
    /// alias that follows the key on each network, unless that is the host name.
    fn container_name_in_aliases(&self) -> Option<&'s str> {
        let mut following = self.task.networks.iter().map(|network| {
            let mut from_key = network.aliases.iter().skip_while(|alias| *alias != self.key);
            from_key.nth(1).map(String::as_str)
        });
        let name = following.next()??;
        let is_host_name = self.task.container()?.hostname == name;
        (!is_host_name && following.all(|other| other == Some(name))).then_some(name)
    }
}

/// Returns the [`KEPT_LABELS`] of a task with their values, or `None` if it gets none.
pub fn labels_of(task: &Task) -> Option<impl Iterator<Item = (&'static str, String)> + use<>> {
    let service = ComposeService::new(task.service_annotations.as_ref(), task.spec.as_deref())?;
    let values = [service.project.into(), service.key.into(), task.slot.max(1).to_string()];
    Some(KEPT_LABELS.into_iter().zip(values))
}

/// Whether tasks would lack these labels while this manager leads.
pub fn drops_labels(manager: &Node) -> bool {
    let release = skep_version(manager).and_then(Release::parse);
    is_engine(manager) || release.is_some() && release < Release::parse(FIRST_RELEASE)
}

/// Finds the task whose container would have this name under Compose. Returns several if the name
/// is ambiguous. `record_of` reads the record of a project.
pub fn by_name<'t>(
    tables: &'t Tables,
    name: &str,
    record_of: impl Fn(&str) -> ProjectRecord,
) -> Vec<&'t Task> {
    let services = tables.all::<Service>().map(|service| &**service);
    let services = Vec::from_iter(services.filter_map(|it| Some((it, ComposeService::of(it)?))));

    // A default name comes first, so that no other project can take it with a `container_name`.
    let numbered = services.iter().filter_map(|(it, names)| Some((*it, names.number_in(name)?)));
    let mut meant = Vec::from_iter(numbered);
    if meant.is_empty() && !name.is_empty() {
        let mut records = BTreeMap::new();
        for (service, names) in services {
            let record = records.entry(names.project).or_insert_with(|| record_of(names.project));
            meant.extend(names.has_name(name, record).then_some((service, 1)));
        }
    }

    // If one of several services has no container now, the name does not pass to the others.
    let tasks = meant.into_iter().map(|(service, number)| replica(tables, service, number));
    let tasks = Vec::from_iter(tasks);
    if tasks.iter().any(Vec::is_empty) { Vec::new() } else { tasks.concat() }
}

/// Returns the current task of a replica, or else its last one, whose log may be wanted. A global
/// service has one for each node on which it runs.
fn replica<'t>(tables: &'t Tables, service: &Service, number: u64) -> Vec<&'t Task> {
    // The only replica of a service can have any slot.
    let has_several = service.spec.as_ref().and_then(replicas) > Some(1);
    let mut tasks = Vec::from_iter(tasks_of(tables, service).filter(|task| {
        let is_meant = if has_several { task.slot == number } else { number == 1 };
        is_meant && state(task) >= TaskState::Starting as i32 && container_id(task).is_some()
    }));
    tasks.sort_by_key(|task| (is_alive(task), is_running(task), created_at(task)));

    let Some(best) = tasks.pop() else { return Vec::new() };
    tasks.retain(|task| best.slot == 0 && is_alive(task) && task.node_id != best.node_id);
    tasks.push(best);
    tasks
}

#[cfg(test)]
mod tests {
    use skep_proto::{
        skep::project_record::{Adoption, adoption::Containers},
        swarmkit::{
            ContainerSpec, ContainerStatus, NetworkAttachmentConfig, ReplicatedService,
            ServiceSpec, TaskStatus, service_spec::Mode, task_spec::Runtime,
            task_status::RuntimeStatus,
        },
    };
    use skep_store::{Store, solo::lead_alone};

    use super::*;
    use crate::labels::RUN;

    /// Builds a service of the stack before the `_`, with these aliases.
    fn spec(name: &str, aliases: &[&str], replicas: u64) -> ServiceSpec {
        let labels = [(COMPOSE, "true"), (STACK, name.split('_').next().unwrap())];
        let labels = labels.map(|(key, value)| (key.into(), value.into())).into();
        let aliases = aliases.iter().map(|alias| (*alias).to_owned()).collect();
        let container = ContainerSpec { hostname: "host".into(), ..Default::default() };
        let task = TaskSpec {
            runtime: Some(Runtime::Container(container)),
            networks: vec![NetworkAttachmentConfig { aliases, ..Default::default() }],
            ..Default::default()
        };
        ServiceSpec {
            annotations: Some(Annotations { name: name.into(), labels, ..Default::default() }),
            task: Some(task.into()),
            mode: Some(Mode::Replicated(ReplicatedService { replicas })),
            ..Default::default()
        }
    }

    fn task(spec: &ServiceSpec, slot: u64, state: TaskState) -> Task {
        let container = ContainerStatus { container_id: "1234".into(), ..Default::default() };
        let runtime_status = Some(RuntimeStatus::Container(container));
        Task {
            slot,
            spec: spec.task.clone(),
            service_annotations: spec.annotations.clone(),
            desired_state: state.into(),
            status: Some(TaskStatus { state: state.into(), runtime_status, ..Default::default() }),
            ..Default::default()
        }
    }

    #[test]
    fn a_task_gets_the_project_the_key_and_its_number_unless_it_is_a_one_off_job() {
        let mut spec = spec("shop_api-v2", &["api.v2"], 2);
        let values = |spec: &ServiceSpec| {
            let labels = labels_of(&task(spec, 2, TaskState::Running))?;
            Some(Vec::from_iter(labels.map(|(_, value)| value)).join(" "))
        };
        assert_eq!(values(&spec).unwrap(), "shop api.v2 2");

        spec.annotations.as_mut().unwrap().labels.insert(RUN.into(), "shop_api".into());
        assert_eq!(values(&spec), None);
    }

    #[tokio::test]
    async fn a_name_means_only_the_task_that_would_have_it_under_compose() {
        let store = Store::system();
        let _leader = lead_alone(&store);
        let (running, ended) = (TaskState::Running, TaskState::Shutdown);
        let services = [
            (spec("shop_web", &["web"], 2), vec![(1, running), (2, running), (2, ended)]),
            (spec("shop_db", &["db"], 1), vec![(3, running)]),
            (spec("shop_mail", &["mail", "link"], 1), vec![(1, ended)]),
            (spec("blog_db", &["own", "db", "postgres"], 1), vec![(1, running)]),
            (spec("blog_app", &["app", "host"], 1), vec![(1, running)]),
            (spec("team_a", &["a", "shop-db-1"], 1), vec![(1, running)]),
            (spec("team_b", &["b", "twice"], 1), vec![(1, running)]),
            (spec("test_b", &["b", "twice"], 1), vec![(1, running)]),
            (spec("team_c", &["c", "idle"], 1), vec![(1, running)]),
            (spec("test_c", &["c", "idle"], 1), vec![]),
        ];
        for (id, (spec, tasks)) in services.into_iter().enumerate() {
            for (at, (slot, state)) in tasks.into_iter().enumerate() {
                let (id, service_id) = (format!("{id}x{at}"), id.to_string());
                let task = Task { id, service_id, ..task(&spec, slot, state) };
                store.update(|tx| tx.create(task)).await.unwrap();
            }
            let service = Service { id: id.to_string(), spec: Some(spec), ..Default::default() };
            store.update(|tx| tx.create(service)).await.unwrap();
        }
        let adopted = [("shop_mail".into(), Containers { names: vec!["postfix".into()] })];
        let record = ProjectRecord {
            container_names: [("shop_db".into(), "db".into()), ("shop_mail".into(), "".into())]
                .into(),
            adoption: Some(Adoption { containers: adopted.into(), ..Default::default() }),
            ..Default::default()
        };

        for (name, expected) in [
            ("shop-web-2", "0x1"),
            ("shop_web_1", "0x0"),
            ("shop-db-1", "1x0"),
            ("db", "1x0"),
            ("postfix", "2x0"),
            ("postgres", "3x0"),
            ("twice", "6x0 7x0"),
        ]
        .into_iter()
        .chain(["shop-db-2", "web", "link", "own", "host", "idle", ""].map(|name| (name, "")))
        {
            let view = store.view();
            let found = by_name(&view, name, |_| record.clone());
            let mut ids = Vec::from_iter(found.iter().map(|task| task.id.as_str()));
            ids.sort_unstable();
            assert_eq!(ids.join(" "), expected, "{name}");
        }
    }
}
