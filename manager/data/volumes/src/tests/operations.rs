//! Moves, and jobs that stop tasks.

use skep_objects::task::is_alive;
use skep_placement::{Subject, locate};

use super::*;

/// A database that is neither sticky nor restarted by its policy.
async fn plain() -> Swarm {
    Swarm::with(unsticky("db").never_restarted()).await
}

/// Waits until the database has a task on the target of its move.
async fn task_on_target(swarm: &Swarm) -> Task {
    swarm.until(Phase::Starting).await;
    loop {
        if let Some(task) = swarm.tasks("db").into_iter().find(|task| task.node_id == "node2") {
            return Task::clone(&task);
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_move_survives_a_change_of_leader_in_each_phase() {
    for phase in
        [Phase::Preparing, Phase::Copying, Phase::Stopping, Phase::Stopped, Phase::Starting]
    {
        let mut swarm = plain().await;
        // A move that nothing blocks leaves its first phase as soon as the leader sees it.
        if phase == Phase::Preparing {
            swarm.loops.abort_all();
        }
        swarm.start_move().await.unwrap();
        assert_eq!(swarm.until(phase).await.phase(), phase);
        swarm.change_leader();
        swarm.assert_end(Phase::Done, "", "node2").await;
        let starts = swarm.starts("db");
        assert_eq!(starts, Vec::from_iter(0..starts.len() as u64), "{phase:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn each_failure_leaves_the_task_where_it_was() {
    for (action, status, message, starts) in [
        (Action::PullImage, Some(Status::failed_precondition("no image")), "no image", 1),
        (Action::Begin, Some(Status::unavailable("away")), "node node2: away", 1),
        (Action::Receive, Some(Status::resource_exhausted("full")), "full", 1),
        (Action::SendLast, None, "allowed downtime of 30s", 2),
        (Action::Commit, Some(Status::unavailable("away")), "stay on node1", 4),
    ] {
        let swarm = plain().await;
        *swarm.nodes.fault.lock() = Some((action, status));
        swarm.start_move().await.unwrap();
        swarm.assert_end(Phase::Failed, message, "node1").await;
        assert_eq!(swarm.starts("db"), Vec::from_iter(0..starts), "{message}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_move_starts_the_task_again() {
    let swarm = plain().await;
    swarm.start_move().await.unwrap();
    swarm.until(Phase::Stopped).await;
    swarm.assert_waits("db", "locked for a move to node2");
    assert_refused(swarm.start_move().await, "is busy");
    swarm.store.update(|tx| crate::cancel(tx, "data")).await.unwrap();
    swarm.assert_end(Phase::Cancelled, "stay on node1", "node1").await;
}

#[tokio::test(start_paused = true)]
async fn a_move_is_undone_only_if_nothing_has_run_on_the_target() {
    for (end, message, node) in [
        (TaskState::Rejected, "stay on node1", "node1"),
        (TaskState::Failed, "is on node2 now", ""),
    ] {
        let swarm = plain().await;
        swarm.start_move().await.unwrap();
        swarm.end(&task_on_target(&swarm).await, end).await;
        swarm.assert_end(Phase::Failed, message, node).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_does_not_undo_a_move() {
    let mut swarm = plain().await;
    swarm.start_move().await.unwrap();
    let task = task_on_target(&swarm).await;
    swarm.change_leader();
    swarm.end(&task, TaskState::Rejected).await;
    swarm.assert_end(Phase::Failed, "is on node2 now", "").await;
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_does_not_report_an_undone_move_as_done() {
    let mut swarm = plain().await;
    swarm.start_move().await.unwrap();
    swarm.until(Phase::Starting).await;
    // The old leader has moved the pin back, but has not stored the failure.
    swarm.loops.abort_all();
    let (pin, source) = (swarm.pins().remove(0), "node1".parse().ok());
    swarm.store.update(|tx| skep_placement::pins::relocate(tx, &pin, source)).await.unwrap();
    swarm.change_leader();
    let ended = swarm.until(Phase::Done).await;
    assert_eq!(ended.phase(), Phase::Failed);
    assert!(ended.message.contains("its tasks did not start on node2"), "{ended:?}");
}

#[tokio::test(start_paused = true)]
async fn the_service_starts_again_after_each_end_of_a_job() {
    for image in [EXITS, CRASHES, MISSING] {
        let swarm = plain().await;
        swarm.create(job("job", image).label(STOPS)).await;
        swarm.assert_end(Phase::Done, "", "node1").await;
        assert_eq!(swarm.starts("db"), [0, 1]);
    }
    for is_removed in [false, true] {
        let mut swarm = plain().await;
        swarm.create(job("job", "endless").label(STOPS)).await;
        assert_eq!([swarm.nodes_of("job"), swarm.nodes_of("db")], ["node1", ""]);
        swarm.change_leader();
        if is_removed {
            swarm.remove("job").await;
            swarm.assert_end(Phase::Done, "", "node1").await;
        } else {
            swarm.assert_end(Phase::Failed, "allowed downtime", "node1").await;
            assert!(swarm.tasks("job").iter().all(|task| !is_alive(task)));
        }
        assert_eq!(swarm.starts("db"), [0, 1]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_undone_move_leaves_a_sticky_service_with_one_pin() {
    for delay in 0..20 {
        let swarm = Swarm::with(database()).await;
        swarm.start_move().await.unwrap();
        let new = task_on_target(&swarm).await;
        tokio::time::sleep(Duration::from_millis(delay)).await;
        swarm.end(&new, TaskState::Rejected).await;
        swarm.assert_end(Phase::Failed, "stay on node1", "node1").await;
        assert_eq!(swarm.pins().len(), 1);

        // A replacement that was made for the target, and is assigned after the undo.
        let (view, waiting) = (swarm.store.view(), Task { node_id: String::new(), ..new });
        let service = skep_objects::task::containers::service(&view, "db").unwrap();
        assert_eq!(locate(&view, Subject::Task(service, &waiting)), Ok("node1".parse().ok()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_further_replica_does_not_start_on_an_old_copy() {
    let swarm = Swarm::with(database()).await;
    swarm.set_availability("node3", Availability::Pause).await;
    swarm.complete_move().await;
    swarm.create(database().replicas(2)).await;
    swarm.assert_waits("db", "of which node1 has an old copy");
    swarm.nodes.disk("node1").prune();
    pass(60).await;
    assert_eq!(swarm.nodes_of("db"), "node2 node1");
}

#[tokio::test(start_paused = true)]
async fn a_move_waits_for_a_job_and_for_a_silent_source() {
    let swarm = Swarm::with(database()).await;
    swarm.create(writing_job("job", "endless")).await;
    swarm.start_move().await.unwrap();
    pass(60).await;
    assert_eq!(swarm.until(Phase::Copying).await.message, "waiting for job job");
    swarm.remove("job").await;
    swarm.assert_end(Phase::Done, "", "node2").await;

    let swarm = Swarm::with(database()).await;
    swarm.start_move().await.unwrap();
    swarm.until(Phase::Stopping).await;
    swarm.lose("node1").await;
    pass(5).await;
    let operation = swarm.until(Phase::Preparing).await;
    assert!(operation.phase() == Phase::Preparing && operation.message.starts_with("retrying"));
}

#[tokio::test(start_paused = true)]
async fn a_service_that_appears_during_the_stop_is_checked_too() {
    let swarm = Swarm::with(database()).await;
    swarm.start_move().await.unwrap();
    swarm.until(Phase::Stopped).await;
    swarm.write(service("app").mount(mount::Type::Bind, "/srv")).await;
    swarm.assert_end(Phase::Failed, "app also writes to /srv", "node1").await;
}

#[tokio::test(start_paused = true)]
async fn a_service_that_was_removed_during_a_move_returns_to_the_moved_data() {
    let swarm = Swarm::with(database()).await;
    swarm.remove("db").await;
    swarm.create(service("renamed").label(STICKY)).await;
    swarm.remove("renamed").await;
    swarm.complete_move().await;
    swarm.create(service("renamed").label(STICKY)).await;
    assert_eq!((swarm.nodes_of("renamed"), swarm.starts("renamed")), ("node2".into(), vec![1, 2]));
}

#[tokio::test(start_paused = true)]
async fn an_export_does_not_abort_a_move_that_is_copying_the_volume() {
    let swarm = plain().await;
    swarm.start_move().await.unwrap();
    swarm.until(Phase::Copying).await;

    let request = ExportVolumeRequest { name: "data".into(), ..Default::default() };
    let exported = swarm.volumes.export(&request, 1).await;

    assert_refused(exported.map(drop), "a backup or a move is copying it");
    swarm.assert_end(Phase::Done, "", "node2").await;
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_names_the_volume_whose_copy_has_failed_for_good() {
    for (action, status, expected) in [
        (Action::Begin, Some(Status::failed_precondition("no")), "logs"),
        (Action::Send, Some(Status::failed_precondition("too deep")), "logs"),
        (Action::SendLast, Some(Status::data_loss("unreadable")), "logs"),
        (Action::Send, Some(Status::unavailable("away")), ""),
        (Action::SendLast, None, ""),
    ] {
        let swarm = Swarm::with(database()).await;
        swarm.nodes.disk("node1").others.entry("logs".into()).or_default();
        *swarm.nodes.fault.lock() = Some((action, status));
        *swarm.nodes.fault_name.lock() = Some("logs".into());
        let create = |tx: &mut skep_store::Tx| {
            let (kind, names) = (volume_operation::Kind::Snapshot, ["data", "logs"]);
            let mut operation = crate::plan::new(tx, kind, names.map(Into::into).into(), "node1");
            operation.max_downtime = Duration::from_secs(30).try_into().ok();
            crate::plan::create(tx, &mut operation)
        };
        swarm.store.update(create).await.unwrap();

        let ended = swarm.until(Phase::Done).await;
        assert_eq!((ended.phase(), &*ended.failed_name), (Phase::Failed, expected), "{ended:?}");
    }
}
