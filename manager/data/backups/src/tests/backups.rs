//! Backups save only the right data, and restores change nothing until they have all of it.

use std::collections::BTreeSet;

use super::*;

const FAULTS: [&str; 4] = ["leader", "node", "leader and node", "repository"];

#[tokio::test(start_paused = true)]
async fn only_the_mode_stop_restarts_the_service_and_the_label_pins_its_volume() {
    for (spec, starts, kind) in [
        (labelled("files"), vec![0], backup::Kind::Files),
        (labelled("stop"), vec![0, 1], backup::Kind::Files),
        (service("db").label("skep.volume-backup.command=dump"), vec![0], backup::Kind::Dump),
    ] {
        let swarm = Swarm::with_repository(spec).await;
        let run = swarm.finish(Kind::Volumes).await;
        assert_eq!(
            (run.phase(), run.downtime_millis > 0),
            (RunPhase::Done, starts.len() > 1),
            "{run:?}"
        );
        assert_eq!((swarm.saved().await, swarm.starts("db")), (vec![1], starts));
        assert_eq!(swarm.status(Kind::Volumes).last.unwrap().kind(), kind);
        assert!(swarm.status(Kind::Swarm).last.is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn the_state_is_saved_at_once_when_a_credential_is_revoked() {
    let swarm = Swarm::with_backup().await;
    let credentials = vec![Default::default()];
    let user = skep_proto::skep::User { name: "ci".into(), credentials, ..Default::default() };
    let revoked = skep_proto::skep::User { credentials: Vec::new(), ..user.clone() };

    let mut backups = BTreeSet::new();
    for user in [&user, &revoked, &revoked] {
        let saved = swarm.volumes.store.batch([user], skep_records::save);
        assert!(saved.await.iter().all(|result| result.is_ok()));
        pass(30).await;
        backups.insert(swarm.status(Kind::Swarm).succeeded_at);
    }
    assert_eq!(backups.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_repository_that_is_down_stops_nothing_and_the_backup_is_retried() {
    let spec = labelled("stop").label("skep.volume-backup.schedule=@hourly");
    let swarm = Swarm::with_repository(spec).await;
    swarm.nodes.repository.content().is_down = true;
    pass(3650).await;
    assert!(swarm.status(Kind::Volumes).error.contains("it is down"));
    assert_eq!(swarm.starts("db"), [0]);
    swarm.nodes.repository.content().is_down = false;
    pass(330).await;
    assert_eq!((swarm.saved().await, swarm.status(Kind::Volumes).error), (vec![1], String::new()));
}

#[tokio::test(start_paused = true)]
async fn a_volume_without_its_data_is_never_saved() {
    for mode in ["files", "stop"] {
        let swarm = Swarm::with_repository(labelled(mode)).await;
        swarm.create(labelled(mode).replicas(0)).await;
        swarm.nodes.disk("node1").prune();
        swarm.nodes.disk("node1").writes = Some(3);
        let run = swarm.finish(Kind::Volumes).await;
        assert!(run.message.contains("not its pinned data"), "{run:?}");
        assert_eq!(swarm.saved().await, [0; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_backup_survives_each_fault_in_each_phase_or_fails_with_the_database_running() {
    for fault in FAULTS {
        let mut hit = BTreeSet::new();
        for seconds in (0..20).step_by(2) {
            let mut swarm = Swarm::with_repository(labelled("stop")).await;
            let number = swarm.start_run(Kind::Volumes).await;
            pass(seconds).await;
            hit.insert(swarm.suffer(fault, "node1").await);
            let run = swarm.until_run(number, RunPhase::Done).await;
            let (is_done, saved) = (run.phase() == RunPhase::Done, swarm.saved().await);
            assert!(is_done || fault == "repository", "{fault} after {seconds} s: {run:?}");
            assert_eq!(is_done, !saved.is_empty());
            let starts = swarm.starts("db");
            assert!(saved.iter().all(|writes| *writes > 0 && starts.contains(writes)));
            assert_eq!(
                (swarm.nodes_of("db"), &starts),
                ("node1".into(), &(0..starts.len() as u64).collect())
            );
        }
        let phases = [RunPhase::Waiting, RunPhase::Copying, RunPhase::Uploading];
        assert!(hit.is_superset(&phases.into()), "{hit:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_survives_each_fault_in_each_phase_or_leaves_the_old_data() {
    for (fault, node) in FAULTS.into_iter().flat_map(|fault| [(fault, "node1"), (fault, "node2")]) {
        let mut hit = BTreeSet::new();
        for millis in (0..12_000).step_by(900) {
            let mut swarm = Swarm::with_backup().await;
            let number = swarm.start_restore(node, true).await.unwrap();
            tokio::time::sleep(Duration::from_millis(millis)).await;
            hit.insert(swarm.suffer(fault, node).await);
            let run = swarm.until_run(number, RunPhase::Done).await;
            pass(10).await;
            let found = (swarm.nodes_of("db"), *swarm.starts("db").last().unwrap());
            if run.phase() == RunPhase::Done {
                assert_eq!(found, (node.into(), 1), "{fault} after {millis} ms");
            } else {
                assert_eq!(
                    (fault, found),
                    ("repository", ("node1".into(), 0)),
                    "{millis}: {run:?}"
                );
            }
        }
        let phases = [RunPhase::Downloading, RunPhase::Replacing];
        assert!(hit.is_superset(&phases.into()), "{hit:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_stops_tasks_only_on_request_and_can_be_cancelled() {
    let swarm = Swarm::with_backup().await;
    assert_refused(swarm.start_restore("", false).await, "in use by db; add --stop");
    *swarm.nodes.fault.lock() = Some((Action::Fetch, None));
    let number = swarm.start_restore("", true).await.unwrap();
    assert_refused(swarm.start_restore("", true).await, "has not ended");
    pass(5).await;
    swarm.backups.cancel("data", None).await.unwrap();
    assert_eq!(swarm.until_run(number, RunPhase::Done).await.phase(), RunPhase::Cancelled);
    assert_eq!(swarm.starts("db"), [0]);
}

#[tokio::test(start_paused = true)]
async fn the_volume_of_a_lost_node_is_restored_elsewhere_and_its_old_copy_stays_unused() {
    let swarm = Swarm::with_backup().await;
    swarm.lose("node1").await;
    pass(20).await;
    let all = swarm.restore_all().await;
    assert!(all.warnings[0].contains("may have newer data"), "{all:?}");
    let run = swarm.until_run(all.runs[0].number, RunPhase::Done).await;
    assert_eq!(run.phase(), RunPhase::Done, "{run:?}");
    swarm.bring_back("node1").await;
    pass(40).await;
    assert_eq!((swarm.nodes_of("db"), swarm.starts("db")), ("node2".into(), vec![0, 1]));
    assert_eq!(swarm.listed(), ["node1: old copy", "node2: "]);
}

#[tokio::test(start_paused = true)]
async fn a_lost_node_that_returns_during_the_download_keeps_its_database() {
    let swarm = Swarm::with_backup().await;
    swarm.lose("node1").await;
    pass(20).await;
    let request = RestoreBackupsRequest { stop: true, ..Default::default() };
    let number = swarm.backups.restore(&request, None).await.unwrap().runs[0].number;
    swarm.bring_back("node1").await;
    let run = swarm.until_run(number, RunPhase::Done).await;
    pass(20).await;
    assert_eq!((swarm.nodes_of("db"), swarm.starts("db")), ("node1".into(), vec![0, 7]), "{run:?}");
}

#[tokio::test(start_paused = true)]
async fn a_failed_restore_leaves_a_missing_volume_waiting() {
    let swarm = Swarm::with_backup().await;
    swarm.create(labelled("files").replicas(0)).await;
    swarm.nodes.disk("node1").prune();
    swarm.create(labelled("files")).await;
    let number = swarm.start_restore("", false).await.unwrap();
    swarm.nodes.repository.content().is_down = true;
    assert_eq!(swarm.until_run(number, RunPhase::Done).await.phase(), RunPhase::Failed);
    swarm.assert_waits("db", "had data on node1");
    swarm.nodes.repository.content().is_down = false;
    swarm.until_run(swarm.start_restore("", false).await.unwrap(), RunPhase::Done).await;
    assert_eq!(swarm.starts("db"), [0, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_volume_with_a_backup_awaits_its_data_also_if_it_was_unpinned() {
    let swarm = Swarm::with_backup().await;
    swarm.create(labelled("files").replicas(0)).await;
    swarm.unpin().await.unwrap();
    pass(60).await;
    swarm.pin("node2", true).await.unwrap();
    swarm.create(labelled("files")).await;
    swarm.assert_waits("db", "awaits its data on node2");
}

#[tokio::test(start_paused = true)]
async fn a_restore_is_refused_for_another_volume_and_warns_of_a_small_disk() {
    let swarm = Swarm::with_backup().await;
    let backup_id = swarm.status(Kind::Volumes).last.unwrap().id;
    let other =
        RestoreBackupsRequest { volumes: vec!["logs".into()], backup_id, ..Default::default() };
    assert_refused(swarm.backups.restore(&other, None).await, "is not one of volume logs");
    swarm.nodes.disk("node1").inspection = Some(|facts| facts.free_bytes = 0);
    let volumes = vec!["data".into()];
    let request =
        RestoreBackupsRequest { volumes, stop: true, dry_run: true, ..Default::default() };
    let plan = swarm.backups.restore(&request, None).await.unwrap();
    assert!(plan.runs.len() == 1 && plan.warnings[0].contains("has room for 0 MiB"), "{plan:?}");
}

#[tokio::test(start_paused = true)]
async fn each_replica_gets_its_own_backup_back() {
    let (swarm, second) = Swarm::with_replicas().await;
    assert_refused(swarm.start_restore("", true).await, "choose one with --slot");
    swarm.nodes.disk(&second).writes = Some(9);
    let volumes = vec!["data".into()];
    let request = RestoreBackupsRequest { volumes, slot: 2, stop: true, ..Default::default() };
    let run = swarm.backups.restore(&request, None).await.unwrap().runs.remove(0);
    assert_eq!(swarm.until_run(run.number, RunPhase::Done).await.node_id, second);
    assert_eq!(swarm.starts("db"), [0, 0, 5]);
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_without_a_receipt_is_not_restored_and_goes_after_the_next_backup() {
    let swarm = Swarm::with_backup().await;
    let last = swarm.status(Kind::Volumes).last.unwrap();
    let tags = catalog::tags(&Backup { number: last.number + 1, ..last.clone() }, 1);
    let id = swarm.nodes.repository.content().add(&catalog::host(&last.swarm), &tags, 3);
    assert_eq!(swarm.saved().await, [1]);
    for expected in [Some(3), None] {
        swarm.finish(Kind::Cleanup).await;
        assert_eq!(swarm.nodes.repository.content().writes(&id), expected);
        swarm.finish(Kind::Volumes).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_paused_update_does_not_prevent_a_restore() {
    let swarm = Swarm::with_backup().await;
    swarm.create(labelled("files").image(CRASHES)).await;
    pass(60).await;
    let number = swarm.start_restore("", true).await.unwrap();
    swarm.until_run(number, RunPhase::Done).await;
    assert!(swarm.until(Phase::Done).await.is_committed);
}

#[tokio::test(start_paused = true)]
async fn the_volume_of_a_drained_node_is_saved() {
    let swarm = Swarm::with_repository(labelled("stop")).await;
    swarm.set_availability("node1", Availability::Drain).await;
    pass(30).await;
    let run = swarm.finish(Kind::Volumes).await;
    assert_eq!((run.phase(), swarm.saved().await), (RunPhase::Done, vec![1]), "{run:?}");
}

#[tokio::test(start_paused = true)]
async fn a_cleanup_keeps_the_last_good_backup_and_those_of_the_original_swarm() {
    let spec = labelled("files").label("skep.volume-backup.keep=last=1");
    let mut swarm = Swarm::with_repository(spec).await;
    let back_up = async |swarm: &Swarm, writes| {
        swarm.nodes.disk("node1").writes = Some(writes);
        swarm.finish(Kind::Volumes).await;
    };
    for writes in [8, 9, 2] {
        back_up(&swarm, writes).await;
    }
    assert_eq!(swarm.status(Kind::Volumes).last.unwrap().shrunk_from_bytes, 9 << 20);
    swarm.finish(Kind::Cleanup).await;
    assert_eq!(swarm.saved().await, [2, 9]);

    swarm.restore_state().await;
    for writes in [3, 4] {
        back_up(&swarm, writes).await;
    }
    swarm.finish(Kind::Cleanup).await;
    assert_eq!(swarm.saved().await, [4, 2, 9]);
}

#[tokio::test(start_paused = true)]
async fn a_backup_that_hangs_ends_at_its_timeout() {
    let spec = labelled("files").label("skep.volume-backup.timeout=1m");
    let swarm = Swarm::with_repository(spec).await;
    *swarm.nodes.fault.lock() = Some((Action::Save, None));
    assert!(swarm.finish(Kind::Volumes).await.message.contains("not ended within 1m"));
}

#[tokio::test(start_paused = true)]
async fn only_a_node_with_a_labelled_volume_gets_the_keys_of_the_storage() {
    let swarm = Swarm::with_backup().await;
    let recipients = || swarm.backups.summary().unwrap().key_recipients.unwrap().node_ids;
    assert_eq!(recipients(), ["node1"]);
    let run = swarm.start_restore("node2", true).await.unwrap();
    swarm.until_run(run, RunPhase::Done).await;
    for (password, storage_key, expected) in [
        ("secret", "", &["node1", "node2"][..]),
        ("second", "", &["node1", "node2"]),
        ("third", "new", &["node2"]),
    ] {
        let (url, password, ssh_key) = ("/backups".into(), password.into(), storage_key.into());
        let access = Some(ResticAccess { url, password, ssh_key, ..Default::default() });
        let request = AddRepositoryRequest { access, replace: true, settings: None };
        swarm.backups.add(request).await.unwrap();
        assert_eq!(recipients(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn paused_backups_are_hourly_and_restart_nothing_also_when_the_leader_changes() {
    let mut swarm = Swarm::with_repository(labelled("pause")).await;
    for writes in 2..5 {
        swarm.nodes.disk("node1").writes = Some(writes);
        pass(3600).await;
    }
    assert_eq!(swarm.saved().await, [4, 3, 2]);
    assert_eq!(swarm.status(Kind::Volumes).pause_millis, 300);

    *swarm.nodes.fault.lock() = Some((Action::CopyPaused, None));
    let number = swarm.start_run(Kind::Volumes).await;
    pass(10).await;
    *swarm.nodes.fault.lock() = None;
    swarm.change_leader();
    assert_eq!(swarm.end_of(number).await.phase(), RunPhase::Done);
    assert_eq!(swarm.starts("db"), [0]);
}

#[tokio::test(start_paused = true)]
async fn a_stopped_service_with_a_dump_gets_a_backup_of_its_files() {
    let spec = || labelled("postgres").label("skep.volume-backup.schedule=@hourly");
    let swarm = Swarm::with_repository(spec()).await;
    assert_eq!(swarm.finish(Kind::Volumes).await.phase(), RunPhase::Done);
    swarm.nodes.disk("node1").writes = Some(7);

    swarm.create(spec().replicas(0)).await;
    pass(3700).await;

    assert_eq!(swarm.saved().await[0], 7);
    assert_eq!(swarm.status(Kind::Volumes).last.unwrap().kind(), backup::Kind::Files);
    assert_eq!(swarm.verdict(), backup_status::Verdict::Ok);
}
