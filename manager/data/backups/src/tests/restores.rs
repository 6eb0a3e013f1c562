//! A restore gives each volume its own backup, and replaces or stops nothing else.

use skep_placement::pins;
use skep_proto::swarmkit::{Task, TaskState};

use super::*;

const DUMP: &str = "skep.volume-backup.command=dump";

fn of_data() -> RestoreBackupsRequest {
    RestoreBackupsRequest { volumes: vec!["data".into()], stop: true, ..Default::default() }
}

impl Swarm {
    async fn plan(&self, request: RestoreBackupsRequest) -> Result<BackupRuns> {
        self.backups.restore(&RestoreBackupsRequest { dry_run: true, ..request }, None).await
    }

    async fn lose_first_node(&self) {
        self.lose("node1").await;
        pass(20).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_replica_gets_the_backup_of_its_slot() {
    for writes in [1, 5] {
        let (swarm, second) = Swarm::with_replicas().await;
        swarm.lose(if writes == 1 { "node1" } else { &second }).await;
        pass(20).await;
        swarm.end_of(swarm.restore_all().await.runs[0].number).await;
        assert_eq!(swarm.starts("db"), [0, 0, writes]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_named_slot_goes_to_its_node_unless_another_replica_is_named() {
    let (swarm, second) = Swarm::with_replicas().await;
    for (slot, node, expected) in [(1, "", "node1"), (2, "", &second), (2, "node1", "node1")] {
        let request = RestoreBackupsRequest { slot, node_id: node.into(), ..of_data() };
        let run = swarm.plan(request).await.unwrap().runs.remove(0);
        assert_eq!((run.volumes[0].slot, &*run.node_id, &*run.from_node_id), (slot, expected, ""));
    }
}

#[tokio::test(start_paused = true)]
async fn a_slot_with_two_pins_needs_its_node() {
    let swarm = Swarm::with_backup().await;
    swarm.add_pin("data", "node2").await;
    assert_refused(swarm.plan(of_data()).await, "choose one with --node");
}

#[tokio::test(start_paused = true)]
async fn the_newer_backup_of_another_volume_or_swarm_is_not_chosen() {
    let swarm = Swarm::with_backup().await;
    let last = swarm.status(Kind::Volumes).last.unwrap();
    let newer = Backup { number: last.number + 1, ..last.clone() };
    swarm.add_backup(&Backup { volume: "logs".into(), ..newer.clone() }, "", 1);
    swarm.add_backup(&Backup { swarm: "other".into(), ..newer }, "", 2);
    assert_eq!(swarm.saved().await, [1]);
    assert_eq!(swarm.plan(of_data()).await.unwrap().runs[0].volumes[0].backup, Some(last));
}

#[tokio::test(start_paused = true)]
async fn an_ambiguous_or_invalid_request_is_refused() {
    let swarm = Swarm::with_backup().await;
    let backup_id = swarm.status(Kind::Volumes).last.unwrap().id;
    swarm.plan(RestoreBackupsRequest { backup_id: backup_id.clone(), ..of_data() }).await.unwrap();
    for (request, reason) in [
        (RestoreBackupsRequest { backup_id, ..Default::default() }, "needs the names"),
        (RestoreBackupsRequest { slot: 1, ..Default::default() }, "a single volume"),
        (
            RestoreBackupsRequest { new_name: "copy".into(), ..Default::default() },
            "a single volume",
        ),
        (RestoreBackupsRequest { new_name: "../copy".into(), ..of_data() }, "not a valid name"),
    ] {
        assert_refused(swarm.plan(request).await, reason);
    }
}

#[tokio::test(start_paused = true)]
async fn a_dry_run_and_a_restore_under_another_name_leave_the_volume() {
    let swarm = Swarm::with_backup().await;
    swarm.plan(of_data()).await.unwrap();
    // These nodes have no room for other volumes than `data`.
    let last = swarm.status(Kind::Volumes).last.unwrap();
    let backup_id = swarm.add_backup(&Backup { size_bytes: 0, ..last }, "", 1);
    let request = RestoreBackupsRequest { backup_id, new_name: "copy".into(), ..of_data() };
    swarm.end_of(swarm.backups.restore(&request, None).await.unwrap().runs[0].number).await;
    let disk = swarm.nodes.disk("node1");
    assert!(disk.writes == Some(7) && disk.others.contains_key("copy"));
}

#[tokio::test(start_paused = true)]
async fn a_restore_of_all_fills_a_pruned_volume_on_its_own_node() {
    let swarm = Swarm::with_backup().await;
    swarm.create(labelled("files").replicas(0)).await;
    swarm.nodes.disk("node1").prune();
    swarm.create(labelled("files")).await;
    let request = RestoreBackupsRequest { node_id: "node2".into(), ..Default::default() };
    assert_eq!(swarm.plan(request).await.unwrap().runs[0].node_id, "node1");
}

#[tokio::test(start_paused = true)]
async fn a_restore_of_all_reports_each_volume_that_it_leaves_out() {
    for (spec, reason) in [
        (database(), "has no backup"),
        (service("db").label(DUMP).volume("log"), "is a dump"),
        (labelled("files").on("node1"), "cannot be restored"),
    ] {
        let swarm = Swarm::with_repository(spec).await;
        swarm.backups.start(&Default::default(), None).await.unwrap();
        pass(20).await;
        swarm.lose_first_node().await;
        let plan = swarm.restore_all().await;
        assert!(plan.skipped_volumes[0] == "data" && plan.warnings[0].contains(reason), "{plan:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_may_only_be_away_keeps_its_volume() {
    let swarm = Swarm::with_backup().await;
    let unknown = node_status::State::Unknown;
    swarm.change_node("node1", |node| node.status.as_mut().unwrap().set_state(unknown)).await;
    for node in ["", "node2"] {
        assert_refused(swarm.start_restore(node, true).await, "node node1 is not ready");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_volume_does_not_replace_one_that_is_pinned_during_the_download() {
    let swarm = Swarm::with_backup().await;
    swarm.lose_first_node().await;
    let number = swarm.start_restore("node2", true).await.unwrap();
    swarm.add_pin("data", "node2").await;
    assert_failed(swarm.end_of(number).await, "already pinned on node2");
}

#[tokio::test(start_paused = true)]
async fn the_other_volume_of_a_lost_task_awaits_its_data() {
    let swarm = Swarm::with_backup().await;
    swarm.create(labelled("files").volume("media")).await;
    swarm.lose_first_node().await;
    let plan = swarm.restore_all().await;
    assert!(plan.warnings.iter().any(|text| text.contains("media is pinned on node2 too")));
    swarm.until_run(plan.runs[0].number, RunPhase::Replacing).await;
    let media = pins::get(&swarm.store.view(), "media", "node2").unwrap().unwrap();
    assert_eq!(media.data.unwrap().state(), pinned_data::State::Awaited);
}

#[tokio::test(start_paused = true)]
async fn a_restore_warns_of_a_backup_that_has_shrunk() {
    let swarm = Swarm::with_backup().await;
    for (writes, warnings) in [(9, 0), (2, 1)] {
        swarm.nodes.disk("node1").writes = Some(writes);
        swarm.finish(Kind::Volumes).await;
        assert_eq!(swarm.plan(of_data()).await.unwrap().warnings.len(), warnings);
    }
}

#[tokio::test(start_paused = true)]
async fn a_task_that_starts_before_the_import_is_not_stopped_without_a_request() {
    // The download ends after 1 s, and the last check of the node after 2 s.
    for millis in [0, 1200] {
        let swarm = Swarm::with_backup().await;
        swarm.create(labelled("files").replicas(0)).await;
        let number = swarm.start_restore("", false).await.unwrap();
        tokio::time::sleep(Duration::from_millis(millis)).await;
        swarm.write(labelled("files")).await;
        assert_failed(swarm.end_of(number).await, "add --stop");
    }
}

#[tokio::test(start_paused = true)]
async fn a_container_that_is_no_task_keeps_its_volume() {
    let swarm = Swarm::with_backup().await;
    let number = swarm.start_restore("", true).await.unwrap();
    swarm.nodes.disk("node1").inspection = Some(|facts| facts.other_containers.push("c".into()));
    assert_failed(swarm.end_of(number).await, "is not a task");
    assert_refused(swarm.plan(of_data()).await, "is not a task");
}

#[tokio::test(start_paused = true)]
async fn a_failed_download_or_commit_fails_the_restore() {
    for action in [Action::Fetch, Action::Commit] {
        let swarm = Swarm::with_backup().await;
        *swarm.nodes.fault.lock() = Some((action, Some(Status::internal("no space"))));
        let number = swarm.start_restore("", true).await.unwrap();
        assert_failed(swarm.end_of(number).await, "no space");
        assert!(swarm.nodes.disk("node1").writes >= Some(7));
    }
}

#[tokio::test(start_paused = true)]
async fn no_download_begins_beside_a_move() {
    let swarm = Swarm::with_backup().await;
    let mut run = swarm.plan(of_data()).await.unwrap().runs.remove(0);
    *swarm.nodes.fault.lock() = Some((Action::Send, None));
    swarm.start_move().await.unwrap();
    pass(1).await;

    swarm.store.update(|tx| crate::runs::create(tx, &mut run)).await.unwrap();
    pass(60).await;

    let run = skep_records::backups::open_runs(&swarm.store.view()).remove(0);
    assert_eq!((run.transfer_id, &*run.message), (0, "a volume is being moved or copied"));
}

#[tokio::test(start_paused = true)]
async fn a_move_that_has_waited_for_a_restore_is_shown_as_the_operation_of_the_volume() {
    let swarm = Swarm::with_backup().await;
    *swarm.nodes.fault.lock() = Some((Action::Send, None));
    let number = swarm.start_restore("", true).await.unwrap();
    swarm.start_move().await.unwrap();

    assert_eq!(swarm.end_of(number).await.phase(), RunPhase::Done);
    pass(10).await;

    let listed = skep_volumes::listing::all(&swarm.store.view(), &swarm.volumes.reports.samples());
    let shown = listed[0].operation.as_ref().unwrap();
    assert_eq!((shown.kind().word(), shown.phase().word()), ("move", "copying"));
}

#[tokio::test(start_paused = true)]
async fn of_two_restores_at_once_only_one_starts() {
    for nodes in [["node1", "node1"], ["node1", "node2"], ["node2", "node3"]] {
        let swarm = Swarm::with_backup().await;
        let started = futures::future::join_all(nodes.map(|node| swarm.start_restore(node, true)));
        assert_eq!(started.await.iter().flatten().count(), 1, "{nodes:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn no_backup_starts_during_a_restore() {
    let swarm = Swarm::with_backup().await;
    swarm.start_restore("node2", true).await.unwrap();
    assert_refused(swarm.backups.start(&Default::default(), None).await, "restore of data has not");
}

#[tokio::test(start_paused = true)]
async fn a_cancellation_ends_neither_another_volumes_restore_nor_an_import() {
    let swarm = Swarm::with_backup().await;
    let number = swarm.start_restore("", true).await.unwrap();
    assert_eq!(swarm.backups.cancel("logs", None).await.unwrap().runs, []);
    swarm.until_run(number, RunPhase::Replacing).await;
    assert_eq!(swarm.backups.cancel("", None).await.unwrap().runs, []);
    assert_eq!(swarm.end_of(number).await.phase(), RunPhase::Done);
}

#[tokio::test(start_paused = true)]
async fn a_restored_swarm_does_not_continue_the_restores_of_its_original() {
    let mut swarm = Swarm::with_backup().await;
    let number = swarm.start_restore("", true).await.unwrap();
    swarm.restore_state().await;
    assert_eq!(swarm.end_of(number).await.phase(), RunPhase::Cancelled);
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_has_not_seen_the_end_of_its_run_creates_no_import() {
    for (is_cancelled, phase, reason) in
        [(true, RunPhase::Waiting, "cancelled"), (false, RunPhase::Failed, "has ended")]
    {
        let mut swarm = Swarm::with_backup().await;
        // This leader has no workers of its own.
        swarm.base.change_leader();
        let run = swarm.plan(of_data()).await.unwrap().runs.remove(0);
        let mut run = BackupRun { is_cancelled, phase: phase.into(), ..run };
        swarm.store.update(|tx| crate::runs::create(tx, &mut run)).await.unwrap();
        let mut runner = crate::worker::Runner {
            backups: swarm.backups.clone(),
            run,
            rng: StdRng::seed_from_u64(0),
            writer: 0,
            interruptions: Default::default(),
            errors_for_deployers: Default::default(),
        };
        assert_refused(runner.restore().await, reason);
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_that_has_replaced_the_data_is_not_repeated() {
    let swarm = Swarm::with_backup().await;
    let number = swarm.start_restore("", true).await.unwrap();
    swarm.until(Phase::Stopped).await;
    swarm.set_availability("node1", Availability::Drain).await;
    let run = swarm.end_of(number).await;
    assert_eq!(run.attempts, 1);
    assert_failed(run, "has the imported data");
}

#[tokio::test(start_paused = true)]
async fn a_restore_does_not_time_out_while_its_import_continues() {
    let swarm = Swarm::with_backup().await;
    let mut run = swarm.plan(of_data()).await.unwrap().runs.remove(0);
    run.timeout_seconds = 5;
    swarm.store.update(|tx| crate::runs::create(tx, &mut run)).await.unwrap();
    let run = swarm.end_of(run.number).await;
    assert!(run.phase() == RunPhase::Done && run.ended_at - run.started_at > 5, "{run:?}");
}

#[tokio::test(start_paused = true)]
async fn only_a_newer_backup_of_the_same_volume_and_swarm_becomes_the_last_by_its_restore() {
    let swarm = Swarm::with_backup().await;
    let last = swarm.status(Kind::Volumes).last.unwrap();
    let newer = Backup { created_at: last.created_at + 60, ..last.clone() };
    for (backup, counts) in [
        (Backup { created_at: 1, ..last }, false),
        (Backup { swarm: "other".into(), ..newer.clone() }, false),
        (Backup { volume: "logs".into(), ..newer.clone() }, false),
        (newer, true),
    ] {
        let mut run = swarm.plan(of_data()).await.unwrap().runs.remove(0);
        run.volumes[0].backup = Some(backup.clone());
        let failed = skep_volumes::refuse("no space");
        swarm.store.update(|tx| crate::runs::end(tx, &mut run, &failed)).await.unwrap();
        assert_ne!(swarm.status(Kind::Volumes).last.unwrap(), backup);
        swarm.store.update(|tx| crate::runs::end(tx, &mut run, &Ok(()))).await.unwrap();
        assert_eq!(swarm.status(Kind::Volumes).last == Some(backup), counts);
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_on_another_node_warns_of_a_folder_that_stays() {
    let swarm = Swarm::with_backup().await;
    let spec = labelled("files").label("skep.volume-backup.only=/mnt/data");
    swarm.create(spec.mount(mount::Type::Bind, "/srv")).await;
    swarm.lose_first_node().await;
    assert!(swarm.restore_all().await.warnings.concat().contains("/srv, which stays on node1"));
}

#[test]
fn a_few_digits_are_no_id() {
    let mut catalog = catalog::Catalog::default();
    catalog.backups.push(Backup { id: "0123456789".into(), ..Default::default() });
    let found = ["01234567", "0"].map(|id| crate::repository::find(&catalog, id).is_ok());
    assert_eq!(found, [true, false]);
}

#[tokio::test(start_paused = true)]
async fn a_restore_warns_of_newer_data_that_a_node_has_kept() {
    let swarm = Swarm::with_backup().await;
    let run = swarm.plan(of_data()).await.unwrap().runs.remove(0);
    let catalog = swarm.backups.catalog().await.unwrap();
    let choice = crate::choice::Choice::new(&swarm.store.view(), catalog).unwrap();
    for (is_removed, seconds, warnings) in [(true, i64::MAX, 1), (true, 1, 0), (false, i64::MAX, 1)]
    {
        let kept_at = Some(skep_proto::prost_types::Timestamp { seconds, nanos: 0 });
        let kept = KeptData {
            name: "data".into(),
            id: "k1".into(),
            docker_volume: "kept".into(),
            is_removed,
            kept_at,
            ..Default::default()
        };
        let mut report = swarm.nodes.disk("node1").report();
        report.volumes.as_mut().unwrap().kept.push(kept);
        swarm.volumes.reports.put("node1".into(), report);
        let samples = swarm.volumes.reports.samples();
        assert_eq!(
            crate::doubts::of_run(&swarm.store.view(), &samples, &choice, &run).len(),
            warnings
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_task_that_a_lost_node_still_has_is_stopped_when_its_volume_leaves() {
    let mut swarm = Swarm::with_backup().await;
    // No orchestrator replaces it, as when many nodes are lost at once.
    swarm.base.loops.abort_all();
    swarm.run_backups();
    swarm.lose("node1").await;
    swarm.until_run(swarm.start_restore("node2", true).await.unwrap(), RunPhase::Replacing).await;
    assert!(skep_objects::volumes::must_stop(&swarm.tasks("db")[0]));
}

#[tokio::test(start_paused = true)]
async fn a_restore_needs_a_backup_and_a_node_without_another_copy() {
    let swarm = Swarm::with_backup().await;
    swarm.create(labelled("files").volume("media")).await;
    swarm.lose_first_node().await;
    swarm.add_pin("media", "node2").await;
    for (name, reason) in [
        ("../data", "not a valid name"),
        ("logs", "volume logs has no backup"),
        ("data", "volume media is already pinned on node2"),
    ] {
        let (volumes, node_id) = (vec![name.into()], "node2".into());
        assert_refused(
            swarm.plan(RestoreBackupsRequest { volumes, node_id, ..of_data() }).await,
            reason,
        );
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_restore_of_a_named_volume_may_stop_tasks_that_start_later() {
    let swarm = Swarm::with_backup().await;
    swarm.lose_first_node().await;
    for (volumes, may_stop) in [(vec!["data".into()], true), (Vec::new(), false)] {
        let plan = swarm.plan(RestoreBackupsRequest { volumes, ..of_data() }).await.unwrap();
        assert_eq!(plan.runs[0].may_stop, may_stop);
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_volume_goes_to_a_node_that_has_room() {
    let swarm = Swarm::with_backup().await;
    swarm.lose_first_node().await;
    swarm.nodes.disk("node2").inspection = Some(|facts| facts.free_bytes = 1000);
    assert_eq!(swarm.plan(of_data()).await.unwrap().runs[0].node_id, "node3");
}

#[tokio::test(start_paused = true)]
async fn a_restore_of_all_takes_a_backup_that_has_shrunk_only_with_a_doubt() {
    let swarm = Swarm::with_backup().await;
    let last = swarm.status(Kind::Volumes).last.unwrap();
    swarm.add_backup(
        &Backup { number: last.number + 1, shrunk_from_bytes: 1 << 30, ..last },
        "",
        1,
    );
    swarm.lose_first_node().await;
    let plan = swarm.restore_all().await;
    assert!(plan.runs.len() == 1 && plan.warnings.concat().contains("much smaller"), "{plan:?}");
}

#[tokio::test(start_paused = true)]
async fn a_restore_on_a_named_node_leaves_the_unpinned_copies_of_other_nodes() {
    let swarm = Swarm::with_backup().await;
    for node in ["node1", "node3"] {
        swarm.store.update(|tx| skep_placement::copies::record(tx, "copy", node)).await.unwrap();
    }
    let (new_name, node_id) = ("copy".into(), "node2".into());
    let plan = swarm.plan(RestoreBackupsRequest { new_name, node_id, ..of_data() }).await;
    let run = plan.unwrap().runs.remove(0);
    assert_eq!((&*run.node_id, &*run.from_node_id), ("node2", ""));
}

#[tokio::test(start_paused = true)]
async fn an_import_involves_the_former_node_only_while_that_has_the_pin() {
    let swarm = Swarm::with_backup().await;
    for (former, expected) in [("node1", "node1"), ("node3", "node2")] {
        let run = BackupRun {
            volumes: vec![RunVolume { name: "data".into(), ..Default::default() }],
            from_node_id: former.into(),
            node_id: "node2".into(),
            ..Default::default()
        };
        assert_eq!(crate::restore::import_of(&swarm.store.view(), &run).node_id, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_marks_no_task_of_a_lost_node_that_is_replaced_or_was_never_assigned() {
    for (desired, state) in
        [(TaskState::Shutdown, TaskState::Running), (TaskState::Running, TaskState::Pending)]
    {
        let mut swarm = Swarm::with_backup().await;
        swarm.base.loops.abort_all();
        swarm.run_backups();
        swarm.lose("node1").await;
        let id = swarm.tasks("db")[0].id.parse().unwrap();
        let change = |task: &mut Task| {
            task.set_desired_state(desired);
            task.status.get_or_insert_default().set_state(state);
        };
        swarm.store.update(|tx| tx.modify::<Task>(&id, change)).await.unwrap();
        let number = swarm.start_restore("node2", true).await.unwrap();
        assert_eq!(swarm.until_run(number, RunPhase::Replacing).await.phase(), RunPhase::Replacing);
        let view = swarm.store.view();
        assert!(!skep_objects::volumes::must_stop(view.get::<Task>(&id).unwrap()), "{state:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_import_is_repeated_only_between_its_stop_and_its_commit() {
    for (has_stopped, is_committed, fails) in
        [(false, false, true), (true, false, false), (true, true, true)]
    {
        let mut swarm = Swarm::with_backup().await;
        swarm.base.loops.abort_all();
        swarm.run_backups();
        let number = swarm.start_restore("", true).await.unwrap();
        let key = [swarm.until_run(number, RunPhase::Replacing).await.operation_number.to_string()];
        let import = VolumeOperation {
            phase: Phase::Failed.into(),
            stopped_at: has_stopped.then(Default::default),
            is_committed,
            ..skep_records::get(&swarm.store.view(), &key).unwrap().unwrap()
        };
        swarm.store.update(|tx| skep_records::save(tx, &import)).await.unwrap();
        pass(1).await;
        let run = runs(&swarm.store.view()).pop().unwrap();
        assert_eq!(run.phase() == RunPhase::Failed, fails, "{import:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_dump_replaces_the_data_only_if_it_has_loaded() {
    for (failure, starts) in [("", vec![0, 1]), ("it is cut", vec![0])] {
        let swarm = Swarm::with_repository(service("db").label(DUMP)).await;
        swarm.finish(Kind::Volumes).await;
        swarm.nodes.disk("node1").writes = Some(9);
        swarm.nodes.drill.lock().1 = failure.into();
        let request = RestoreBackupsRequest { load: "psql".into(), ..of_data() };
        let number = swarm.backups.restore(&request, None).await.unwrap().runs[0].number;
        let run = swarm.end_of(number).await;
        pass(20).await;
        assert!(run.message.contains(failure), "{run:?}");
        assert_eq!(swarm.starts("db"), starts);
        assert_eq!(swarm.nodes.drill.lock().0.options.as_ref().unwrap().load, "psql");
    }
}

#[tokio::test(start_paused = true)]
async fn a_dump_is_not_loaded_if_its_data_could_go_to_another_volume() {
    let swarm = Swarm::with_repository(service("db").label(DUMP)).await;
    swarm.finish(Kind::Volumes).await;
    swarm.create(service("db").label(DUMP).volume("log")).await;
    assert_refused(swarm.plan(of_data()).await, "does not cover exactly one volume");
}

#[tokio::test(start_paused = true)]
async fn a_restore_cancels_a_running_backup_of_its_volume() {
    for (mode, slow_step) in
        [("pause", Action::CopyPaused), ("files", Action::Save), ("stop", Action::Send)]
    {
        let swarm = Swarm::with_repository(labelled(mode)).await;
        swarm.finish(Kind::Volumes).await;
        swarm.nodes.disk("node1").writes = Some(7);
        *swarm.nodes.fault.lock() = Some((slow_step, None));
        let backup = swarm.start_run(Kind::Volumes).await;
        pass(5).await;

        let restore = swarm.start_restore("", true).await.unwrap();
        assert_eq!(swarm.end_of(backup).await.phase(), RunPhase::Cancelled, "{mode}");
        *swarm.nodes.fault.lock() = None;

        assert_eq!(swarm.end_of(restore).await.phase(), RunPhase::Done, "{mode}");
        assert_eq!(swarm.saved().await, [1]);
        assert_eq!(swarm.starts("db").last(), Some(&1), "{mode}");
    }
}
