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
    // A backup of the state follows the first one of the data, and would find the loss first.
    pass(20).await;
    swarm.nodes.repository.content().snapshots.retain(|(one, _)| one.worker_id.is_empty());
    assert_failed(swarm.finish(Kind::Check).await, "was the last one of data");
}

#[tokio::test(start_paused = true)]
async fn a_check_that_cannot_reach_the_repository_says_nothing_about_damage() {
    for (swarm, is_damaged) in [(Swarm::with_backup().await, false), (damaged().await, true)] {
        swarm.nodes.repository.content().is_down = true;
        assert_failed(swarm.finish(Kind::Check).await, "it is down");
        assert_eq!(swarm.status(Kind::Check).is_damaged, is_damaged);
    }
}

#[tokio::test(start_paused = true)]
async fn a_check_of_all_data_is_not_replaced_by_a_waiting_one_of_a_part() {
    let swarm = Swarm::with_backup().await;
    swarm.nodes.repository.content().damaged_part = Some(4);
    swarm.start_run(Kind::Volumes).await;
    swarm.start_run(Kind::Check).await;
    let request =
        StartBackupRunsRequest { kind: Kind::Check.into(), read_all: true, volumes: vec![] };
    let number = swarm.backups.start(&request, None).await.unwrap().runs[0].number;
    assert_failed(swarm.end_of(number).await, "a pack");
}

#[tokio::test(start_paused = true)]
async fn a_cleanup_removes_nothing_of_other_swarms_or_of_volumes_without_the_label() {
    let swarm =
        Swarm::with_repository(labelled("files").label("skep.volume-backup.keep=last=1")).await;
    swarm.finish(Kind::Volumes).await;
    let old = Backup { number: 1, ..swarm.status(Kind::Volumes).last.unwrap() };
    let own = swarm.add_backup(&old, "", 1);
    let foreign = Backup { swarm: "other".into(), ..old.clone() };
    let unlabelled = Backup { volume: "logs".into(), number: 2, ..old };
    let unconfirmed =
        swarm.nodes.repository.content().add("skep-other", &catalog::tags(&foreign, 2), 0);
    let kept = [
        unconfirmed,
        swarm.add_backup(&foreign, "", 3),
        swarm.add_backup(&unlabelled, "", 4),
        swarm.add_backup(&unlabelled, "", 5),
    ];
    swarm.finish(Kind::Cleanup).await;
    let is_kept = |id: &String| swarm.nodes.repository.content().writes(id).is_some();
    assert!(kept.iter().all(is_kept) && !is_kept(&own));
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_date_has_not_settled_starts_backups_but_no_cleanup() {
    let mut swarm = Swarm::with_backup().await;
    swarm.clock.advance(Duration::from_secs(400 * 86_400));
    swarm.change_leader();
    pass(90).await;
    assert_eq!(swarm.saved().await, [7, 1]);
    assert!(runs(&swarm.store.view()).iter().all(|run| run.kind() != Kind::Cleanup));
    swarm.clock.advance(skep_ca::date_watch::SETTLE_DELAY);
    pass(20).await;
    assert!(swarm.status(Kind::Cleanup).succeeded_at > 0);
}

#[tokio::test(start_paused = true)]
async fn no_cleanup_starts_beside_a_backup() {
    let swarm = Swarm::with_backup().await;
    *swarm.nodes.fault.lock() = Some((Action::Save, None));
    swarm.start_run(Kind::Volumes).await;
    let number = swarm.start_run(Kind::Cleanup).await;
    swarm.finish(Kind::Swarm).await;
    assert_eq!(swarm.until_run(number, RunPhase::Waiting).await.phase(), RunPhase::Waiting);
    swarm.backups.cancel("data", None).await.unwrap();
    assert_eq!(swarm.end_of(number).await.phase(), RunPhase::Done);
}
