//! A backup that had to kill a task has failed, and the clock does not repeat it.

use skep_objects::task::containers;

use super::*;

fn slow(mode: &str) -> Spec {
    labelled(mode).label("skep.volume-backup.schedule=@hourly").image(STOPS_SLOWLY)
}

async fn after_kill() -> Swarm {
    let swarm = Swarm::with_repository(slow("stop")).await;
    assert_failed(swarm.finish(Kind::Volumes).await, "a task of db was killed");
    pass(20).await;
    swarm
}

async fn pass_a_due_time(swarm: &Swarm) {
    swarm.clock.advance(Duration::from_secs(3600));
    pass(60).await;
}

#[tokio::test(start_paused = true)]
async fn the_schedule_waits_until_the_cause_of_the_kill_may_have_changed() {
    for (change, is_saved) in [
        (slow("stop").grace_period(20), true),
        (slow("pause"), true),
        (slow("stop").label("a=b"), false),
    ] {
        let mut swarm = after_kill().await;
        swarm.change_leader();
        pass_a_due_time(&swarm).await;
        let status = swarm.status(Kind::Volumes);
        assert_eq!((status.failure(), status.next_at), (BackupFailure::Killed, 0));
        assert_eq!((swarm.starts("db").len(), swarm.saved().await.len()), (2, 0));

        swarm.create(change).await;
        pass_a_due_time(&swarm).await;
        assert_eq!(!swarm.saved().await.is_empty(), is_saved);
        assert_eq!(swarm.status(Kind::Volumes).error.is_empty(), is_saved);
    }
}

#[tokio::test(start_paused = true)]
async fn neither_another_failure_nor_an_image_update_repeats_the_kill() {
    let swarm = after_kill().await;
    swarm.nodes.repository.content().is_down = true;
    assert_failed(swarm.finish(Kind::Volumes).await, "it is down");
    swarm.nodes.repository.content().is_down = false;
    assert!(swarm.status(Kind::Volumes).error.contains("was killed"));

    let id = containers::service(&swarm.store.view(), "db").unwrap().id.clone();
    assert_refused(swarm.backups.start_for(&[id]).await, "would kill a task again");
    pass_a_due_time(&swarm).await;
    assert_eq!(swarm.starts("db").len(), 2);
}
