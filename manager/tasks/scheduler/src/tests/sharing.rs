//! A successor may use the room of the task that it replaces.

use skep_objects::task::successor::mark;

use super::*;

/// Ways to need a node for oneself.
const EXCLUSIVE: [fn(Task) -> Task; 3] = [
    |task| publishing(task, 0, 80),
    |task| reserving(task, 3 * CPU, GIB, Vec::new()),
    |task| with_placement(task, |placement| placement.max_replicas = 1),
];

fn running(task: Task, node: &str) -> Task {
    on(task, node, TaskState::Running)
}

/// The successor of `old`, with the same requirements.
fn successor(old: &Task) -> Task {
    let mut new = on(old.clone(), "", TaskState::Pending);
    new.id = format!("{}-new", old.id);
    new.spec_version.get_or_insert_default().index += 1;
    mark(&mut new, old);
    new
}

#[test]
fn a_successor_shares_only_with_its_own_predecessor() {
    for needs in EXCLUSIVE {
        let mut cluster = Cluster::of([node("n1"), node("n2")]);
        let old = [running(needs(task("web.1")), "n2"), running(needs(task("web.2")), "n1")];
        for old in &old {
            cluster.put(old.clone());
            cluster.put(successor(old));
        }
        assert_eq!(cluster.lines(), ["web.1-new -> n2", "web.2-new -> n1"]);
        // A failed successor frees nothing.
        cluster.put(on(successor(&old[0]), "n2", TaskState::Rejected));
        cluster.put(needs(task("web.3")));
        assert!(cluster.lines()[0].starts_with("web.3 waits"));
    }
}

#[test]
fn a_successor_that_came_with_its_node_shares_too() {
    for needs in EXCLUSIVE {
        let mut cluster = Cluster::of([node("n1")]);
        let old = running(needs(task("web.0")), "n1");
        cluster.put(old.clone());
        cluster.put(on(successor(&old), "n1", TaskState::Pending));
        assert_eq!(cluster.lines(), ["web.0-new -> n1"]);
    }
}

#[test]
fn a_successor_gets_the_generic_resources_of_its_predecessor() {
    let gpu = || vec![counted("gpu", 1)];
    let with_gpu = described("n1", |node| node.resources.as_mut().unwrap().generic = gpu());
    let mut cluster = Cluster::of([with_gpu]);
    let mut old = running(reserving(task("web.1"), 0, 0, gpu()), "n1");
    let new = successor(&old);
    old.assigned_generic_resources = gpu();
    cluster.put(old.clone());
    cluster.put(new);
    assert_eq!(cluster.lines(), ["web.1-new -> n1 with gpu:1"]);
    cluster.put(on(old, "n1", TaskState::Shutdown));
    cluster.put(reserving(task("other.1"), 0, 0, gpu()));
    assert!(cluster.lines()[0].starts_with("other.1 waits"));
}

#[test]
fn a_successor_that_needs_more_waits_until_the_difference_is_free() {
    let mut cluster = Cluster::of([node("n1")]);
    let other = running(reserving(task("other.1"), 2 * CPU, 0, Vec::new()), "n1");
    let old = running(reserving(task("web.1"), 2 * CPU, 0, Vec::new()), "n1");
    cluster.put(other.clone());
    cluster.put(old.clone());
    cluster.put(reserving(successor(&old), 3 * CPU, 0, Vec::new()));
    assert!(cluster.lines()[0].starts_with("web.1-new waits"));
    cluster.put(on(other, "n1", TaskState::Shutdown));
    assert_eq!(cluster.lines(), ["web.1-new -> n1"]);
}

#[test]
fn a_predecessor_does_not_push_its_successor_to_another_node() {
    let mut cluster = Cluster::of([node("n1"), node("n2")]);
    let old = running(task("db.1"), "n2");
    cluster.put(running(task("other.1"), "n1"));
    cluster.put(old.clone());
    cluster.put(successor(&old));
    assert_eq!(cluster.lines(), ["db.1-new -> n2"]);
}

#[test]
fn an_update_spreads_the_tasks_of_a_full_node() {
    let mut cluster = Cluster::of([node("n1"), node("n2")]);
    let half = |name| running(reserving(task(name), 2 * CPU, 0, Vec::new()), "n1");
    cluster.put(half("web.1"));
    cluster.put(half("web.2"));
    cluster.put(successor(&half("web.1")));
    assert_eq!(cluster.lines(), ["web.1-new -> n2"]);
}
