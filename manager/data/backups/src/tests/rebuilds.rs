//! What a restored swarm knows about its backups.

use skep_proto::skep::backup_status::Verdict;

use super::*;

fn verdict(swarm: &Swarm) -> Verdict {
    let statuses = swarm.backups.summary().unwrap().statuses;
    statuses.iter().find(|status| status.volume == "data").unwrap().verdict()
}

async fn saved_states(swarm: &Swarm) -> usize {
    pass(30).await;
    let backups = swarm.backups.catalog().await.unwrap().backups;
    backups.iter().filter(|backup| backup.kind() == backup::Kind::Swarm).count()
}

/// Returns a backup that the swarm has made after its last one, and that its state lacks.
fn later(swarm: &Swarm, volume: &str, service_name: &str) -> Backup {
    let last = swarm.status(Kind::Volumes).last.unwrap();
    Backup {
        volume: volume.into(),
        service_name: service_name.into(),
        number: last.number + 100,
        created_at: last.created_at + 100,
        history: vec![BackupStamp { count: 1000, ..last.history[0] }],
        worker_id: String::new(),
        ..last
    }
}

#[tokio::test(start_paused = true)]
async fn the_state_is_saved_when_data_is_new_gets_its_first_backup_or_fails() {
    let swarm = Swarm::with_repository(service("db")).await;
    let first = saved_states(&swarm).await;

    swarm.create(labelled("files")).await;
    assert_eq!(saved_states(&swarm).await, first + 1);
    for _ in 0..2 {
        swarm.finish(Kind::Volumes).await;
        assert_eq!(saved_states(&swarm).await, first + 2);
    }
    *swarm.nodes.fault.lock() = Some((Action::Save, Some(Status::internal("no"))));
    for _ in 0..2 {
        swarm.finish(Kind::Volumes).await;
        assert_eq!(saved_states(&swarm).await, first + 3);
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_backup_stays_failed_until_the_next_one() {
    let mut swarm = Swarm::with_backup().await;
    *swarm.nodes.fault.lock() = Some((Action::Save, Some(Status::internal("no"))));
    swarm.finish(Kind::Volumes).await;
    *swarm.nodes.fault.lock() = None;

    swarm.restore_state().await;
    swarm.end_of(swarm.start_restore("", true).await.unwrap()).await;
    assert_eq!(verdict(&swarm), Verdict::Failed);
    swarm.finish(Kind::Volumes).await;
    assert_eq!(verdict(&swarm), Verdict::Ok);
}

#[tokio::test(start_paused = true)]
async fn a_restored_dump_that_lacks_a_database_is_failed_also_if_the_state_is_older() {
    let mut swarm = Swarm::with_backup().await;
    swarm.add_backup(&Backup { is_incomplete: true, ..later(&swarm, "data", "db") }, "", 1);
    swarm.restore_state().await;
    swarm.end_of(swarm.start_restore("", true).await.unwrap()).await;
    assert_eq!(verdict(&swarm), Verdict::Failed);
}

#[tokio::test(start_paused = true)]
async fn a_restore_of_all_names_each_backup_that_no_service_claims() {
    let mut swarm = Swarm::with_backup().await;
    let id = swarm.add_backup(&later(&swarm, "new_data", "new_db"), "new", 1);
    let history = swarm.status(Kind::Volumes).last.unwrap().history;
    swarm.add_backup(&Backup { history, ..later(&swarm, "old_data", "old_db") }, "old", 2);
    swarm.restore_state().await;

    let plan = swarm.restore_all().await;

    assert_eq!(plan.skipped_volumes, ["new_data"]);
    let advice = format!("run 'skep volume restore --id {id} new_data', and then deploy new_db");
    assert!(plan.warnings[0].contains(&advice), "{plan:?}");
    assert!(plan.warnings[1].contains("no service claims the backups of old_data;"), "{plan:?}");
}

#[tokio::test(start_paused = true)]
async fn a_project_that_is_deployed_again_without_its_data_is_noticed() {
    let mut swarm = Swarm::with_repository(service("db")).await;
    let state = swarm.status(Kind::Swarm).last.unwrap();
    let history = vec![BackupStamp { count: 1000, ..state.history[0] }];
    let (volume, kind) = ("data".into(), backup::Kind::Files.into());
    swarm.add_backup(
        &Backup { volume, kind, slot: 1, size_bytes: 50 << 20, history, ..state },
        "",
        1,
    );
    swarm.restore_state().await;
    swarm.create(labelled("files")).await;
    pass(20).await;

    assert_eq!(swarm.restore_all().await.skipped_volumes, ["data"]);
    swarm.finish(Kind::Volumes).await;
    assert_eq!(verdict(&swarm), Verdict::Shrunk);
}

#[tokio::test(start_paused = true)]
async fn data_that_was_restored_before_its_project_was_deployed_is_not_named_again() {
    let mut swarm = Swarm::with_backup().await;
    swarm.add_backup(&Backup { size_bytes: 0, ..later(&swarm, "new_data", "new") }, "", 1);
    swarm.restore_state().await;
    let volumes = vec!["new_data".into()];
    let request = RestoreBackupsRequest { volumes, node_id: "node1".into(), ..Default::default() };
    swarm.end_of(swarm.backups.restore(&request, None).await.unwrap().runs[0].number).await;

    let spec = service("new").label("skep.volume-backup=files").volume("new_data");
    swarm.create(spec.on("node1")).await;
    pass(20).await;

    assert_eq!(swarm.restore_all().await.skipped_volumes, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_restore_has_a_doubt_if_a_newer_backup_is_gone() {
    let swarm = Swarm::with_backup().await;
    let newer = swarm.finish(Kind::Volumes).await.volumes.remove(0).backup.unwrap();
    pass(5).await;
    swarm.nodes.repository.content().snapshots.retain(|(one, _)| one.id != newer.id);
    let request = RestoreBackupsRequest {
        volumes: vec!["data".into()],
        stop: true,
        dry_run: true,
        ..Default::default()
    };

    let plan = swarm.backups.restore(&request, None).await.unwrap();

    assert!(plan.has_doubt && plan.warnings[0].contains("the folder worker-node1"), "{plan:?}");
}

#[tokio::test(start_paused = true)]
async fn a_backup_on_a_removed_node_fails_at_once_and_names_the_restore() {
    let swarm = Swarm::with_backup().await;
    let id = "node1".parse().unwrap();
    swarm.store.update(|tx| tx.remove::<skep_proto::swarmkit::Node>(&id)).await.unwrap();
    let run = swarm.finish(Kind::Volumes).await;
    assert!(run.ended_at - run.started_at < 5, "{run:?}");
    assert_failed(run, "skep volume restore --all");
}
