//! A worker gets only the key of its own repository.

use skep_proto::swarmkit::NodeRole;

use super::*;

/// The nodes that have got a password, each with that password.
fn given(swarm: &Swarm) -> Vec<String> {
    let content = swarm.nodes.repository.content();
    content.given_passwords.iter().map(|(node, password)| format!("{node}: {password}")).collect()
}

/// The repository of each snapshot of the volume, the oldest first.
fn places(swarm: &Swarm) -> Vec<String> {
    let mut snapshots = swarm.nodes.repository.content().snapshots.clone();
    snapshots.retain(|(snapshot, _)| snapshot.tags.contains(&"volume=data".into()));
    snapshots.into_iter().map(|(snapshot, _)| snapshot.worker_id).collect()
}

async fn restore_on(swarm: &Swarm, node: &str) -> BackupRun {
    swarm.end_of(swarm.start_restore(node, true).await.unwrap()).await
}

#[tokio::test(start_paused = true)]
async fn a_worker_restores_the_backup_of_another_from_a_copy_that_the_cleanup_removes() {
    let swarm = Swarm::with_backup().await;
    assert_eq!(restore_on(&swarm, "node2").await.phase(), RunPhase::Done);
    assert_eq!((swarm.nodes_of("db"), swarm.starts("db")), ("node2".into(), vec![0, 1]));
    assert_eq!(swarm.drill("").await.phase(), RunPhase::Done);
    assert_eq!(swarm.saved().await, [1]);

    swarm.nodes.disk("node2").writes = Some(2);
    swarm.finish(Kind::Volumes).await;
    assert_eq!(swarm.finish(Kind::Cleanup).await.phase(), RunPhase::Done);

    assert_eq!(
        (swarm.saved().await, places(&swarm)),
        (vec![2, 1], vec!["node1".into(), "node2".into()])
    );
    assert_eq!(given(&swarm), ["node1: of node1", "node2: of node2"]);
}

#[tokio::test(start_paused = true)]
async fn a_manager_reads_any_repository_without_a_copy_and_saves_to_the_main_one() {
    let swarm = Swarm::with_backup().await;
    swarm.change_node("node2", |node| node.set_role(NodeRole::Manager)).await;
    swarm.nodes.repository.content().failing = Some("copy");
    assert_eq!(restore_on(&swarm, "node2").await.phase(), RunPhase::Done);
    swarm.finish(Kind::Volumes).await;
    assert_eq!(places(&swarm), ["node1", ""]);

    assert_failed(restore_on(&swarm, "node3").await, "A restore onto a manager");
    swarm.nodes.repository.content().failing = None;
    assert_eq!(restore_on(&swarm, "node3").await.phase(), RunPhase::Done);
    assert_eq!(
        given(&swarm),
        ["node1: of node1", "node2: of node1", "node2: secret", "node3: of node3"]
    );
}

#[tokio::test(start_paused = true)]
async fn a_manager_that_has_just_become_a_worker_gets_no_other_key() {
    let swarm = Swarm::with_backup().await;
    for worker_id in ["", "node1"] {
        assert_refused(
            swarm.backups.access_for_node("node2", worker_id).await,
            "no longer a manager",
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_check_finds_damage_in_the_repository_of_a_worker() {
    let swarm = Swarm::with_backup().await;
    swarm.nodes.repository.content().damaged_part = Some(1);
    swarm.nodes.repository.content().damaged_worker_id = "node1".into();
    assert_failed(swarm.finish(Kind::Check).await, "damaged (in worker-node1: a pack)");
    assert!(swarm.status(Kind::Check).is_damaged);
}

#[tokio::test(start_paused = true)]
async fn a_deleted_repository_of_a_worker_is_reported_and_made_again() {
    let swarm = Swarm::with_backup().await;
    pass(20).await;
    swarm.nodes.repository.content().worker_ids.clear();
    swarm.nodes.repository.content().snapshots.retain(|(one, _)| one.worker_id.is_empty());
    assert_failed(swarm.finish(Kind::Check).await, "is gone from the repository");

    assert_eq!(swarm.finish(Kind::Volumes).await.phase(), RunPhase::Done);
    assert_eq!(swarm.saved().await, [7]);
}
