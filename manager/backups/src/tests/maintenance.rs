//! A check finds what is wrong with the repository, and a cleanup then removes nothing.

use super::*;

/// A check has found damage.
async fn damaged() -> Swarm {
    let swarm = Swarm::with_backup().await;
    swarm.nodes.repository.content().damaged_part = Some(1);
    assert_failed(swarm.finish(Kind::Check).await, "a pack");
    swarm
}

#[tokio::test(start_paused = true)]
async fn each_check_reads_another_part_until_one_finds_damage() {
    let swarm = Swarm::with_backup().await;
    swarm.nodes.repository.content().damaged_part = Some(2);
    for expected in [RunPhase::Done, RunPhase::Failed, RunPhase::Failed] {
        assert_eq!(swarm.finish(Kind::Check).await.phase(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn damage_blocks_the_cleanup() {
    assert_failed(damaged().await.finish(Kind::Cleanup).await, "removed nothing");
}

#[tokio::test(start_paused = true)]
async fn a_backup_warns_of_damage() {
    assert_eq!(Swarm::with_backup().await.finish(Kind::Volumes).await.message, "");
    assert!(damaged().await.finish(Kind::Volumes).await.message.contains("may share the damage"));
}

#[tokio::test(start_paused = true)]
async fn a_full_check_clears_the_damage() {
    let swarm = damaged().await;
    swarm.finish(Kind::Cleanup).await;
    swarm.nodes.repository.content().damaged_part = None;
    assert!(swarm.finish(Kind::Check).await.message.contains("read all data"));
    assert_eq!(swarm.status(Kind::Cleanup).error, "");
    assert_eq!(swarm.finish(Kind::Cleanup).await.phase(), RunPhase::Done);
}

#[tokio::test(start_paused = true)]
async fn a_check_reports_a_deleted_backup() {
    let swarm = Swarm::with_backup().await;
    swarm.nodes.repository.content().snapshots.pop();
    assert_failed(swarm.finish(Kind::Check).await, "is the last one of data");
}
