//! A backup counts only if it is complete and consistent, and stops tasks only as it must.

use super::*;

fn dumped() -> Spec {
    service("db").label("skep.volume-backup.command=dump")
}

impl Swarm {
    /// The run of a dump whose service has been stopped since the request.
    async fn dump_without_task(&self) -> BackupRun {
        let mut run = crate::sources::all(&self.store.view()).remove(0).run;
        self.create(dumped().replicas(0)).await;
        self.store.update(|tx| crate::runs::create(tx, &mut run)).await.unwrap();
        self.end_of(run.number).await
    }
}

#[tokio::test(start_paused = true)]
async fn a_run_fails_with_each_of_its_calls_to_the_repository() {
    for (kind, call) in [
        (Kind::Volumes, "snapshot"),
        (Kind::Volumes, "receipt"),
        (Kind::Swarm, "save"),
        (Kind::Swarm, "receipt"),
        (Kind::Check, "verify"),
        (Kind::Cleanup, "forget"),
    ] {
        let swarm = Swarm::with_backup().await;
        let last = swarm.status(kind).last;
        swarm.nodes.repository.content().failing = Some(call);
        assert_failed(swarm.finish(kind).await, call);
        assert_eq!(swarm.status(kind).last, last);
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_copy_or_dump_is_not_saved() {
    for (spec, action) in [(labelled("stop"), Action::SendLast), (dumped(), Action::Dump)] {
        let swarm = Swarm::with_repository(spec).await;
        *swarm.nodes.fault.lock() = Some((action, Some(Status::internal("no space"))));
        assert_failed(swarm.finish(Kind::Volumes).await, "no space");
        assert_eq!(swarm.saved().await, [0; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_dump_that_a_change_of_leader_has_cut_is_made_again() {
    let mut swarm = Swarm::with_repository(dumped()).await;
    *swarm.nodes.fault.lock() = Some((Action::Dump, None));
    let mut run = crate::sources::all(&swarm.store.view()).remove(0).run;
    swarm.store.update(|tx| crate::runs::create(tx, &mut run)).await.unwrap();
    pass(8).await;
    let open = skep_records::backups::open_runs(&swarm.store.view());
    assert!(open.iter().any(|run| run.phase() == RunPhase::Copying), "{open:?}");

    *swarm.nodes.fault.lock() = None;
    swarm.change_leader();
    assert_eq!(swarm.end_of(run.number).await.phase(), RunPhase::Done);
    assert_eq!(swarm.saved().await, [1]);
}

#[tokio::test(start_paused = true)]
async fn data_that_the_node_has_not_identified_is_not_saved() {
    let swarm = Swarm::with_repository(dumped()).await;
    *swarm.nodes.fault.lock() = Some((Action::Identify, Some(Status::unavailable("away"))));
    assert_failed(swarm.finish(Kind::Volumes).await, "has not identified");
}

#[tokio::test(start_paused = true)]
async fn a_dump_runs_only_in_a_running_task_of_its_service() {
    let swarm = Swarm::with_repository(dumped()).await;
    swarm.create(service("web")).await;
    assert_failed(swarm.dump_without_task().await, "db has no running task");
}

#[tokio::test(start_paused = true)]
async fn a_dump_does_not_enter_a_task_with_more_rights_than_its_author() {
    let spec = dumped().label("com.docker.stack.namespace=shop").mount(mount::Type::Bind, "/");
    let swarm = Swarm::with_repository(spec).await;
    assert_eq!(swarm.finish(Kind::Volumes).await.phase(), RunPhase::Done);
    let mut run = crate::sources::all(&swarm.store.view()).remove(0).run;
    run.command = "of another spec".into();
    swarm.store.update(|tx| crate::runs::create(tx, &mut run)).await.unwrap();
    assert_failed(swarm.end_of(run.number).await, "the command was not run");
}

#[tokio::test(start_paused = true)]
async fn deployers_read_no_error_of_the_repository_or_of_a_task_outside_their_stack() {
    for action in [Action::Dump, Action::Save] {
        let swarm = Swarm::with_repository(dumped()).await;
        *swarm.nodes.fault.lock() = Some((action, Some(Status::internal("secret"))));
        assert!(!swarm.finish(Kind::Volumes).await.is_message_for_deployers);
        assert!(swarm.dump_without_task().await.is_message_for_deployers);
    }
}

#[tokio::test(start_paused = true)]
async fn a_shared_volume_is_saved_once_in_the_most_consistent_mode() {
    let swarm = Swarm::with_repository(labelled("files")).await;
    swarm.create(service("web").label("skep.volume-backup=stop")).await;
    let sources = crate::sources::all(&swarm.store.view());
    assert_eq!(Vec::from_iter(sources.iter().map(|source| &source.run.service_name)), ["web"]);
}

#[tokio::test(start_paused = true)]
async fn a_request_gets_a_new_run_if_the_open_one_has_started() {
    let swarm = Swarm::with_backup().await;
    for kind in [Kind::Swarm, Kind::Volumes] {
        let started = swarm.until_run(swarm.start_run(kind).await, RunPhase::Uploading).await;
        let waiting = swarm.start_run(kind).await;
        assert_ne!(waiting, started.number);
        assert_eq!(swarm.start_run(kind).await, waiting);
        swarm.end_of(waiting).await;
        // The exception for the first state does not apply to volumes.
        let unsaved = BackupStatus { last: None, ..swarm.status(Kind::Swarm) };
        swarm.store.update(|tx| skep_records::save(tx, &unsaved)).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_saves_the_named_volumes_or_all_with_the_state() {
    let swarm = Swarm::with_backup().await;
    swarm.create(of_project("shop_web").volume("media").label("skep.volume-backup=stop")).await;
    let start = async |names: &[&str]| {
        let volumes = names.iter().map(ToString::to_string).collect();
        let request = StartBackupRunsRequest { volumes, ..Default::default() };
        swarm.backups.start(&request, None).await.map(|started| started.runs.len())
    };
    assert_eq!([start(&["data"]).await, start(&[]).await], [Ok(1), Ok(3)]);
    assert_refused(start(&["data", "logs"]).await, "no service backs up volume logs");
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_backup_starts_the_database_again() {
    let swarm = Swarm::with_repository(labelled("stop")).await;
    *swarm.nodes.fault.lock() = Some((Action::SendLast, None));
    swarm.start_run(Kind::Volumes).await;
    swarm.until(Phase::Stopped).await;
    swarm.backups.cancel("", None).await.unwrap();
    swarm.assert_end(Phase::Cancelled, "", "node1").await;
}

#[tokio::test(start_paused = true)]
async fn a_backup_stops_the_database_three_times_at_most() {
    let swarm = Swarm::with_repository(labelled("stop")).await;
    *swarm.nodes.fault.lock() = Some((Action::Save, Some(Status::unavailable("away"))));
    assert_failed(swarm.finish(Kind::Volumes).await, "interrupted 3 times");
    assert_eq!(swarm.starts("db"), [0, 1, 2, 3]);
}

#[tokio::test(start_paused = true)]
async fn a_backup_waits_for_an_operation_on_its_volume() {
    let swarm = Swarm::with_backup().await;
    *swarm.nodes.fault.lock() = Some((Action::Send, None));
    swarm.start_move().await.unwrap();
    let request = StartBackupRunsRequest { volumes: vec!["data".into()], ..Default::default() };
    let number = swarm.backups.start(&request, None).await.unwrap().runs[0].number;
    pass(300).await;
    let run = skep_records::backups::open_runs(&swarm.store.view()).remove(0);
    assert_eq!((run.started_at, &*run.message), (0, "a volume is being moved or copied"));

    *swarm.nodes.fault.lock() = None;
    swarm.store.update(|tx| skep_volumes::cancel(tx, "data")).await.unwrap();

    assert_eq!(swarm.end_of(number).await.phase(), RunPhase::Done);
}

#[tokio::test(start_paused = true)]
async fn without_a_mark_only_a_dump_is_saved_and_none_after_a_restore_of_the_swarm() {
    use pinned_data::State::{Claimed, Restored};
    for (spec, state, expected) in [
        (dumped(), Claimed, RunPhase::Done),
        (dumped(), Restored, RunPhase::Failed),
        (labelled("stop"), Claimed, RunPhase::Failed),
    ] {
        let swarm = Swarm::with_repository(spec).await;
        *swarm.nodes.fault.lock() = Some((Action::Identify, Some(Status::internal("no marks"))));
        let mut pin = swarm.pins().remove(0);
        pin.data.as_mut().unwrap().set_state(state);
        swarm.store.update(|tx| skep_records::save(tx, &pin)).await.unwrap();
        assert_eq!(swarm.finish(Kind::Volumes).await.phase(), expected, "{state:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_pinned_volume_keeps_its_last_backup_without_its_service() {
    let swarm = Swarm::with_backup().await;
    swarm.remove("db").await;
    pass(20).await;
    let status = swarm.status(Kind::Volumes);
    assert!(status.last.is_some() && status.schedule.is_empty(), "{status:?}");
}

#[tokio::test(start_paused = true)]
async fn a_backup_without_room_for_its_copy_stops_nothing() {
    let swarm = Swarm::with_repository(labelled("stop")).await;
    swarm.nodes.disk("node1").inspection = Some(|facts| facts.free_files = 0);
    let run = swarm.finish(Kind::Volumes).await;
    assert_eq!(run.operation_number, 0);
    assert_failed(run, "has room for");
}

/// `skep doctor` advises `skep backup run VOLUME` for it.
#[tokio::test(start_paused = true)]
async fn a_requested_run_ends_an_overdue_backup() {
    let swarm = Swarm::with_backup().await;
    let overdue = BackupStatus { overdue_at: 1, ..swarm.status(Kind::Volumes) };
    swarm.store.update(|tx| skep_records::save(tx, &overdue)).await.unwrap();
    let verdict = || {
        let statuses = swarm.backups.summary().unwrap().statuses;
        statuses.iter().find(|status| status.volume == "data").unwrap().verdict()
    };
    assert_eq!(verdict(), backup_status::Verdict::Overdue);
    swarm.finish(Kind::Volumes).await;
    assert_eq!(verdict(), backup_status::Verdict::Ok);
}

#[tokio::test(start_paused = true)]
async fn a_new_schedule_does_not_end_an_overdue_backup() {
    let swarm = Swarm::with_backup().await;
    let mut overdue = BackupStatus { overdue_at: 1, ..swarm.status(Kind::Volumes) };
    overdue.last.as_mut().unwrap().created_at -= 10 * 24 * 3600;
    swarm.store.update(|tx| skep_records::save(tx, &overdue)).await.unwrap();
    swarm.create(labelled("files").label("skep.volume-backup.schedule=30 5 * * *")).await;
    pass(60).await;
    let statuses = swarm.backups.summary().unwrap().statuses;
    let status = statuses.iter().find(|status| status.volume == "data").unwrap();
    assert_eq!(status.schedule, "30 5 * * *");
    assert_eq!(status.verdict(), backup_status::Verdict::Overdue);
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_does_not_upload_a_saved_part_again() {
    let mut swarm = Swarm::with_repository(labelled("stop")).await;
    swarm.nodes.disk("node1").others.insert("media".into(), Default::default());
    swarm.create(labelled("stop").volume("media")).await;
    pass(20).await;
    let number = swarm.start_run(Kind::Volumes).await;
    let id_of = |run: &BackupRun, part: usize| run.volumes[part].backup.clone().unwrap().id;
    let mut run = swarm.until_run(number, RunPhase::Uploading).await;
    while id_of(&run, 0).is_empty() && !run.has_ended() {
        tokio::time::sleep(Duration::from_millis(100)).await;
        run = swarm.until_run(number, RunPhase::Uploading).await;
    }
    assert_eq!(id_of(&run, 1), "");

    swarm.change_leader();
    let ended = swarm.end_of(number).await;
    assert_eq!((ended.phase(), id_of(&ended, 0)), (RunPhase::Done, id_of(&run, 0)));
}
