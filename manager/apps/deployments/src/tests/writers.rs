//! Services that write to the same volume: renames, their rollbacks, and warnings.

use std::time::Duration;

use skep_deployer::references::container;
use skep_objects::{
    labels::{CRON, STICKY, STOP_VOLUME_USERS},
    task::{is_alive, is_wanted, state},
    volumes::service_name,
};
use skep_proto::{
    skep::DeploymentRequest,
    swarmkit::{
        Mount, Node, ReplicatedService, Service, ServiceSpec, Task, TaskState, mount, node_status,
        service_spec::Mode,
    },
};
use skep_store::{StoreError, Tx};
use tokio::time::timeout;

use super::{faults::run_for, world::*};

fn mounting(name: &str, image: &str, source: &str, readonly: bool) -> Wanted {
    let volume = Mount {
        r#type: mount::Type::Volume.into(),
        source: source.into(),
        target: "/data".into(),
        readonly,
        ..Default::default()
    };
    service(name, image).with_task(|task| container(task).unwrap().mounts.push(volume))
}

/// A service that writes to the volume `data`.
fn writer(name: &str, image: &str) -> Wanted {
    mounting(name, image, "data", false)
}

fn labelled(wanted: Wanted, label: &str, value: &str) -> Wanted {
    wanted.with(|spec| {
        spec.annotations.get_or_insert_default().labels.insert(label.into(), value.into());
    })
}

fn sticky(wanted: Wanted) -> Wanted {
    labelled(wanted, STICKY, "true")
}

fn unsticky(wanted: Wanted) -> Wanted {
    labelled(wanted, STICKY, "false")
}

fn scale(spec: &mut ServiceSpec, replicas: u64) {
    spec.mode = Some(Mode::Replicated(ReplicatedService { replicas }));
}

fn without_prune(services: impl IntoIterator<Item = Wanted>) -> DeploymentRequest {
    DeploymentRequest { prune: false, ..shop(services) }
}

fn names(world: &World) -> Vec<String> {
    world.specs().into_keys().collect()
}

/// The nodes of the running tasks of a service.
fn nodes(world: &World, name: &str) -> Vec<String> {
    let view = world.store.view();
    let running = view.all::<Task>().filter(|task| {
        service_name(task) == name && is_alive(task) && state(task) == TaskState::Running as i32
    });
    running.map(|task| task.node_id.clone()).collect()
}

/// Lets the hanging tasks stop that were told to.
async fn finish_stopping(world: &World) {
    let stop = |tx: &mut Tx| {
        let stopping = tx
            .all::<Task>()
            .filter(|task| !is_wanted(task) && state(task) == TaskState::Running as i32);
        let stopping: Vec<Task> = stopping.map(|task| Task::clone(task)).collect();
        for mut task in stopping {
            task.status.get_or_insert_default().set_state(TaskState::Shutdown);
            tx.update(task)?;
        }
        Ok::<_, StoreError>(())
    };
    world.store.update(stop).await.unwrap();
}

async fn warnings(world: &World, request: DeploymentRequest) -> Vec<String> {
    let mut found =
        world.deployer.plan(Default::default(), request).await.unwrap().changes.warnings;
    found.retain(|warning| warning.contains("will both write"));
    found
}

#[tokio::test(start_paused = true)]
async fn a_renamed_writer_is_refused_without_prune() {
    let nightly = |wanted: Wanted| labelled(wanted.job().never_restarted(), CRON, "@yearly");
    let on = |wanted: Wanted, node: &str| wanted.constraint(&format!("node.hostname=={node}"));

    for (case, old, is_refused) in [
        ("sticky", sticky(writer("db", "db:1")), true),
        ("not sticky", writer("db", "db:1"), true),
        ("global", writer("db", "db:1").global(), true),
        ("scheduled", nightly(writer("db", EXITS)), true),
        ("stopped", writer("db", "db:1").with(|spec| scale(spec, 0)), false),
        ("reader", mounting("db", "db:1", "data", true), false),
        ("completed", writer("db", EXITS).job(), false),
        ("alone", labelled(nightly(writer("db", EXITS)), STOP_VOLUME_USERS, "30m"), false),
        ("on another node", on(writer("db", "db:1"), "node2"), false),
        ("another volume", mounting("db", "db:1", "data-{{.Task.Slot}}", false), false),
    ] {
        let world = World::new().await;
        world.succeed(&shop([old])).await;

        let renamed = without_prune([on(writer("postgres", "db:1"), "node1")]);
        if is_refused {
            assert_eq!(
                world.refusal(&renamed).await,
                "service postgres would write to volume data beside db, which is not in the file any more; \
                 deploy with --prune to remove db first, or keep it in the file if both are meant to write",
                "{case}"
            );
        }
        let plan = world.deployer.plan(Default::default(), renamed).await;
        assert_eq!(plan.is_err(), is_refused, "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_volumes_of_all_slots_count() {
    let world = World::new().await;
    let old = mounting("db", "db:1", "data-{{.Task.Slot}}", false).with(|spec| scale(spec, 2));
    world.succeed(&shop([old])).await;
    let refusal = world.refusal(&without_prune([mounting("new", "db:1", "data-2", false)])).await;
    assert!(refusal.contains("volume data-2 beside db"), "{refusal}");
}

#[tokio::test(start_paused = true)]
async fn services_of_one_file_share_a_volume_also_after_one_has_left_the_file() {
    let world = World::new().await;
    let both = || without_prune([sticky(writer("app", "app:1")), writer("worker", "app:1")]);
    assert_eq!(warnings(&world, both()).await, [""; 0]);
    world.succeed(&both()).await;
    world.succeed(&without_prune([sticky(writer("app", "app:2"))])).await;
    assert_eq!(names(&world), ["app", "worker"]);
}

#[tokio::test(start_paused = true)]
async fn a_queued_rename_is_checked_again_when_it_starts() {
    let mut world = World::without_controller().await;
    world.submit(&without_prune([writer("db", "db:1")])).await;
    let renamed = world.submit(&without_prune([writer("postgres", "db:1")])).await;
    world.start_controller();
    let error = world.outcome(renamed.deployment.unwrap()).await.error;
    assert!(error.contains("deploy with --prune"), "{error}");
    assert_eq!(names(&world), ["db"]);
}

#[tokio::test(start_paused = true)]
async fn the_pruned_writer_stops_first_whenever_the_leader_changes() {
    for (count, is_sticky) in (0..6).flat_map(|count| [(count, false), (count, true)]) {
        let mut world = World::without_controller().await;
        world.submit(&shop([sticky(writer("db", HANGS))])).await;
        run_for(&world, usize::MAX).await;
        let node = nodes(&world, "db");
        let new = writer("postgres", "db:1");
        let renamed = shop([if is_sticky { sticky(new) } else { new }, service("web", "app:1")]);
        let deployment = world.submit(&renamed).await.deployment.unwrap();
        // While it waits for the old task, a controller makes no more writes.
        timeout(Duration::from_secs(5), run_for(&world, count)).await.ok();
        world.restart_loops();
        world.start_controller();
        pass(30).await;
        assert_eq!(names(&world), ["web"], "after {count} writes");
        let progress = format!("{:?}", world.history()[0].progress);
        assert!(progress.contains("the earlier writer of volume data"), "{progress}");
        finish_stopping(&world).await;
        assert_eq!(world.outcome(deployment).await.error, "", "after {count} writes");
        assert_eq!(nodes(&world, "postgres"), node, "after {count} writes");
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollback_of_a_rename_also_stops_the_writer_first() {
    let world = World::new().await;
    world.succeed(&shop([sticky(writer("db", "db:1"))])).await;
    let node = nodes(&world, "db");
    let broken = shop([writer("postgres", HANGS), service("web", CRASHES)]);
    assert_ne!(world.deploy(&broken).await.error, "");
    let deployment = world.submit(&rollback()).await.deployment.unwrap();
    pass(30).await;
    assert_eq!(names(&world), [""; 0]);
    finish_stopping(&world).await;
    assert_eq!(world.outcome(deployment).await.error, "");
    assert_eq!(nodes(&world, "db"), node);
}

#[tokio::test(start_paused = true)]
async fn a_writer_that_was_just_scaled_to_0_stops_first_and_gets_its_grace_period() {
    let world = World::new().await;
    let slow = writer("db", HANGS).with_task(|task| {
        container(task).unwrap().stop_grace_period = Duration::from_secs(60).try_into().ok()
    });
    world.succeed(&shop([slow])).await;
    world.change("db", |spec| scale(spec, 0)).await;
    let progress_deadline = Duration::from_secs(10).try_into().ok();
    let request =
        DeploymentRequest { progress_deadline, ..without_prune([writer("postgres", "db:1")]) };
    let deployment = world.submit(&request).await.deployment.unwrap();
    pass(50).await;
    assert_eq!(names(&world), ["db"]);
    finish_stopping(&world).await;
    assert_eq!(world.outcome(deployment).await.error, "");
}

#[tokio::test(start_paused = true)]
async fn a_new_writer_waits_for_the_old_task_on_a_node_that_was_down() {
    for is_global in [false, true] {
        let world = World::new().await;
        let on_node1 = |wanted: Wanted| wanted.constraint("node.hostname==node1");
        world.succeed(&shop([on_node1(sticky(writer("db", HANGS)))])).await;
        let set_state = async |state: node_status::State| {
            let set = |node: &mut Node| node.status.get_or_insert_default().set_state(state);
            let id = "node1".parse().unwrap();
            world.store.update(|tx| tx.modify::<Node>(&id, set)).await.unwrap();
        };
        set_state(node_status::State::Down).await;
        let new = on_node1(writer("postgres", "db:1"));
        world.submit(&shop([if is_global { new.global() } else { new }])).await;
        pass(10).await;
        set_state(node_status::State::Ready).await;
        pass(30).await;
        assert_eq!(names(&world), ["postgres"]);
        assert_eq!(world.starts("postgres"), 0, "global: {is_global}");
        finish_stopping(&world).await;
        pass(10).await;
        assert_eq!(nodes(&world, "postgres"), ["node1"], "global: {is_global}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_sticky_successor_gets_the_node_of_a_writer_that_has_moved() {
    for (first, last) in [("node1", "node2"), ("node2", "node1")] {
        let world = World::new().await;
        for node in [first, last] {
            let db = unsticky(writer("db", "db:1")).constraint(&format!("node.hostname=={node}"));
            world.succeed(&shop([db])).await;
        }
        world.succeed(&shop([sticky(writer("postgres", "db:1"))])).await;
        assert_eq!(nodes(&world, "postgres"), [last]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollback_does_not_bring_back_a_writer_that_was_not_in_the_file() {
    let world = World::new().await;
    world.succeed(&shop([writer("db", "db:1"), writer("postgres", "db:1")])).await;
    world.succeed(&without_prune([writer("postgres", "db:2")])).await;
    world.succeed(&shop([writer("postgres", "db:3")])).await;
    let refusal = world.refusal(&rollback()).await;
    assert!(refusal.starts_with("deployment 2 was made without --prune, so db,"), "{refusal}");
}

#[tokio::test(start_paused = true)]
async fn another_stack_is_warned_once_of_a_sticky_writer() {
    let world = World::new().await;
    let other = |image: &str| DeploymentRequest {
        stack: "other".into(),
        ..shop([unsticky(writer("other_db", image))])
    };
    world.succeed(&shop([unsticky(writer("db", "db:1"))])).await;
    assert_eq!(warnings(&world, other("db:1")).await, [""; 0]);
    world.succeed(&shop([sticky(writer("db", "db:1"))])).await;
    let found = warnings(&world, other("db:1")).await.concat();
    assert!(
        found.starts_with("services other_db and db will both write to volume data"),
        "{found}"
    );
    world.succeed(&other("db:1")).await;
    assert_eq!(warnings(&world, other("db:2")).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn the_plan_of_a_rollback_has_the_spec_that_is_stored() {
    let world = World::new().await;
    world.succeed(&shop([writer("db", "db:1")])).await;
    world.succeed(&shop([sticky(writer("db", "db:2"))])).await;
    let plan = world.deployer.plan(Default::default(), rollback()).await.unwrap().changes;
    assert_eq!(plan.warnings, plan.older_images);
    world.succeed(&rollback()).await;
    let stored = world.named::<Service>("db").unwrap();
    assert_eq!(plan.services[0].new, stored.spec);
    assert!(skep_objects::labels::has(&stored, STICKY));
}

#[tokio::test(start_paused = true)]
async fn no_backup_is_advised_that_may_be_newer_than_an_image_which_was_set_by_hand() {
    use skep_proto::skep::{Backup, BackupStatus, backup_run::Kind};

    let world = World::new().await;
    world.succeed(&shop([writer("db", "db:1")])).await;
    let by_hand = |spec: &mut ServiceSpec| spec.container_mut().unwrap().image = "db:2".into();
    world.change("db", by_hand).await;
    pass(60).await;
    let last = Some(Backup { id: "later".into(), volume: "data".into(), ..Default::default() });
    let kind = Kind::Volumes.into();
    let status = BackupStatus { kind, volume: "data".into(), last, ..Default::default() };
    world.store.update(|tx| skep_records::save(tx, &status)).await.unwrap();

    let older = shop([writer("db", "db:1")]);
    let plan = world.deployer.plan(Default::default(), older.clone()).await.unwrap();
    let deployed = world.deploy(&older).await.warnings;

    for found in [plan.changes.older_images.concat(), deployed.concat()] {
        assert!(found.contains("no backup is known from before that change"), "{found}");
        assert!(!found.contains("volume restore"), "{found}");
    }
}
