//! Tests which data a run includes, and that a restore takes only part of a run only on request.

use skep_proto::{skep::backup, swarmkit::mount::Type};

use super::*;
use crate::sources;

const STOP: &str = "skep.volume-backup=stop";
const FILES: &str = "skep.volume-backup=files";
const DUMP: &str = "skep.volume-backup.command=dump";

/// The data of each run, for services on one node.
async fn runs_of(specs: Vec<Spec>) -> Vec<String> {
    let swarm = testing::Swarm::new().await;
    swarm.nodes.disk("node1").paths.extend(["/srv/a", "/srv/a/b"].map(|path| (path.into(), true)));
    for spec in specs {
        swarm.create(spec.on("node1")).await;
    }
    sources::all(&swarm.store.view()).iter().map(|source| source.run.names().join(" ")).collect()
}

#[tokio::test(start_paused = true)]
async fn a_data_group_with_one_policy_is_one_run() {
    let with = |label| {
        vec![
            member("shop_app").label(STOP).volume("shop_a").mount(Type::Bind, "/srv/a/b"),
            member("shop_db").label(label).volume("shop_b").mount(Type::Bind, "/srv/a"),
            of_project("shop_other").label(STOP).volume("shop_c"),
        ]
    };
    assert_eq!(runs_of(with(STOP)).await, ["shop_a shop_b shop_db:/srv/a", "shop_c"]);
    assert_eq!(runs_of(with(FILES)).await.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_dump_and_the_files_of_its_volume_are_both_saved() {
    for label in [STOP, FILES] {
        let specs = vec![
            of_project("shop_app").label(DUMP).volume("shop_a"),
            of_project("shop_worker").label(label).volume("shop_a"),
        ];
        assert_eq!(runs_of(specs).await, ["shop_a", "shop_app:dump"]);
    }
}

#[tokio::test(start_paused = true)]
async fn replicas_on_one_volume_get_one_dump() {
    let replicas = of_project("shop_app").label(DUMP).volume("shop_a").replicas(2);
    assert_eq!(runs_of(vec![replicas]).await, ["shop_a"]);
}

/// Backups as 0.5.0 has made them: run 1 has `data` and `wal`, and run 2 only `data`.
async fn with_half_a_run(mode: &str) -> Swarm {
    let swarm = Swarm::with_repository(labelled(mode).volume("wal")).await;
    add_old_backups(&swarm, &[(1, "data"), (1, "wal"), (2, "data")]);
    swarm
}

fn add_old_backups(swarm: &Swarm, parts: &[(u64, &str)]) {
    for (&(number, volume), attempt) in parts.iter().zip(1..) {
        let backup = Backup {
            swarm: "cluster".into(),
            number,
            volume: volume.into(),
            slot: 1,
            service_name: "db".into(),
            ..Default::default()
        };
        swarm.add_backup(&backup, "", attempt);
    }
}

/// The volumes that a restore would fill, each with its run.
async fn planned(swarm: &Swarm, request: RestoreBackupsRequest) -> Result<Vec<String>> {
    let request = RestoreBackupsRequest { stop: true, dry_run: true, ..request };
    let volumes =
        swarm.backups.restore(&request, None).await?.runs.into_iter().flat_map(|run| run.volumes);
    Ok(volumes.map(|volume| format!("{} {}", volume.name, volume.backup.unwrap().number)).collect())
}

fn of_data() -> RestoreBackupsRequest {
    RestoreBackupsRequest { volumes: vec!["data".into()], ..Default::default() }
}

#[tokio::test(start_paused = true)]
async fn one_volume_of_a_stopped_service_is_restored_alone_only_on_request() {
    let swarm = with_half_a_run("stop").await;
    assert_refused(planned(&swarm, of_data()).await, "add --together");
    let together = RestoreBackupsRequest { together: true, ..of_data() };
    assert_eq!(planned(&swarm, together).await.unwrap(), ["data 1", "wal 1"]);
    let mixed = RestoreBackupsRequest { may_mix: true, ..of_data() };
    assert_eq!(planned(&swarm, mixed).await.unwrap(), ["data 1"]);
    assert_eq!(planned(&with_half_a_run("files").await, of_data()).await.unwrap(), ["data 1"]);
}

#[tokio::test(start_paused = true)]
async fn a_run_that_has_lost_a_part_is_restored_only_on_request() {
    let swarm = Swarm::with_repository(labelled("stop").volume("wal")).await;
    swarm.finish(Kind::Swarm).await;
    let saved = swarm.nodes.repository.content().snapshots.clone();
    let saved = Vec::from_iter(saved.into_iter().map(|(snapshot, _)| snapshot));
    let state = catalog::Catalog::new(&saved).backups.remove(0);
    let parts = [(1, "data"), (1, "wal"), (2, "data"), (2, "wal")];
    for ((number, volume), attempt) in parts.into_iter().zip(1..) {
        let (volume, service_name, kind) = (volume.into(), "db".into(), backup::Kind::Files.into());
        let part =
            Backup { number, volume, service_name, kind, slot: 1, parts: 2, ..state.clone() };
        swarm.add_backup(&part, "", attempt);
    }
    let lose_wal = |number: u64| {
        let tags = [format!("run={number}"), "volume=wal".to_owned()];
        let snapshots = &mut swarm.nodes.repository.content().snapshots;
        snapshots.retain(|(snapshot, _)| !tags.iter().all(|tag| snapshot.tags.contains(tag)));
    };
    let together = || RestoreBackupsRequest { together: true, ..of_data() };
    lose_wal(2);
    assert_eq!(planned(&swarm, together()).await.unwrap(), ["data 1", "wal 1"]);
    lose_wal(1);
    assert_refused(planned(&swarm, together()).await, "their backup of that time is gone");
    let mixed = RestoreBackupsRequest { may_mix: true, ..of_data() };
    assert_eq!(planned(&swarm, mixed).await.unwrap(), ["data 2"]);
}

#[tokio::test(start_paused = true)]
async fn a_restore_of_all_leaves_out_a_volume_whose_partner_still_has_data() {
    let swarm = with_half_a_run("stop").await;
    swarm.create(labelled("stop").volume("wal").replicas(0)).await;
    swarm.nodes.disk("node1").prune();
    pass(20).await;
    let plan = swarm.restore_all().await;
    assert_eq!((plan.runs.len(), plan.skipped_volumes), (0, vec!["data".to_owned()]));
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_leaves_a_lost_node_takes_its_saved_host_path_along() {
    let swarm = Swarm::with_repository(labelled("files").mount(Type::Bind, "/srv/a")).await;
    let number = 1;
    add_old_backups(&swarm, &[(number, "data"), (number, "db:/srv/a")]);
    assert_eq!(planned(&swarm, of_data()).await.unwrap(), [format!("data {number}")]);
    swarm.lose("node1").await;
    pass(20).await;
    let expected = [format!("data {number}"), format!("db:/srv/a {number}")];
    assert_eq!(planned(&swarm, of_data()).await.unwrap(), expected);
}

#[tokio::test(start_paused = true)]
async fn a_restore_of_all_takes_no_backup_that_has_become_empty() {
    let swarm = Swarm::with_backup().await;
    swarm.nodes.disk("node1").writes = Some(0);
    assert_eq!(swarm.finish(Kind::Volumes).await.phase(), RunPhase::Done);
    swarm.lose("node1").await;
    pass(20).await;
    let plan = swarm.restore_all().await;
    assert!(plan.runs.is_empty() && plan.warnings[0].contains("is empty"), "{plan:?}");
}

#[tokio::test(start_paused = true)]
async fn tasks_wait_after_a_restore_that_has_failed_between_two_volumes() {
    let swarm = with_half_a_run("stop").await;
    *swarm.nodes.fault.lock() = Some((Action::Commit, Some(Status::internal("no"))));
    let request = RestoreBackupsRequest { together: true, stop: true, ..of_data() };
    let number = swarm.backups.restore(&request, None).await.unwrap().runs[0].number;
    assert_eq!(swarm.end_of(number).await.phase(), RunPhase::Failed);
    pass(30).await;
    assert_eq!(swarm.starts("db"), [0]);
    *swarm.nodes.fault.lock() = None;
    swarm.end_of(swarm.backups.restore(&request, None).await.unwrap().runs[0].number).await;
    assert_eq!(swarm.starts("db"), [0, 9]);
}

#[tokio::test(start_paused = true)]
async fn a_delayed_backup_does_not_stop_its_service_outside_of_its_window() {
    let spec = labelled("stop").label("skep.volume-backup.schedule=30 8 * * *");
    let swarm = Swarm::with_repository(spec).await;
    // The run waits for the probe of the repository, and the date moves on.
    *swarm.nodes.fault.lock() = Some((Action::Probe, Some(Status::unavailable("away"))));
    swarm.clock.advance(Duration::from_secs(1800));
    pass(30).await;
    let number = runs(&swarm.store.view()).pop().filter(|run| run.concerns("data")).unwrap().number;
    swarm.clock.advance(Duration::from_secs(3 * 3600));
    *swarm.nodes.fault.lock() = None;
    assert_failed(swarm.end_of(number).await, "within 2 hours");
    assert_eq!(swarm.starts("db"), [0]);
}

#[tokio::test(start_paused = true)]
async fn a_cleanup_that_is_turned_off_has_no_schedule_and_is_refused() {
    let swarm = Swarm::with_backup().await;
    let settings =
        Some(RepositorySettings { cleanup_schedule: " OFF".into(), ..Default::default() });
    let access = swarm.backups.access().ok();
    swarm.backups.add(AddRepositoryRequest { access, settings, replace: true }).await.unwrap();
    pass(20).await;
    assert!(statuses(&swarm.store.view()).iter().all(|status| status.kind() != Kind::Cleanup));
    let request = StartBackupRunsRequest { kind: Kind::Cleanup.into(), ..Default::default() };
    assert_refused(swarm.backups.start(&request, None).await, "turned off");
}

#[tokio::test(start_paused = true)]
async fn a_deployer_restores_no_host_path() {
    struct OfAll;
    impl skep_volumes::Rights for OfAll {
        fn may_use_backup(&self, _: &skep_store::Tables, _: &str, _: &str) -> bool {
            true
        }

        fn check_volume_change(&self, _: &skep_store::Tables, _: &str) -> Result<()> {
            Ok(())
        }
    }
    let swarm = testing::Swarm::new().await;
    for (kind, is_allowed) in [(Kind::Volumes, true), (Kind::Restore, false)] {
        let volumes = vec![RunVolume { name: "db:/srv".into(), ..Default::default() }];
        let run = BackupRun { kind: kind.into(), volumes, ..Default::default() };
        assert_eq!(
            crate::rights::check_run(&swarm.store.view(), Some(&OfAll), &run).is_ok(),
            is_allowed
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_replaces_a_further_volume_only_if_the_named_one_needs_it() {
    let both = [(1, "data"), (1, "wal")];
    for (mode, parts, new_name, expected) in [
        ("files", &both[..], "", "data 1"),
        ("stop", &both, "copy", "copy 1"),
        ("stop", &[(1, "data"), (1, "wal"), (1, "unused")], "", "data 1, wal 1"),
        ("stop", &[(1, "data"), (1, "pinned")], "", "data 1, pinned 1"),
        ("stop", &[(1, "data"), (1, "wal"), (2, "data"), (2, "wal")], "", "data 2, wal 2"),
    ] {
        let swarm = Swarm::with_repository(labelled(mode).volume("wal")).await;
        swarm.add_pin("pinned", "node1").await;
        add_old_backups(&swarm, parts);
        let request =
            RestoreBackupsRequest { together: true, new_name: new_name.into(), ..of_data() };
        assert_eq!(planned(&swarm, request).await.unwrap().join(", "), expected, "{parts:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn two_named_volumes_of_different_runs_are_a_mix() {
    let swarm = Swarm::with_repository(labelled("stop")).await;
    swarm.add_pin("wal", "node1").await;
    add_old_backups(&swarm, &[(1, "data"), (1, "wal"), (2, "data")]);
    let request = RestoreBackupsRequest { volumes: vec!["data".into(), "wal".into()], ..of_data() };
    assert_refused(planned(&swarm, request).await, "wal was saved at the same moment as data");
}

#[tokio::test(start_paused = true)]
async fn a_restore_of_all_fills_one_volume_of_a_service_that_was_saved_while_it_ran() {
    let swarm = with_half_a_run("files").await;
    swarm.create(labelled("files").volume("wal").replicas(0)).await;
    swarm.nodes.disk("node1").prune();
    pass(20).await;
    assert_eq!(planned(&swarm, Default::default()).await.unwrap(), ["data 1"]);
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_leaves_its_node_takes_no_path_of_another_service_along() {
    let swarm = Swarm::with_repository(labelled("files")).await;
    swarm.nodes.disk("node1").paths.insert("/srv/a".into(), true);
    swarm.create(of_project("shop_app").label(FILES).mount(Type::Bind, "/srv/a")).await;
    add_old_backups(&swarm, &[(1, "data"), (2, "shop_app:/srv/a")]);
    let request = RestoreBackupsRequest { node_id: "node2".into(), ..of_data() };
    assert_eq!(planned(&swarm, request).await.unwrap(), ["data 1"]);
}

#[tokio::test(start_paused = true)]
async fn a_run_without_a_count_of_parts_is_incomplete_only_if_an_earlier_one_has_more() {
    use backup::Kind::{Dump, Files};
    let swarm = Swarm::with_repository(labelled("files").volume("wal")).await;
    let part = |volume: &str, swarm: &str, slot, number| Backup {
        volume: volume.into(),
        swarm: swarm.into(),
        slot,
        number,
        ..Default::default()
    };
    for (kind, parts, wal, expected) in [
        (Files, 0, part("wal", "cluster", 1, 1), 1),
        (Files, 1, part("wal", "cluster", 1, 1), 2),
        (Dump, 0, part("wal", "cluster", 1, 1), 2),
        (Files, 0, part("wal", "cluster", 2, 1), 2),
        (Files, 0, part("wal", "former", 1, 1), 2),
        (Files, 0, part("wal", "cluster", 1, 3), 2),
    ] {
        let newer = Backup { kind: kind.into(), parts, ..part("data", "cluster", 1, 2) };
        let complete = Backup { parts: 1, ..part("data", "cluster", 1, 1) };
        let mut choice =
            crate::choice::Choice::new(&swarm.store.view(), Default::default()).unwrap();
        choice.swarms.push("former".into());
        choice.catalog.backups = vec![newer, complete, wal.clone()];
        assert_eq!(choice.newest("data", 1).unwrap().number, expected, "{kind:?} {parts} {wal:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_paths_of_unrelated_services_are_restored_in_separate_runs() {
    let swarm = Swarm::with_repository(service("db")).await;
    for (name, path) in [("shop_app", "/srv/a"), ("shop_web", "/srv/b")] {
        swarm.nodes.disk("node1").paths.insert(path.into(), true);
        swarm.create(of_project(name).label(FILES).mount(Type::Bind, path)).await;
    }
    add_old_backups(&swarm, &[(1, "shop_app:/srv/a"), (2, "shop_web:/srv/b")]);
    swarm.lose("node1").await;
    let plan = swarm.restore_all().await;
    assert_eq!(plan.runs.len(), 2, "{plan:?}");
}
