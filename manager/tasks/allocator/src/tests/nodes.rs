//! Load balancers of nodes.

use super::*;

/// Longer than a node keeps a released address.
pub(super) const UNTIL_FREE: Duration = Duration::from_secs(40);

fn node(id: &str) -> Node {
    Node { id: id.into(), ..Default::default() }
}

fn of_node(tables: &Tables, node: &str) -> String {
    attachments(&tables.get_text::<Node>(node).unwrap().attachments)
}

/// A task with its networks, on its way to a node.
fn assigned(task: &mut Task, node: &str) {
    task.node_id = node.into();
    task.status.as_mut().unwrap().state = TaskState::Assigned.into();
}

#[tokio::test(start_paused = true)]
async fn a_node_is_in_the_ingress_network_and_in_those_of_its_tasks() {
    let running = Running::begin().await;
    running.put(node("node-1")).await;
    running.put(node("node-2")).await;
    running.settle().await;
    assert_eq!(of_node(&running.store.view(), "node-1"), "n-ingress 10.0.0.2/24");
    assert_eq!(of_node(&running.store.view(), "node-2"), "n-ingress 10.0.0.3/24");

    running
        .create_tasks(vec![task("t-1", "", &["span"]), task("t-2", "", &["span", "bridge"])])
        .await;
    running.until_pending(2).await;
    for id in ["t-1", "t-2"] {
        running.change::<Task>(id, |task| assigned(task, "node-1")).await;
    }
    running.settle().await;
    let both = "n-ingress 10.0.0.2/24, n-span 10.0.1.4/24";
    assert_eq!(of_node(&running.store.view(), "node-1"), both);
    assert_eq!(of_node(&running.store.view(), "node-2"), "n-ingress 10.0.0.3/24");
    running.report("t-1", TaskState::Failed).await;
    running.settle().await;
    assert_eq!(of_node(&running.store.view(), "node-1"), both, "the other one is still there");
    running.remove::<Task>("t-2").await;
    sleep(UNTIL_FREE).await;
    assert_eq!(of_node(&running.store.view(), "node-1"), "n-ingress 10.0.0.2/24");
    let free = |name: &str| running.cache.free_addresses(&name.parse().unwrap(), ipam::Family::V4);
    assert_eq!((free("n-span"), free("n-ingress")), (Some(253), Some(251)));
    running.remove::<Node>("node-2").await;
    running.settle().await;
    assert_eq!(free("n-ingress"), Some(252));
}

/// Assigns a new task in the network `span` to node-1.
async fn start_task(running: &Running, id: &str) {
    running.create_tasks(vec![task(id, "", &["span"])]).await;
    running.settle().await;
    running.change::<Task>(id, |task| assigned(task, "node-1")).await;
    running.settle().await;
}

/// Returns a swarm in which node-1 has just released 10.0.1.3 in the network `span`.
async fn with_released_address() -> Running {
    let running = Running::begin().await;
    running.put(node("node-1")).await;
    start_task(&running, "t-1").await;
    running.report("t-1", TaskState::Failed).await;
    running.settle().await;
    assert_eq!(released(&running), "n-span 10.0.1.3/24");
    running
}

fn released(running: &Running) -> String {
    let mut all = running.store.view().get_text::<Node>("node-1").unwrap().attachments.clone();
    all.retain(is_released);
    attachments(&all)
}

#[tokio::test(start_paused = true)]
async fn a_node_gets_its_released_address_back_from_the_next_leader() {
    let mut running = with_released_address().await;
    sleep(Duration::from_secs(20)).await;
    running.task.abort();
    running.settle().await;
    running.task = tokio::spawn(run(running.store.clone(), running.status.clone()));
    sleep(Duration::from_secs(20)).await;

    start_task(&running, "t-2").await;
    sleep(UNTIL_FREE).await;

    let both = "n-ingress 10.0.0.2/24, n-span 10.0.1.3/24";
    assert_eq!(of_node(&running.store.view(), "node-1"), both);
    assert_eq!(released(&running), "");
}

#[tokio::test(start_paused = true)]
async fn a_released_address_is_dropped_with_its_network() {
    let running = with_released_address().await;

    running.remove::<Network>("n-span").await;
    running.settle().await;

    assert_eq!(of_node(&running.store.view(), "node-1"), "n-ingress 10.0.0.2/24");
}

#[tokio::test(start_paused = true)]
async fn a_wave_of_tasks_costs_a_node_one_write() {
    let running = Running::begin().await;
    running.put(node("node-1")).await;
    running.settle().await;
    let tasks: Vec<Task> = (0..100).map(|n| task(&format!("t-{n}"), "", &["span"])).collect();
    running.create_tasks(tasks.clone()).await;
    running.until_pending(100).await;
    let versions = |tables: &Tables| {
        let node = tables.get_text::<Node>("node-1").unwrap();
        node.meta.as_ref().unwrap().version.as_ref().unwrap().index
    };
    let (_, mut watcher) = running.store.watch(Selector::kinds(&[Kind::Node]));
    let before = versions(&running.store.view());
    let ids: Vec<TaskId> = tasks.iter().map(|task| task.id.parse().unwrap()).collect();
    for result in running
        .store
        .batch(ids, |tx, id| tx.modify::<Task>(&id, |task| assigned(task, "node-1")))
        .await
    {
        result.unwrap();
    }
    running.settle().await;
    assert!(versions(&running.store.view()) > before);
    assert!(watcher.try_next().unwrap().is_some());
    assert!(watcher.try_next().unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn another_ingress_network_takes_the_place_of_the_old_one() {
    let running = Running::begin().await;
    running.put(node("node-1")).await;
    running.settle().await;
    running.remove::<Network>("n-ingress").await;
    running.settle().await;
    assert_eq!(of_node(&running.store.view(), "node-1"), "");
    running.put(network("other", "", true, false)).await;
    running.settle().await;
    // The block of the one that was removed rests.
    assert_eq!(of_node(&running.store.view(), "node-1"), "n-other 10.0.2.2/24");
}

/// Creates nodes, and waits until the allocator is done.
async fn put_nodes(running: &Running, numbers: std::ops::Range<usize>) {
    let nodes = numbers.map(|number| node(&format!("node-{number}")));
    for result in running.store.batch(nodes, |tx, node| tx.create(node)).await {
        result.unwrap();
    }
    running.settle().await;
}

fn without_address(tables: &Tables) -> usize {
    tables.all::<Node>().filter(|node| node.attachments.is_empty()).count()
}

#[tokio::test(start_paused = true)]
async fn ten_thousand_nodes_fit_into_the_ingress_network_of_a_new_cluster() {
    let running = Running::begin().await;
    running.settle().await;
    running.remove::<Network>("n-ingress").await;
    let subnet =
        ipam::DefaultPools::default().ingress_subnet(&ipam::Routes::default()).unwrap().to_string();
    let mut ingress = sized("large", &[&subnet]);
    ingress.spec.as_mut().unwrap().ingress = true;
    running.put(ingress).await;
    put_nodes(&running, 0..10_000).await;
    let view = running.store.view();
    assert_eq!(without_address(&view), 0);
    assert!(running.status.waiting_nodes().is_empty());
    let rooms = running.status.networks(&view);
    let room = rooms.iter().find(|room| room.is_ingress).unwrap();
    assert_eq!((room.total, room.free), (65_534, 65_534 - 10_001));
    assert!(!room.is_nearly_full());
    // Other networks still get their subnets from the same pool.
    running.put(network("next", "overlay", false, false)).await;
    running.settle().await;
    let view = running.store.view();
    let next = view.get_text::<Network>("n-next").unwrap();
    assert_eq!(next.ipam.as_ref().unwrap().configs[0].subnet, "10.0.2.0/24");
}

#[tokio::test(start_paused = true)]
async fn a_network_that_fills_up_is_known_before_nodes_wait() {
    let running = Running::begin().await;
    let warnings = || {
        let rooms = running.status.networks(&running.store.view());
        let full = rooms.iter().filter(|room| room.is_nearly_full());
        full.map(|room| format!("{} {}", room.name, room.free)).collect::<Vec<_>>()
    };
    put_nodes(&running, 0..202).await;
    assert_eq!(warnings(), [""; 0]);
    put_nodes(&running, 202..203).await;
    assert_eq!(warnings(), ["ingress 50"]);

    put_nodes(&running, 203..260).await;
    assert_eq!(warnings(), ["ingress 0"]);
    assert_eq!(without_address(&running.store.view()), 7);
    let waiting = running.status.waiting_nodes();
    let (reason, nodes) = waiting.first_key_value().unwrap();
    assert!(reason.starts_with("network ingress: all 254 addresses of 10.0.0.0/24 "), "{reason}");
    assert_eq!((waiting.len(), nodes.len()), (1, 7));
    running.remove::<Node>("node-0").await;
    running.remove::<Node>(nodes[0].as_str()).await;
    running.settle().await;
    assert_eq!(running.status.waiting_nodes_total(), 5);

    // Another manager leads.
    running.task.abort();
    running.settle().await;
    assert_eq!((warnings(), running.status.waiting_nodes_total()), (vec![], 0));
}

#[tokio::test(start_paused = true)]
async fn an_ingress_address_in_the_field_of_old_managers_is_kept_once() {
    for is_in_both_fields in [false, true] {
        let mut running = Running::begin().await;
        running.put(node("node-1")).await;
        running.settle().await;
        running.task.abort();
        let use_old_field = |node: &mut Node| {
            node.attachment = node.attachments.first().cloned();
            node.attachments.truncate(usize::from(is_in_both_fields));
        };
        running.change("node-1", use_old_field).await;

        running.change_leader();
        running.settle().await;

        let view = running.store.view();
        assert_eq!(of_node(&view, "node-1"), "n-ingress 10.0.0.2/24");
        assert_eq!(view.get_text::<Node>("node-1").unwrap().attachment, None);
    }
}
