//! Ports on one address count as host ports.

use skep_ca::Clock;
use skep_objects::labels::LOCAL_PORTS;
use skep_proto::swarmkit::Service;
use skep_store::{Store, solo::lead_alone};

use super::{
    store::{is_assigned, put, store, until},
    *,
};
use crate::run;

const PORT: &str = "127.0.0.1:8080:80";

fn set_ports(service: &mut Service, ports: &str) {
    let annotations = service.spec.get_or_insert_default().annotations.get_or_insert_default();
    annotations.name.clone_from(&service.id);
    annotations.labels.insert(LOCAL_PORTS.into(), ports.into());
}

async fn add_service(store: &Store, name: &str, ports: &str) {
    let mut service = Service { id: name.into(), ..Default::default() };
    set_ports(&mut service, ports);
    store.update(|tx| tx.create(service)).await.unwrap();
}

fn waits_for_port(task: &Task) -> bool {
    task.status.as_ref().unwrap().err.contains("port already in use")
}

#[tokio::test]
async fn a_task_waits_only_for_a_port_that_another_service_holds() {
    let running = |task| on(task, "n1", TaskState::Running);
    let live = || running(task("live.1"));
    let ended = wanted(on(task("live.1"), "n1", TaskState::Failed), TaskState::Shutdown);
    // This one cannot be placed, so only the ended task shows where the service is.
    let next = constrained(Task { id: "next".into(), ..task("live.1") }, &["node.id==n2"]);
    let in_host_mode = |name| publishing(task(name), 0, 8080);

    for (case, present, ports, new, is_placed) in [
        ("the same port", vec![live()], "127.0.0.1:8080:81", task("copy.1"), false),
        ("another address", vec![live()], "127.0.0.2:8080:80", task("copy.1"), true),
        ("another protocol", vec![live()], "127.0.0.1:8080:80/udp", task("copy.1"), true),
        ("another replica", vec![live()], PORT, task("live.2"), true),
        ("host mode comes second", vec![live()], PORT, in_host_mode("host.1"), false),
        (
            "host mode came first",
            vec![running(in_host_mode("host.1"))],
            PORT,
            task("copy.1"),
            false,
        ),
        ("a restart", vec![ended.clone(), next], PORT, task("copy.1"), false),
        ("a stopped service", vec![ended], PORT, task("copy.1"), true),
    ] {
        let store = store();
        let _solo = lead_alone(&store);
        store.update(|tx| tx.create(node("n1"))).await.unwrap();
        add_service(&store, "live", PORT).await;
        add_service(&store, "copy", ports).await;
        put(&store, present.into_iter().chain([new.clone()])).await;

        let mut state = SchedulerState::load(&store.view(), SystemTime::UNIX_EPOCH);
        let decisions = state.decide(SystemTime::UNIX_EPOCH, 10);

        let is_assignment = |it: &Decision| {
            matches!(it, Decision::Assign { .. }) && it.task().to_string() == new.id
        };
        assert_eq!(decisions.iter().any(is_assignment), is_placed, "{case}");
    }
}

#[tokio::test]
async fn of_two_new_services_one_waits_until_its_label_has_another_port() {
    let store = store();
    let _solo = lead_alone(&store);
    let scheduler = tokio::spawn(run(store.clone(), Clock::system()));
    for name in ["a", "b"] {
        add_service(&store, name, PORT).await;
    }
    put(&store, [task("a.1"), task("b.1")]).await;
    store.update(|tx| tx.create(node("n1"))).await.unwrap();

    let tasks = until(&store, |task| is_assigned(task) || waits_for_port(task)).await;
    let waiting = Vec::from_iter(tasks.iter().filter(|task| !is_assigned(task)));
    assert_eq!(waiting.len(), 1);

    let id = waiting[0].service_id.parse().unwrap();
    let change = |service: &mut Service| set_ports(service, "127.0.0.1:8081:80");
    store.update(|tx| tx.modify::<Service>(&id, change)).await.unwrap();
    until(&store, is_assigned).await;
    scheduler.abort();
}
