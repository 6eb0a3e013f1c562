//! A drill has no way to live data, and its result changes the verdict and the retention.

use skep_proto::{skep::backup_status::Verdict, swarmkit::mount::Type};

use super::*;

impl Swarm {
    pub(super) async fn drill(&self, failure: &str) -> BackupRun {
        failure.clone_into(&mut self.nodes.drill.lock().1);
        let request = StartDrillsRequest { names: vec!["db".into()], options: None };
        self.end_of(self.backups.start_drills(&request).await.unwrap().runs[0].number).await
    }

    pub(super) fn verdict(&self) -> Verdict {
        let statuses = self.backups.summary().unwrap().statuses;
        statuses.iter().find(|status| status.kind() == Kind::Volumes).unwrap().verdict()
    }

    /// Makes a backup with these writes and a cleanup, and returns the backups that are left.
    async fn night(&self, writes: u64) -> Vec<u64> {
        self.nodes.disk("node1").writes = Some(writes);
        self.finish(Kind::Volumes).await;
        self.finish(Kind::Cleanup).await;
        self.saved().await
    }
}

fn keeping_one() -> Spec {
    labelled("files").label("skep.volume-backup.keep=last=1")
}

#[tokio::test(start_paused = true)]
async fn the_newest_proven_backup_stays() {
    let swarm = Swarm::with_repository(keeping_one()).await;
    swarm.night(5).await;
    assert_eq!(swarm.drill("").await.phase(), RunPhase::Done);
    swarm.night(6).await;
    assert_eq!(swarm.night(7).await, [7, 5]);
    swarm.drill("").await;
    assert_eq!((swarm.night(8).await, swarm.starts("db")), (vec![8, 7], vec![0]));
}

#[tokio::test(start_paused = true)]
async fn a_failed_drill_keeps_all_backups_and_stays_a_problem_until_one_passes() {
    let swarm = Swarm::with_repository(keeping_one()).await;
    swarm.night(5).await;
    assert_failed(swarm.drill("no rows").await, "no rows");
    assert_eq!((swarm.night(6).await, swarm.verdict()), (vec![6, 5], Verdict::DrillFailed));
    *swarm.nodes.fault.lock() = Some((Action::Drill, Some(Status::resource_exhausted("no room"))));
    assert_failed(swarm.drill("").await, "no room");
    assert_eq!(swarm.verdict(), Verdict::DrillFailed);
    *swarm.nodes.fault.lock() = None;
    swarm.drill("").await;
    assert_eq!(swarm.verdict(), Verdict::Ok);
}

#[tokio::test(start_paused = true)]
async fn a_label_schedules_drills_once_there_is_a_backup() {
    let swarm =
        Swarm::with_repository(keeping_one().label("skep.volume-backup.drill=* * * * *")).await;
    pass(90).await;
    assert!(runs(&swarm.store.view()).iter().all(|run| run.kind() != Kind::Drill));
    swarm.night(5).await;
    pass(90).await;
    assert_eq!(
        swarm.status(Kind::Drill).last.unwrap().id,
        swarm.status(Kind::Volumes).last.unwrap().id
    );
}

#[tokio::test(start_paused = true)]
async fn the_container_gets_no_socket_and_nothing_that_a_task_writes() {
    let spec = labelled("files")
        .label("skep.volume-backup.only=/mnt/data")
        .mount(Type::Bind, "/var/run/docker.sock")
        .mount(Type::Bind, "/run/postgresql")
        .read_only()
        .mount(Type::Bind, "/srv/written")
        .mount(Type::Bind, "/srv/shared")
        .read_only()
        .mount(Type::Bind, "/srv/constant")
        .read_only()
        .volume("cache");
    let swarm = Swarm::with_repository(spec).await;
    swarm.create(of_project("shop_writer").mount(Type::Bind, "/srv/shared").on("node1")).await;
    swarm.nodes.disk("node1").paths.insert("/srv/shared".into(), true);
    pass(20).await;
    swarm.finish(Kind::Volumes).await;

    assert_eq!(swarm.drill("").await.phase(), RunPhase::Done);

    let mounts = swarm.nodes.drill.lock().0.container.clone().unwrap().mounts;
    let mounts =
        Vec::from_iter(mounts.iter().map(|mount| format!("{}>{}", mount.source, mount.target)));
    let expected = [
        "data>/mnt/data",
        ">/mnt/srv/written",
        ">/mnt/srv/shared",
        "/srv/constant>/mnt/srv/constant",
        ">/mnt/cache",
    ];
    assert_eq!(mounts, expected);
}

#[tokio::test(start_paused = true)]
async fn a_drill_does_not_take_the_backup_of_another_stack() {
    let swarm = Swarm::with_backup().await;
    let last = swarm.status(Kind::Volumes).last.unwrap();
    swarm.add_backup(&Backup { number: last.number + 1, ..last }, "former", 1);
    assert_failed(swarm.drill("").await, "has no backup yet");
}

#[tokio::test(start_paused = true)]
async fn a_download_that_meets_damage_stops_the_cleanup_until_all_data_is_checked() {
    let swarm = Swarm::with_backup().await;
    *swarm.nodes.fault.lock() = Some((Action::Fetch, Some(Status::data_loss("a pack"))));
    assert_failed(swarm.end_of(swarm.start_restore("", true).await.unwrap()).await, "a pack");
    assert_eq!(swarm.verdict(), Verdict::MayBeDamaged);
    assert_failed(swarm.finish(Kind::Cleanup).await, "removed nothing");
    pass(400).await;
    assert_eq!(swarm.verdict(), Verdict::Ok);
}

#[tokio::test(start_paused = true)]
async fn a_restore_erases_no_failure() {
    let swarm = Swarm::with_backup().await;
    *swarm.nodes.fault.lock() = Some((Action::Save, Some(Status::internal("no"))));
    swarm.finish(Kind::Volumes).await;
    let restore = swarm.end_of(swarm.start_restore("", true).await.unwrap()).await;
    assert_eq!((restore.phase(), swarm.verdict()), (RunPhase::Done, Verdict::Failed));
}

#[tokio::test(start_paused = true)]
async fn small_backups_stay_a_problem_until_they_are_accepted() {
    let swarm = Swarm::with_repository(keeping_one()).await;
    for writes in [90, 2, 3] {
        swarm.night(writes).await;
    }
    assert_eq!((swarm.saved().await, swarm.verdict()), (vec![3, 90], Verdict::Shrunk));
    let request = AcceptBackupsRequest { volumes: vec!["data".into()], foreign: false };
    swarm.backups.accept(&request).await.unwrap();
    swarm.night(4).await;
    assert_eq!(swarm.verdict(), Verdict::Ok);
    assert_refused(swarm.backups.accept(&request).await, "has neither");

    // The same loss happens again.
    swarm.night(90).await;
    swarm.night(2).await;
    assert_eq!(
        (swarm.saved().await[..2].to_vec(), swarm.verdict()),
        (vec![2, 90], Verdict::Shrunk)
    );
}

#[tokio::test(start_paused = true)]
async fn a_restore_asks_if_the_last_drill_on_its_backup_has_failed() {
    let swarm = Swarm::with_backup().await;
    swarm.drill("").await;
    let backup_id = swarm.status(Kind::Volumes).last.unwrap().id;
    let has_doubt = async || {
        let (volumes, backup_id) = (vec!["data".into()], backup_id.clone());
        let request = RestoreBackupsRequest {
            volumes,
            backup_id,
            stop: true,
            dry_run: true,
            ..Default::default()
        };
        swarm.backups.restore(&request, None).await.unwrap().has_doubt
    };
    assert!(!has_doubt().await);

    swarm.drill("no rows").await;
    assert!(has_doubt().await, "an earlier success does not count");

    swarm.night(8).await;
    swarm.drill("").await;
    assert!(has_doubt().await, "the success of another backup does not count");
}

#[test]
fn the_output_of_a_drill_shows_no_secret() {
    let files = [DrillFile { data: b"swordfish\n".to_vec().into(), target: None }];
    let mut text = "wrong password swordfish".to_owned();
    crate::drill::container::hide_secrets(&mut text, &files);
    assert_eq!(text, "wrong password ***");
}

#[tokio::test(start_paused = true)]
async fn a_request_for_all_drills_is_refused_if_no_service_has_backups() {
    let swarm = Swarm::with_repository(database()).await;
    let started = swarm.backups.start_drills(&StartDrillsRequest::default()).await;
    assert_refused(started, "no service has backups");
}

#[tokio::test(start_paused = true)]
async fn no_drill_runs_during_an_update_of_its_service() {
    let swarm = Swarm::with_backup().await;
    swarm.create(labelled("files").image(MISSING)).await;
    assert_failed(swarm.drill("").await, "an update of db has not ended");
}

#[tokio::test(start_paused = true)]
async fn a_drill_that_cannot_begin_does_not_hide_a_failed_one() {
    let swarm = Swarm::with_backup().await;
    swarm.drill("no rows").await;
    swarm.create(labelled("files").image(MISSING)).await;
    assert_eq!(swarm.drill("").await.phase(), RunPhase::Failed);
    assert_eq!(swarm.verdict(), Verdict::DrillFailed);
}

#[tokio::test(start_paused = true)]
async fn a_failed_drill_stays_a_problem_when_its_schedule_is_removed() {
    let swarm = Swarm::with_backup().await;
    swarm.create(labelled("files").label("skep.volume-backup.drill=@yearly")).await;
    pass(60).await;
    swarm.drill("no rows").await;
    assert_eq!(swarm.status(Kind::Drill).schedule, "@yearly");
    swarm.create(labelled("files")).await;
    pass(60).await;
    assert_eq!(swarm.status(Kind::Drill).schedule, "");
    assert_eq!(swarm.verdict(), Verdict::DrillFailed);
}
