//! The running scheduler over a store.

use rand::{SeedableRng, rngs::StdRng};
use skep_ca::Clock;
use skep_objects::labels::STICKY;
use skep_placement::sticky_slots;
use skep_proto::{
    ids::TaskId,
    pairing::{UNLIMITED_LOGS_LABEL, labels_mut},
    skep::StickySlot,
    swarmkit::{Annotations, Driver, Service, ServiceSpec, service_spec::Mode},
};
use skep_records::testing::{Flaw, store_unreadable};
use skep_store::{Kind, Selector, Store, solo::lead_alone};
use tokio::time::timeout;

use super::*;
use crate::run;

/// Long enough for anything here.
const PATIENCE: Duration = Duration::from_secs(20);

pub(super) fn store() -> Store {
    let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_000);
    Store::new(Arc::new(move || now), StdRng::seed_from_u64(1))
}

/// Waits until every task is as `done` says, and gives them.
pub(super) async fn until(store: &Store, done: impl Fn(&Task) -> bool) -> Vec<Arc<Task>> {
    let waiting = async {
        let (mut view, mut watcher) = store.watch(Selector::kinds(&[Kind::Task]));
        while !view.all::<Task>().all(|task| done(task)) {
            watcher.next().await.unwrap();
            view = store.view();
        }
        view.all::<Task>().cloned().collect()
    };
    timeout(PATIENCE, waiting).await.expect("the tasks get there")
}

pub(super) fn is_assigned(task: &Task) -> bool {
    task.status.as_ref().unwrap().state == i32::from(TaskState::Assigned)
}

pub(super) async fn put(store: &Store, tasks: impl IntoIterator<Item = Task>) {
    for result in store.batch(tasks, |tx, task| tx.create(task)).await {
        result.unwrap();
    }
}

#[tokio::test]
async fn tasks_are_assigned_with_swarmkits_words() {
    let store = store();
    let _solo = lead_alone(&store);
    store.update(|tx| tx.create(node("n1"))).await.unwrap();
    put(&store, [task("web.1"), Task { node_id: "n1".into(), slot: 0, ..task("all.1") }]).await;
    let scheduler = tokio::spawn(run(store.clone(), Clock::system()));
    let tasks = until(&store, is_assigned).await;
    let told: Vec<_> = tasks
        .iter()
        .map(|t| (t.node_id.as_str(), t.status.as_ref().unwrap().message.as_str()))
        .collect();
    assert_eq!(
        told,
        [
            ("n1", "scheduler confirmed task can run on preassigned node"),
            ("n1", "scheduler assigned task to node"),
        ]
    );
    assert!(tasks[0].status.as_ref().unwrap().timestamp.is_some());
    scheduler.abort();
}

#[tokio::test]
async fn what_waits_is_told_why_and_goes_on_when_it_can() {
    let store = store();
    let _solo = lead_alone(&store);
    put(&store, replicas("web", 300, |task| task)).await;
    let scheduler = tokio::spawn(run(store.clone(), Clock::system()));
    until(&store, |task| task.status.as_ref().unwrap().err == "no suitable node").await;
    store.update(|tx| tx.create(node("n1"))).await.unwrap();
    let tasks = until(&store, is_assigned).await;
    assert!(tasks.iter().all(|task| task.status.as_ref().unwrap().err.is_empty()));
    // A task that is stopped before it has a node ends there.
    let id: TaskId = "late.1".parse().unwrap();
    store.update(|tx| tx.create(wanted(task("late.1"), TaskState::Shutdown))).await.unwrap();
    until(&store, |task| {
        task.id != "late.1" || task.status.as_ref().unwrap().state == i32::from(TaskState::Shutdown)
    })
    .await;
    assert!(store.view().get::<Task>(&id).is_some());
    scheduler.abort();
}

#[tokio::test]
async fn a_plain_container_is_attached_on_each_ready_node_whatever_its_availability() {
    for (node, is_attached) in
        [(drained(node("n")), true), (paused(node("n")), true), (down(node("n")), false)]
    {
        let store = store();
        let _solo = lead_alone(&store);
        store.update(|tx| tx.create(node)).await.unwrap();
        let runtime = Some(Runtime::Attachment(Default::default()));
        let attachment = with_spec(task("plain.1"), |spec| spec.runtime = runtime);
        let tasks = [attachment, task("global.1")].map(|task| on(task, "n", TaskState::Pending));
        put(&store, tasks).await;

        let mut state = SchedulerState::load(&store.view(), SystemTime::UNIX_EPOCH);
        for decision in state.decide(SystemTime::UNIX_EPOCH, 10) {
            store.update(|tx| decision.write(tx)).await.unwrap();
        }

        let view = store.view();
        let assigned = |id| is_assigned(view.get_text::<Task>(id).unwrap());
        assert_eq!((assigned("plain.1"), assigned("global.1")), (is_attached, false));
    }
}

#[tokio::test]
async fn a_decision_on_what_has_changed_is_not_written() {
    let store = store();
    let _solo = lead_alone(&store);
    store.update(|tx| tx.create(node("n1"))).await.unwrap();
    put(&store, replicas("web", 4, |task| task)).await;
    let mut state = SchedulerState::load(&store.view(), SystemTime::UNIX_EPOCH);
    let decisions = state.decide(SystemTime::UNIX_EPOCH, 10);
    assert_eq!(decisions.len(), 4);
    let tx = store.update(|tx| {
        let write =
            |tx: &mut skep_store::Tx, at: usize| decisions[at].write(tx).map_err(|e| e.to_string());
        let stale = |name: &str| Err(format!("task {name} or its node has changed meanwhile"));
        write(tx, 0).unwrap();
        assert_eq!(write(tx, 0), stale("web.1"), "it has its node");
        tx.modify::<Task>(&"web.2".parse().unwrap(), |task| {
            task.desired_state = TaskState::Shutdown.into();
        })
        .unwrap();
        assert_eq!(write(tx, 1), stale("web.2"), "it is not wanted any more");
        tx.remove::<Task>(&"web.3".parse().unwrap()).unwrap();
        assert_eq!(write(tx, 2), stale("web.3"), "it is gone");
        tx.modify::<Node>(&"n1".parse().unwrap(), |node| *node = drained(node.clone())).unwrap();
        assert_eq!(write(tx, 3), stale("web.4"), "its node takes no tasks");
        Ok::<_, skep_store::StoreError>(())
    });
    tx.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_sticky_task_with_an_unreadable_record_stays_pending_and_says_why() {
    for flaw in Flaw::ALL {
        let store = store();
        let _solo = lead_alone(&store);
        let pending = task("db.1");
        let labels = [(STICKY.to_owned(), "true".to_owned())].into();
        let spec = ServiceSpec {
            annotations: Some(Annotations { name: "db".into(), labels, ..Default::default() }),
            mode: Some(Mode::Replicated(Default::default())),
            ..Default::default()
        };
        let db = Service { id: pending.service_id.clone(), spec: Some(spec), ..Default::default() };
        let record = StickySlot { service_name: "db".into(), slot: 1, ..Default::default() };
        store.update(|tx| tx.create(db)).await.unwrap();
        store.update(|tx| tx.create(node("n1"))).await.unwrap();
        store.update(|tx| store_unreadable(tx, &record, flaw)).await.unwrap();
        put(&store, [pending]).await;
        let scheduler = tokio::spawn(run(store.clone(), Clock::system()));
        // Virtual time passes only if the scheduler is idle.
        tokio::time::sleep(Duration::from_secs(60)).await;
        let held = until(&store, crate::decision::is_held).await.remove(0);
        assert!(held.node_id.is_empty());
        assert!(held.status.as_ref().unwrap().err.contains("skep.sticky-slot/db/1/"));

        let mut pinned = Task::clone(&held);
        skep_proto::sticky::pin(&mut pinned, "n1".parse().ok());
        store.update(|tx| tx.update(pinned)).await.unwrap();
        until(&store, is_assigned).await;
        assert!(sticky_slots::get(&store.view(), "db", 1).is_err());
        scheduler.abort();
    }
}

#[tokio::test]
async fn a_log_limit_is_stored_unless_the_task_or_its_engine_has_a_setting() {
    for (is_unlimited, own, expected) in
        [(true, None, Some("json-file")), (true, Some("local"), Some("local")), (false, None, None)]
    {
        let store = store();
        let _solo = lead_alone(&store);
        let mut node = node("n1");
        if is_unlimited {
            labels_mut(&mut node).insert(UNLIMITED_LOGS_LABEL.into(), "true".into());
        }
        store.update(|tx| tx.create(node)).await.unwrap();
        let log_driver = own.map(|name| Driver { name: name.into(), ..Default::default() });
        put(&store, [Task { log_driver, ..task("web.1") }]).await;
        let scheduler = tokio::spawn(run(store.clone(), Clock::system()));
        let tasks = until(&store, is_assigned).await;
        assert_eq!(tasks[0].log_driver.as_ref().map(|driver| driver.name.as_str()), expected);
        scheduler.abort();
    }
}
