//! Backups that a copy of the swarm has made under its name.

use super::*;

/// The swarm keeps one backup, has two, and a copy has made a later one with 9 writes.
async fn with_foreign_backup() -> (Swarm, String) {
    let swarm =
        Swarm::with_repository(labelled("files").label("skep.volume-backup.keep=last=1")).await;
    for _ in 0..2 {
        swarm.finish(Kind::Volumes).await;
    }
    let id = add_foreign(&swarm, 1);
    (swarm, id)
}

fn add_foreign(swarm: &Swarm, count: u64) -> String {
    let mut backup = swarm.status(Kind::Volumes).last.unwrap();
    backup.history.push(BackupStamp { writer: 7, count });
    backup.number += 1000;
    backup.created_at += 1000;
    swarm.add_backup(&backup, "", count)
}

async fn accept(swarm: &Swarm) {
    let request = AcceptBackupsRequest { foreign: true, volumes: Vec::new() };
    swarm.backups.accept(&request).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_foreign_backup_is_named_but_not_restored() {
    let (swarm, id) = with_foreign_backup().await;
    let volumes = vec!["data".into()];
    let request =
        RestoreBackupsRequest { volumes, stop: true, dry_run: true, ..Default::default() };
    let plan = swarm.backups.restore(&request, None).await.unwrap();
    assert_ne!(plan.runs[0].volumes[0].backup.as_ref().unwrap().id, id);
    assert!(plan.has_doubt && plan.warnings[0].contains(&format!("--id {id}")), "{plan:?}");
}

#[tokio::test(start_paused = true)]
async fn foreign_backups_stop_all_deletion_until_they_are_accepted() {
    let (swarm, _) = with_foreign_backup().await;
    assert_failed(swarm.finish(Kind::Cleanup).await, "a copy of this swarm");
    assert_eq!(
        (swarm.saved().await, swarm.status(Kind::Swarm).foreign_backups),
        (vec![1, 1, 9], 1)
    );
    accept(&swarm).await;
    assert_eq!(swarm.finish(Kind::Cleanup).await.phase(), RunPhase::Done);
    assert_eq!((swarm.saved().await, swarm.status(Kind::Swarm).foreign_backups), (vec![1, 9], 0));
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_continues_is_reported_again_with_the_next_state() {
    let (swarm, _) = with_foreign_backup().await;
    accept(&swarm).await;
    add_foreign(&swarm, 2);
    swarm.finish(Kind::Swarm).await;
    assert_eq!(swarm.status(Kind::Swarm).foreign_backups, 1);
}

#[tokio::test(start_paused = true)]
async fn the_backups_of_earlier_leaders_are_not_foreign() {
    let mut swarm = Swarm::with_backup().await;
    for _ in 0..20 {
        swarm.change_leader();
        swarm.finish(Kind::Swarm).await;
    }
    assert_eq!(swarm.finish(Kind::Cleanup).await.phase(), RunPhase::Done);
}
