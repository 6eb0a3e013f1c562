//! The steps of `pre_start`.

use std::time::Duration;

use skep_deployer::{names::IMAGE_LABEL, references::container, steps::NOT_IN_ROLLBACKS};
use skep_objects::{
    labels::STICKY,
    service::one_off::{self, Purpose},
    task::is_on_worker,
    volumes::service_name,
};
use skep_proto::{
    skep::{
        Backup, BackupStatus, ChangeAction,
        DependencyCondition::{Completed, Healthy},
        DeploymentRequest, OneOffOptions, StackFile, StackService, backup_run,
    },
    swarmkit::{Mount, Node, Service, Task, mount, node_status, service_spec::Mode},
};
use tokio::time::sleep;

use super::{faults::run_for, images::update, world::*};

/// The service after its steps `NAME1`, `NAME2`, …, which have these images.
fn with_steps(mut wanted: Wanted, images: &[&str]) -> Vec<Wanted> {
    let mut all = Vec::new();
    for (number, image) in (1..).zip(images) {
        let spec = wanted.0.spec.as_ref().unwrap();
        let name = format!("{}{number}", spec.annotations.as_ref().unwrap().name);
        let spec = one_off::job(spec, Purpose::Step, name.clone(), &OneOffOptions::default());
        let step = Wanted(StackService {
            spec: Some(spec),
            after: wanted.0.after.clone(),
            ..Default::default()
        });
        all.push(step.with_task(|task| container(task).unwrap().image = (*image).into()));
        wanted = wanted.after(&name, Completed, false);
    }
    all.push(wanted);
    all
}

/// A database, a web service with steps, and a worker that each revision renames.
fn revision(version: u32, steps: &[&str]) -> DeploymentRequest {
    let image = format!("app:{version}");
    let others = [service("db", "db:1"), service(&format!("worker{version}"), &image)];
    let web = service("web", &image).after("db", Healthy, false);
    shop(with_steps(web, steps).into_iter().chain(others).chain([service("cron", &image)]))
}

fn names(world: &World) -> String {
    Vec::from_iter(world.specs().into_keys()).join(" ")
}

fn nodes_of(world: &World, service: &str) -> Vec<String> {
    let view = world.store.view();
    let tasks = view.all::<Task>().filter(|task| service_name(task) == service);
    tasks.map(|task| task.node_id.clone()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_step_runs_when_it_or_the_task_of_its_service_changes() {
    let world = World::new().await;
    let deploy = async |key, replicas, second: &str| {
        let web = service("web", "app:1").secret("key").with(|spec| {
            spec.mode = Some(Mode::Replicated(skep_proto::swarmkit::ReplicatedService { replicas }))
        });
        let file = StackFile { secrets: vec![secret("key", key)], ..Default::default() };
        let number =
            world.succeed(&shop_with(file, with_steps(web, &[EXITS, second]))).await.number;
        (number, world.starts("web1"), world.starts("web2"))
    };
    assert_eq!(deploy("a", 1, EXITS).await, (1, 1, 1));
    assert_eq!(deploy("a", 1, EXITS).await, (1, 1, 1), "unchanged");
    assert_eq!(deploy("a", 2, EXITS).await, (2, 1, 1), "scaled");
    assert_eq!(deploy("a", 2, "exits:2").await, (3, 1, 2), "another step");
    assert_eq!(world.starts("web"), 2, "which restarts nothing");
    assert_eq!(deploy("b", 2, "exits:2").await, (4, 2, 3), "another secret");
    world.change("web", |spec| spec.task.as_mut().unwrap().force_update += 1).await;
    assert_eq!((deploy("b", 2, "exits:2").await.1, world.starts("web2")), (2, 3), "restarted");
}

#[tokio::test(start_paused = true)]
async fn a_step_gets_the_digest_that_its_service_keeps() {
    let world = World::new().await;
    let labelled = |wanted: Wanted| {
        wanted.with(|spec| {
            spec.annotations.as_mut().unwrap().labels.insert(IMAGE_LABEL.into(), EXITS.into());
        })
    };
    let pinned = format!("{EXITS}:latest@sha256:{}", "1".repeat(64));
    world.succeed(&shop([labelled(service("once", &pinned).job())])).await;
    let all = with_steps(service("once", EXITS).job(), &[EXITS]);
    world.succeed(&shop(all.into_iter().map(labelled))).await;
    assert_eq!(world.images(), [pinned.clone(), pinned]);
}

#[tokio::test(start_paused = true)]
async fn a_failing_step_changes_nothing_and_only_it_runs_again() {
    let world = World::new().await;
    world.succeed(&revision(1, &[EXITS, EXITS])).await;
    let lasting = || {
        let mut objects = world.objects();
        objects.retain(|name, _| !name.ends_with("web1") && !name.ends_with("web2"));
        objects
    };
    let before = lasting();
    for attempt in 1..=2 {
        let error = world.deploy(&revision(2, &[EXITS, CRASHES])).await.error;
        assert!(error.starts_with("service web2: it has failed: exit status 1"), "{error}");
        sleep(Duration::from_secs(60)).await;
        assert_eq!(lasting(), before);
        assert_eq!((world.starts("web1"), world.starts("web2")), (2, 1 + attempt));
    }
    world.succeed(&revision(2, &[EXITS, "exits:2"])).await;
    assert_eq!((world.starts("web1"), names(&world)), (2, "cron db web web1 web2 worker2".into()));
}

#[tokio::test(start_paused = true)]
async fn the_advice_to_restore_a_backup_names_only_the_step_that_has_failed() {
    let world = World::new().await;
    world.succeed(&revision(1, &[EXITS, EXITS])).await;
    let (id, volume, service_name) = ("before".into(), "data".into(), "db".into());
    let last = Some(Backup { id, volume, service_name, ..Default::default() });
    let kind = backup_run::Kind::Volumes.into();
    let status = BackupStatus { kind, volume: "data".into(), last, ..Default::default() };
    world.store.update(|tx| skep_records::save(tx, &status)).await.unwrap();

    let warnings = world.deploy(&revision(2, &["exits:2", CRASHES])).await.warnings;

    let advice = warnings.iter().filter_map(|it| it.split_once(" may have changed data"));
    let steps: Vec<_> = advice.map(|(step, _)| step).collect();
    assert_eq!(steps, ["step web2"], "{warnings:?}");
}

#[tokio::test(start_paused = true)]
async fn a_rollback_runs_no_step_and_the_next_revision_does() {
    let world = World::new().await;
    let (old, new) = (revision(1, &["exits:1"]), revision(2, &["exits:2"]));
    for request in [&old, &new] {
        world.succeed(request).await;
    }
    let plan = world.submit(&rollback()).await;
    assert_eq!((plan.rollback_to, plan.warnings), (1, vec![NOT_IN_ROLLBACKS.to_owned()]));
    assert_eq!(world.outcome(plan.deployment.unwrap()).await.error, "");
    assert_eq!((world.starts("web1"), names(&world)), (2, "cron db web worker1".into()));
    let plan = world.deployer.plan(Default::default(), old.clone()).await.unwrap().changes;
    assert!(plan.services.iter().all(|change| change.action() == ChangeAction::Keep));
    world.succeed(&old).await;
    assert_eq!(world.starts("web1"), 2, "the old file changes nothing");
    world.succeed(&new).await;
    assert_eq!(world.starts("web1"), 3);

    // As after 'skep service rollback'.
    let previous = world.named::<Service>("web").unwrap().previous_spec.clone().unwrap();
    world.change("web", |spec| *spec = previous).await;
    world.succeed(&new).await;
    assert_eq!(world.starts("web1"), 4);
}

#[tokio::test(start_paused = true)]
async fn a_step_goes_with_its_lines_and_runs_again_for_a_service_that_was_removed() {
    let world = World::new().await;
    world.succeed(&revision(1, &[EXITS])).await;
    let id = world.named::<Service>("web").unwrap().id.clone();
    world.store.update(|tx| skep_control::control::service::delete(tx, &id)).await.unwrap();
    world.succeed(&revision(1, &[EXITS])).await;
    assert_eq!(world.starts("web1"), 2);
    world.succeed(&DeploymentRequest { prune: false, ..revision(1, &[]) }).await;
    assert_eq!((world.starts("web"), names(&world)), (2, "cron db web worker1".into()));
}

#[tokio::test(start_paused = true)]
async fn a_new_controller_continues_after_every_write_and_each_step_runs_once() {
    for count in 0.. {
        let mut world = World::without_controller().await;
        world.submit(&revision(1, &[EXITS, EXITS])).await;
        run_for(&world, usize::MAX).await;
        let deployment = world.submit(&revision(2, &[EXITS, EXITS])).await.deployment.unwrap();
        let has_ended = run_for(&world, count).await > 0;
        sleep(Duration::from_secs(count as u64 % 2 * 20)).await;
        world.start_controller();
        assert_eq!(world.outcome(deployment).await.error, "", "after {count} writes");
        let found = (world.starts("web1"), world.starts("web2"), names(&world));
        assert_eq!(found, (2, 2, "cron db web web1 web2 worker2".into()), "after {count} writes");
        if has_ended {
            return assert!(count > 8, "{count}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_step_on_a_lost_node_fails_and_does_not_start_again() {
    let world = World::new().await;
    let deployment = world.submit(&revision(1, &["endless"])).await.deployment.unwrap();
    sleep(Duration::from_secs(30)).await;
    let id = nodes_of(&world, "web1")[0].parse().unwrap();
    let lose = |node: &mut Node| node.status.as_mut().unwrap().set_state(node_status::State::Down);
    world.store.update(|tx| tx.modify::<Node>(&id, lose)).await.unwrap();
    let error = world.outcome(deployment).await.error;
    assert!(error.starts_with("service web1: it was interrupted"), "{error}");
    sleep(Duration::from_secs(60)).await;
    assert_eq!((nodes_of(&world, "web1").len(), names(&world)), (1, "db web1".into()));
}

#[tokio::test(start_paused = true)]
async fn a_running_step_is_not_removed_before_it_ends() {
    let world = World::new().await;
    world.submit(&revision(1, &["endless"])).await;
    sleep(Duration::from_secs(30)).await;
    world.deployer.cancel("shop").await.unwrap();
    let error = world.deploy(&revision(1, &[])).await.error;
    assert!(error.ends_with("not removed, because a step has not ended: web1"), "{error}");
    let view = world.store.view();
    assert!(view.all::<Task>().any(|task| service_name(task) == "web1" && is_on_worker(task)));
}

fn with_data(name: &str, image: &str, kind: mount::Type, source: &str) -> Wanted {
    let (source, target) = (source.to_owned(), "/data".to_owned());
    let mount = Mount { r#type: kind.into(), source, target, ..Default::default() };
    service(name, image).with_task(|task| container(task).unwrap().mounts.push(mount))
}

#[tokio::test(start_paused = true)]
async fn a_step_runs_on_the_node_of_the_data_and_a_sticky_service_follows_the_first() {
    use mount::Type::{Bind, Volume};
    for (kind, source, is_sticky) in
        [(Volume, "data-{{.Task.Slot}}", true), (Bind, "/srv", true), (Volume, "data", false)]
    {
        let world = World::new().await;
        let web = |image| {
            with_data("web", image, kind, source).with(|spec| {
                let labels = &mut spec.annotations.as_mut().unwrap().labels;
                labels.extend(is_sticky.then(|| (STICKY.to_owned(), "true".to_owned())));
            })
        };
        let first: &[&str] = if is_sticky { &[EXITS, EXITS] } else { &[] };
        for (image, steps) in [("app:1", first), ("app:2", &[EXITS, EXITS])] {
            let before = nodes_of(&world, "web");
            // The worker makes the other node the emptier one.
            let worker = service("worker", "app:1").constraint("node.hostname==node1");
            let request = shop(with_steps(web(image), steps).into_iter().chain([worker]));
            let plan = world.submit(&request).await;
            assert!(!is_sticky || plan.warnings.is_empty(), "{:?}", plan.warnings);
            assert_eq!(world.outcome(plan.deployment.unwrap()).await.error, "");
            let web = if is_sticky { nodes_of(&world, "web") } else { before };
            let mut nodes = [web, nodes_of(&world, "web1"), nodes_of(&world, "web2")].concat();
            nodes.dedup();
            assert!(nodes.len() <= 1, "{source} {image}: {nodes:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_renamed_database_that_a_step_needs_does_not_wait_for_the_step() {
    let world = World::new().await;
    for (name, version) in [("old", 1), ("new", 2)] {
        let db = with_data(name, "db:1", mount::Type::Volume, "data").port(5432);
        let web = service("web", &format!("app:{version}")).after(name, Healthy, false);
        world.succeed(&shop(with_steps(web, &[EXITS]).into_iter().chain([db]))).await;
    }
    assert_eq!(names(&world), "new web web1");
}

#[tokio::test(start_paused = true)]
async fn an_image_update_runs_the_steps_of_the_running_revision_although_its_deployment_failed() {
    let world = World::new().await;
    let stack = |image, step, worker| {
        let worker = service("worker", worker).after("web", Healthy, false);
        shop(with_steps(service("web", image), &[step]).into_iter().chain([worker]))
    };
    world.succeed(&stack("app:1", "exits:1", "worker:1")).await;
    assert_ne!(world.deploy(&stack("app:2", "exits:2", CRASHES)).await.error, "");
    world.deployer.submit_images(&update("web", "app:2", "app:3")).await.unwrap();
    assert_eq!(world.outcome(world.history().remove(0)).await.error, "");
    assert_eq!(world.images()[..2], ["app:3", "exits:2"]);
    assert_eq!(world.starts("web1"), 3);
}
