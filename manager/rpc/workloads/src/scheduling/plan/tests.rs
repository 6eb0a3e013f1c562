//! Plans as tables: what is stored and what is asked for in, what would happen out.

use std::sync::Arc;

use skep_ca::Clock;
use skep_proto::{
    lost_nodes::{LOST_AFTER_LABEL, held_message},
    skep::{
        ExplainRequest, ExplainResponse, PlanRequest, explain_request,
        scheduling_server::Scheduling,
    },
    swarmkit::{
        Annotations, ContainerSpec, Endpoint, EndpointSpec, GlobalService, JobStatus, Network,
        NetworkAttachment, NetworkSpec, PortConfig, ReplicatedJob, ReplicatedService,
        ResourceRequirements, Resources, RestartPolicy, ServiceSpec, TaskSpec, UpdateConfig,
        Version, node_status, port_config::PublishMode, restart_policy::RestartCondition,
        service_spec::Mode, task_spec::Runtime, update_config::UpdateOrder,
    },
};
use skep_raft_group::testing::TestGroup;
use skep_scheduler::testing::*;
use skep_store::{
    Store,
    solo::{Solo, lead_alone},
};
use tonic::Code;

use super::*;
use crate::scheduling::SchedulingService;

/// A store with the service on it.
struct Harness {
    store: Store,
    service: SchedulingService,
    _solo: Solo,
}

impl Harness {
    async fn of(nodes: Vec<Node>, services: Vec<Service>, tasks: Vec<Task>) -> Harness {
        let store = Store::system();
        let solo = lead_alone(&store);
        for node in nodes {
            store.update(|tx| tx.create(node)).await.unwrap();
        }
        for service in services {
            store.update(|tx| tx.create(service)).await.unwrap();
        }
        for task in tasks {
            store.update(|tx| tx.create(task)).await.unwrap();
        }
        let group = Arc::new(TestGroup::of(&["m1"]));
        let service = SchedulingService::new(store.clone(), group, Clock::system());
        Harness { store, service, _solo: solo }
    }

    async fn plan(
        &self,
        service_id: &str,
        spec: ServiceSpec,
    ) -> Result<PlanResponse, (Code, String)> {
        let before = self.store.view().version();
        let request =
            PlanRequest { service_id: service_id.into(), spec: Some(spec), ..Default::default() };
        let answer = self.service.plan(tonic::Request::new(request)).await;
        assert_eq!(self.store.view().version(), before, "a plan changes nothing");
        answer.map(tonic::Response::into_inner).map_err(|s| (s.code(), s.message().to_owned()))
    }

    async fn explain(&self, service_id: &str) -> ExplainResponse {
        let subject = Some(explain_request::Subject::ServiceId(service_id.into()));
        let answer = self.service.explain(tonic::Request::new(ExplainRequest { subject })).await;
        answer.unwrap().into_inner()
    }
}

fn set_image(spec: &mut ServiceSpec, image: &str) {
    let container = ContainerSpec { image: image.into(), ..Default::default() };
    spec.task.as_mut().unwrap().runtime = Some(Runtime::Container(container));
}

fn spec(name: &str, mode: Mode, image: &str) -> ServiceSpec {
    let task = with_spec(task("x.1"), |spec| {
        let container = ContainerSpec { image: image.into(), ..Default::default() };
        spec.runtime = Some(Runtime::Container(container));
    });
    ServiceSpec {
        annotations: Some(Annotations { name: name.into(), ..Default::default() }),
        task: task.spec,
        mode: Some(mode),
        ..Default::default()
    }
}

fn replicated(replicas: u64) -> Mode {
    Mode::Replicated(ReplicatedService { replicas })
}

fn service(id: &str, spec: ServiceSpec) -> Service {
    Service {
        id: id.into(),
        spec: Some(spec),
        spec_version: Some(Version { index: 1 }),
        ..Default::default()
    }
}

/// A running task of the service with id `web`, made of its spec.
fn running(slot: u64, node: &str, of: &Service) -> Task {
    let mut task = on(task(&format!("web.{slot}")), node, TaskState::Running);
    task.spec = of.spec.as_ref().unwrap().task.clone();
    task.slot = slot;
    task
}

/// A plan, a line each.
fn text(plan: &PlanResponse) -> Vec<String> {
    let mut lines: Vec<String> = plan
        .tasks
        .iter()
        .map(|task| {
            let to = if task.hostname.is_empty() { "-" } else { &task.hostname };
            let from = if task.from_hostname.is_empty() { "-" } else { &task.from_hostname };
            let action = task.action().as_str_name().trim_start_matches("PLANNED_ACTION_");
            format!("{} {action} {from} > {to}", task.slot)
        })
        .collect();
    lines.extend(plan.placement.iter().map(|placement| placement.summary.clone()));
    lines
}

#[tokio::test]
async fn a_plan_says_what_becomes_of_every_task_and_where_new_ones_go() {
    let web = service("web", spec("web", replicated(3), "nginx:1"));
    let three = || vec![running(1, "n1", &web), running(2, "n2", &web), running(3, "n1", &web)];
    let start_first = |spec: ServiceSpec| ServiceSpec {
        update: Some(UpdateConfig { parallelism: 1, order: 1, ..Default::default() }),
        ..spec
    };
    let reserving = |mut spec: ServiceSpec, cpus: i64| {
        let mut task = task("x.1");
        task.spec = spec.task.take();
        spec.task = skep_scheduler::testing::reserving(task, cpus * CPU, 0, vec![]).spec;
        spec
    };

    for (what, id, asked, expected) in [
        (
            "a new service is spread",
            "",
            spec("new", replicated(3), "nginx:1"),
            &["1 CREATE - > n3", "2 CREATE - > n2", "3 CREATE - > n1"][..],
        ),
        (
            "a service scaled up",
            "web",
            spec("web", replicated(4), "nginx:1"),
            &["1 KEEP n1 > n1", "2 KEEP n2 > n2", "3 KEEP n1 > n1", "4 CREATE - > n3"],
        ),
        (
            "a service scaled down",
            "web",
            spec("web", replicated(2), "nginx:1"),
            &["1 KEEP n1 > n1", "2 KEEP n2 > n2", "3 STOP n1 > -"],
        ),
        (
            "a new image replaces one after the other",
            "web",
            spec("web", replicated(3), "nginx:2"),
            &["1 REPLACE n1 > n3", "2 REPLACE n2 > n2", "3 REPLACE n1 > n1"],
        ),
        (
            "starting first, each looks for room beside the old ones",
            "web",
            start_first(spec("web", replicated(3), "nginx:2")),
            &["1 REPLACE n1 > n3", "2 REPLACE n2 > n1", "3 REPLACE n1 > n2"],
        ),
        (
            "what finds no room is said",
            "web",
            reserving(spec("web", replicated(4), "nginx:2"), 4),
            &[
                "1 REPLACE n1 > n1",
                "2 REPLACE n2 > n2",
                "3 REPLACE n1 > -",
                "4 CREATE - > n3",
                "no suitable node (insufficient resources on 3 nodes)",
            ],
        ),
        (
            "a global service is on every node that it may be on",
            "",
            spec("all", Mode::Global(GlobalService {}), "nginx:1"),
            &["0 CREATE - > n1", "0 CREATE - > n2", "0 CREATE - > n3"],
        ),
        (
            "a job begins with as many as may run at a time",
            "",
            spec(
                "job",
                Mode::ReplicatedJob(ReplicatedJob { max_concurrent: 2, total_completions: 5 }),
                "nginx:1",
            ),
            &["0 CREATE - > n3", "1 CREATE - > n2"],
        ),
    ] {
        let nodes = vec![node("n1"), node("n2"), node("n3"), drained(node("n4"))];
        let nodes = if what.contains("no room") { nodes[..3].to_vec() } else { nodes };
        let harness = Harness::of(nodes, vec![web.clone()], three()).await;
        let plan = harness.plan(id, asked).await.unwrap();
        assert_eq!(text(&plan), expected, "{what}");
    }
}

#[tokio::test]
async fn what_would_be_refused_is_refused() {
    let web = service("web", spec("web", replicated(1), "nginx:1"));
    let harness = Harness::of(vec![node("n1")], vec![web], vec![]).await;
    for (id, asked, code, expected) in [
        (
            "",
            spec("web", replicated(1), "nginx"),
            Code::AlreadyExists,
            "name conflicts with an existing object: service web already exists",
        ),
        ("gone", spec("web", replicated(1), "nginx"), Code::NotFound, "service gone not found"),
        (
            "web",
            spec("other", replicated(1), "nginx"),
            Code::Unimplemented,
            "renaming services is not supported",
        ),
        (
            "",
            spec("big", replicated(1_000_000), "nginx"),
            Code::InvalidArgument,
            "a plan for 1000000 tasks is too large; at most 200000 are planned",
        ),
    ] {
        assert_eq!(harness.plan(id, asked).await.unwrap_err(), (code, expected.to_owned()));
    }
}

#[tokio::test]
async fn a_service_is_explained_task_by_task() {
    let web = service("web", spec("web", replicated(4), "nginx:1"));
    let mut failed = on(task("web.3"), "n1", TaskState::Failed);
    failed.desired_state = TaskState::Shutdown.into();
    failed.status.as_mut().unwrap().err = "task: non-zero exit (1)".into();
    let waiting = Task {
        status: Some(TaskStatus { state: TaskState::Pending.into(), ..Default::default() }),
        ..constrained(task("web.2"), &["node.labels.zone==a"])
    };
    let lost = on(task("web.4"), "n2", TaskState::Running);
    let tasks = vec![running(1, "n1", &web), waiting, failed, lost];
    let harness = Harness::of(vec![node("n1"), down(node("n2"))], vec![web], tasks).await;
    let ask = |subject| {
        let request = tonic::Request::new(ExplainRequest { subject });
        let harness = &harness;
        async move { harness.service.explain(request).await.map(tonic::Response::into_inner) }
    };

    let answer = ask(Some(explain_request::Subject::ServiceId("web".into()))).await.unwrap();
    assert_eq!(answer.notes, ["1 of 4 replicas are running", "1 tasks are not created yet"]);
    let told: Vec<_> = answer.tasks.iter().map(|t| format!("{}: {}", t.slot, t.reason)).collect();
    assert_eq!(
        told,
        [
            "2: no suitable node (1 node not available for new tasks; scheduling constraints not satisfied on 1 node)",
            "3: it failed: task: non-zero exit (1)",
            "1: nothing to do",
            "4: its node n2 does not respond",
        ]
    );
    assert_eq!(answer.tasks_total, 4);
    assert_eq!((answer.placements.len(), answer.tasks[0].placement), (1, 1));

    let one = ask(Some(explain_request::Subject::TaskId("web.2".into()))).await.unwrap();
    assert_eq!((one.service_name.as_str(), one.tasks.len()), ("web", 1));

    let missing = ask(Some(explain_request::Subject::TaskId("none".into()))).await.unwrap_err();
    assert_eq!((missing.code(), missing.message()), (Code::NotFound, "task none not found"));
    assert_eq!(ask(None).await.unwrap_err().code(), Code::InvalidArgument);
}

#[tokio::test]
async fn a_task_on_a_silent_node_says_why_it_stays() {
    let mut web = service("web", spec("web", replicated(2), "nginx:1"));
    let labels = &mut web.spec.as_mut().unwrap().annotations.as_mut().unwrap().labels;
    labels.insert(LOST_AFTER_LABEL.into(), "600s".into());
    let mut held = node("n1");
    let status = held.status.get_or_insert_default();
    status.state = node_status::State::Unknown.into();
    status.message = held_message("all 9 nodes fell silent together, so their tasks stay");
    let tasks = vec![running(1, "n1", &web), running(2, "n2", &web)];
    let harness = Harness::of(vec![held, down(node("n2"))], vec![web], tasks).await;
    let subject = Some(explain_request::Subject::ServiceId("web".into()));
    let request = tonic::Request::new(ExplainRequest { subject });
    let mut tasks = harness.service.explain(request).await.unwrap().into_inner().tasks;
    tasks.sort_by_key(|task| task.slot);
    let reasons: Vec<_> = tasks.iter().map(|task| task.reason.as_str()).collect();
    assert_eq!(
        reasons,
        [
            "its node n1 does not respond: all 9 nodes fell silent together, so their tasks stay",
            "its node n2 is down; the task is replaced when that has lasted 10m0s (label skep.lost-after)",
        ]
    );
}

/// Services whose new task needs what only its old one has, each on one node, with the task that
/// runs.
fn never_starting() -> Vec<(&'static str, Service, Task)> {
    let port = PortConfig {
        target_port: 80,
        published_port: 80,
        publish_mode: PublishMode::Host.into(),
        ..Default::default()
    };
    let publishing = |mode: Mode| ServiceSpec {
        endpoint: Some(EndpointSpec { ports: vec![port.clone()], ..Default::default() }),
        ..spec("web", mode, "nginx:1")
    };
    let with_task = |change: &dyn Fn(&mut TaskSpec)| {
        let mut spec = spec("web", replicated(1), "nginx:1");
        change(spec.task.as_mut().unwrap());
        spec
    };
    let reserving = |task: &mut TaskSpec, cpus: i64, bytes: i64| {
        let all = Resources { nano_cpus: cpus, memory_bytes: bytes, ..Default::default() };
        task.resources =
            Some(ResourceRequirements { reservations: Some(all), ..Default::default() });
    };

    let specs = [
        ("a host port", publishing(replicated(1))),
        ("a host port of a global service", publishing(Mode::Global(GlobalService {}))),
        ("CPU", with_task(&|task| reserving(task, 3 * CPU, 0))),
        ("memory", with_task(&|task| reserving(task, 0, 5 * GIB))),
        (
            "a place on the node",
            with_task(&|task| task.placement.get_or_insert_default().max_replicas = 1),
        ),
    ];

    let all = specs.into_iter().map(|(what, mut spec)| {
        let order = UpdateOrder::StartFirst.into();
        spec.update = Some(UpdateConfig { parallelism: 1, order, ..Default::default() });
        let web = service("web", spec);
        let global = matches!(web.spec.as_ref().unwrap().mode, Some(Mode::Global(_)));
        let mut old = running(u64::from(!global), "n1", &web);
        old.endpoint = web
            .spec
            .as_ref()
            .unwrap()
            .endpoint
            .clone()
            .map(|spec| Endpoint { spec: Some(spec), ..Default::default() }.into());
        (what, web, old)
    });
    all.collect()
}

#[tokio::test]
async fn a_start_first_update_that_can_never_start_is_foretold() {
    for (what, web, old) in never_starting() {
        let mut asked = web.spec.clone().unwrap();
        set_image(&mut asked, "nginx:2");
        let nodes = vec![node("n1"), drained(node("n2"))];
        let harness = Harness::of(nodes, vec![web], vec![old]).await;
        let plan = harness.plan("web", asked.clone()).await.unwrap();
        assert_eq!((plan.replaced, plan.waiting), (1, 1), "{what}");
        assert!(plan.notes.iter().any(|note| note.contains("stop-first")), "{what}: {plan:?}");
        asked.update.as_mut().unwrap().set_order(UpdateOrder::StopFirst);
        let plan = harness.plan("web", asked).await.unwrap();
        assert_eq!((plan.replaced, plan.waiting), (1, 0), "{what}");
    }
}

#[tokio::test]
async fn a_task_that_waits_for_the_one_that_it_replaces_is_told_the_way_out() {
    for (what, mut web, old) in never_starting() {
        let spec = web.spec.as_mut().unwrap();
        set_image(spec, "nginx:2");
        let mut new = Task { id: "new".into(), spec: spec.task.clone(), ..old.clone() };
        new.spec_version = Some(Version { index: 2 });
        new.status = Some(TaskStatus { state: TaskState::Pending.into(), ..Default::default() });
        if new.slot > 0 {
            new.node_id.clear();
        }
        web.spec_version = new.spec_version;
        let harness = Harness::of(vec![node("n1")], vec![web], vec![old, new]).await;
        let answer = harness.explain("web").await;
        let waiting = answer.tasks.iter().find(|task| task.task_id == "new").unwrap();
        assert!(waiting.hints[0].contains("--update-order stop-first"), "{what}: {waiting:?}");
    }
}

#[tokio::test]
async fn a_service_that_no_node_is_for_says_so_before_and_after() {
    let mut all = spec("all", Mode::Global(GlobalService {}), "nginx:1");
    let placement = all.task.as_mut().unwrap().placement.get_or_insert_default();
    placement.constraints = vec!["node.labels.zoen==a".into()];
    let nodes = || vec![labelled("n1", &[("zone", "a")]), labelled("n2", &[("zoen", "a")])];
    for (nodes, expected) in [
        (nodes()[..1].to_vec(), "no node meets its constraints, so it has no tasks: "),
        (nodes(), "only 1 of 2 nodes meet its constraints: "),
    ] {
        let harness = Harness::of(nodes, vec![service("all", all.clone())], vec![]).await;
        let mut other = all.clone();
        other.annotations.as_mut().unwrap().name = "other".into();
        let planned = harness.plan("", other).await.unwrap().notes;
        let explained = harness.explain("all").await.notes;
        for notes in [planned, explained] {
            let told = notes.iter().find(|note| note.starts_with(expected));
            assert!(told.is_some_and(|note| note.contains("node.labels.zoen==a")), "{notes:?}");
        }
    }
}

/// While tasks are replaced, both the old and the new one of a place may run.
#[tokio::test]
async fn an_explanation_counts_as_lists_do() {
    let web = service("web", spec("web", replicated(3), "nginx:1"));
    let mut new = running(1, "n1", &web);
    new.id = "new".into();
    let mut stopping = running(2, "n1", &web);
    stopping.desired_state = TaskState::Shutdown.into();
    let tasks = vec![running(1, "n1", &web), new, stopping];
    let mut job = service("job", spec("job", Mode::ReplicatedJob(Default::default()), "nginx:1"));
    let run = |index| Some(Version { index });
    job.job_status = Some(JobStatus { job_iteration: run(2), ..Default::default() });
    let of_run = |slot: u64, index, state| {
        let mut task = on(task(&format!("job.{slot}")), "n1", state);
        (task.slot, task.job_iteration) = (slot, run(index));
        task
    };
    let runs = [of_run(0, 1, TaskState::Complete), of_run(1, 2, TaskState::Complete)];
    let tasks = tasks.into_iter().chain(runs).collect();
    let harness = Harness::of(vec![node("n1")], vec![web, job], tasks).await;
    let told = harness.explain("web").await.notes;
    assert_eq!(told, ["3 of 3 replicas are running", "2 tasks are not created yet"]);
    let told = harness.explain("job").await;
    assert_eq!(told.notes, ["1 of 0 runs are complete, 0 are running"]);
    assert_eq!(told.tasks.len(), 1, "earlier runs are over");
    for id in ["web", "job"] {
        let status = skep_control::control::service_status(&harness.store.view(), id);
        let counted = [status.running_tasks, status.completed_tasks];
        assert_eq!(counted, if id == "web" { [3, 0] } else { [0, 1] });
    }
}

#[tokio::test]
async fn a_place_that_stays_empty_says_why() {
    for (condition, max_attempts, failures, expected) in [
        (RestartCondition::None, 0, 1, Some("its restart policy is none, so it is not replaced")),
        (
            RestartCondition::Any,
            1,
            2,
            Some("it was restarted once; its restart policy does not allow more"),
        ),
        (
            RestartCondition::Any,
            2,
            3,
            Some("it was restarted 2 times; its restart policy does not allow more"),
        ),
        (RestartCondition::Any, 2, 2, None),
    ] {
        let mut web = service("web", spec("web", replicated(1), "nginx:1"));
        web.spec.as_mut().unwrap().task.as_mut().unwrap().restart =
            Some(RestartPolicy { condition: condition.into(), max_attempts, ..Default::default() });
        let failed = |n: u64| {
            let mut task = Task { id: format!("t{n}"), ..running(1, "n1", &web) };
            task.status.as_mut().unwrap().set_state(TaskState::Failed);
            task.desired_state = TaskState::Shutdown.into();
            task
        };
        let tasks = (0..failures).map(failed).collect();
        let harness = Harness::of(vec![node("n1")], vec![web.clone()], tasks).await;

        let answer = harness.explain("web").await;
        let [last] = &answer.tasks[..] else { panic!("{answer:?}") };
        match expected {
            Some(why) => {
                assert_eq!(last.reason, format!("it failed; {why}"));
                assert!(last.hints.iter().any(|hint| hint.contains("service update --force")));
                assert!(
                    answer.notes[1].starts_with("1 of its tasks ended, and its restart policy")
                );
            }
            None => {
                assert_eq!(last.reason, "it failed");
                assert_eq!(answer.notes[1], "1 tasks are not created yet");
            }
        }
    }
}

#[tokio::test]
async fn a_task_whose_node_has_no_address_says_so() {
    let annotations = Some(Annotations { name: "ingress".into(), ..Default::default() });
    let spec_of_network = Some(NetworkSpec { annotations, ingress: true, ..Default::default() });
    let ingress = Network { id: "i".into(), spec: spec_of_network, ..Default::default() };
    let attachment = |addresses: &[&str]| NetworkAttachment {
        network: Some(ingress.clone().into()),
        addresses: addresses.iter().map(|&address| address.into()).collect(),
        ..Default::default()
    };
    let missing = "node is missing network attachments, ip addresses may be exhausted";
    for (addresses, state, error, waits) in [
        (&[][..], TaskState::Preparing, "", true),
        (&[], TaskState::Rejected, missing, true),
        (&[], TaskState::Rejected, "No such image: nginx:1", false),
        (&[], TaskState::Running, "", false),
        (&["10.0.0.2/24"], TaskState::Preparing, "", false),
    ] {
        let web = service("web", spec("web", replicated(1), "nginx:1"));
        let mut task = running(1, "n1", &web);
        task.networks = vec![attachment(&["10.0.0.3/24"])];
        task.status.as_mut().unwrap().set_state(state);
        task.status.as_mut().unwrap().err = error.into();
        let node = Node { attachments: vec![attachment(addresses)], ..node("n1") };
        let harness = Harness::of(vec![node], vec![web], vec![task]).await;
        let reason = &harness.explain("web").await.tasks[0].reason;
        let said = reason.starts_with("its node waits for an address in network ingress, ");
        assert_eq!(said, waits, "{addresses:?} {state:?}: {reason}");
    }
}
