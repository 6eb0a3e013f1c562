//! The jobs of `skep run`, and the one-shots of `skep up`.

use std::time::Duration;

use skep_control::origin::Author;
use skep_deployer::references::container;
use skep_objects::{labels::COMPOSE, service::update_phase::UpdatePhase, task::state};
use skep_proto::{
    skep::{
        CreateOneOffRequest, DeploymentRequest, OneOffOptions, StartOneOffRequest,
        WaitOneOffRequest,
    },
    swarmkit::{Service, TaskState, container_spec::PullOptions},
};
use skep_records::image_updates::image_of;
use tokio::time::sleep;

use super::{
    deployers::{self, deployer},
    world::*,
};

const JOB: &str = "shop_web-run-k";

fn request(world: &World) -> CreateOneOffRequest {
    let service_id = world.named::<Service>("shop_web").unwrap().id.clone();
    CreateOneOffRequest { service_id, key: "k".into(), options: None }
}

/// Waits as a client does, and returns the last state.
async fn follow(world: &World, job_id: &str, seconds: u64) -> i32 {
    let (request, mut last) = (WaitOneOffRequest { job_id: job_id.into(), version: 0 }, 0);
    for _ in 0..seconds {
        sleep(Duration::from_secs(1)).await;
        last = world.deployer.wait_one_off(&request).await.unwrap().as_ref().map_or(0, state);
    }
    last
}

async fn start(world: &World) -> String {
    let (root, request) = (Author::default(), request(world));
    let job_id = world.deployer.create_one_off(&root, &request).await.unwrap();
    assert_eq!(world.deployer.create_one_off(&root, &request).await.unwrap(), job_id);
    assert_eq!(follow(world, &job_id, 10).await, TaskState::Ready as i32);
    let start = StartOneOffRequest { job_id: job_id.clone() };
    world.deployer.start_one_off(&root, &start).await.unwrap();
    assert_eq!(follow(world, &job_id, 2).await, TaskState::Running as i32);
    job_id
}

#[tokio::test(start_paused = true)]
async fn a_job_lasts_as_long_as_its_client_waits_also_through_an_election() {
    let mut world = World::new().await;
    world.succeed(&shop([service("shop_web", "app:1")])).await;
    let leader = tokio::spawn(world.deployer.clone().expire_leases());
    let job_id = start(&world).await;
    follow(&world, &job_id, 100).await;
    sleep(Duration::from_secs(25)).await;
    leader.abort();
    sleep(Duration::from_secs(100)).await;
    world.restart_loops();
    tokio::spawn(world.deployer.clone().expire_leases());
    sleep(Duration::from_secs(25)).await;
    assert_eq!(follow(&world, &job_id, 1).await, TaskState::Running as i32);
    sleep(Duration::from_secs(29)).await;
    assert!(world.named::<Service>(JOB).is_some());
    sleep(Duration::from_secs(7)).await;
    assert_eq!((world.specs().len(), world.starts(JOB)), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn deployments_and_their_history_ignore_the_job() {
    let world = World::new().await;
    world.succeed(&shop([service("shop_web", "app:1")])).await;
    let job_id = start(&world).await;
    world.succeed(&shop([service("shop_web", "app:2")])).await;
    world.succeed(&rollback()).await;
    let origins = Vec::from_iter(world.history().into_iter().map(|deployment| deployment.origin));
    assert_eq!(origins, ["rollback to 1", "file", "file"]);
    assert_eq!(follow(&world, &job_id, 1).await, TaskState::Running as i32);
}

#[tokio::test(start_paused = true)]
async fn a_deployer_runs_only_what_it_could_deploy() {
    let world = World::new().await;
    let login = Some(PullOptions { registry_auth: "of-an-administrator".into() });
    let web = service("shop_web", "registry.invalid/app:1").with_task(|task| {
        let container = container(task).unwrap();
        (container.pull_options, container.capability_add) = (login, vec!["CAP_NET_ADMIN".into()]);
    });
    world.succeed(&shop([web])).await;
    let ci = deployer(&world).await;
    let refusal = async |request: CreateOneOffRequest| {
        world.deployer.create_one_off(&ci, &request).await.unwrap_err().to_string()
    };
    assert!(refusal(request(&world)).await.contains("NET_ADMIN is not allowed"));
    deployers::allow(&world, &["capability=NET_ADMIN"]).await;
    let env = vec!["NVIDIA_VISIBLE_DEVICES=all".to_owned()];
    let options = Some(OneOffOptions { env, ..Default::default() });
    assert!(refusal(CreateOneOffRequest { options, ..request(&world) }).await.contains("NVIDIA"));
    world.deployer.create_one_off(&ci, &request(&world)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_job_of_a_revision_changes_no_service_and_passes_the_policy() {
    let world = World::new().await;
    world.succeed(&shop([service("shop_web", "app:1")])).await;
    let ci = deployer(&world).await;
    let run = async |web, env: &[&str]| {
        let env = env.iter().map(|entry| entry.to_string()).collect();
        let options = Some(OneOffOptions { env, ..Default::default() });
        let one_off = Some(CreateOneOffRequest { options, ..request(&world) });
        let request = DeploymentRequest { one_off, ..shop([web]) };
        world.deployer.create_one_off_of_release(&ci, request).await.map_err(|it| it.to_string())
    };

    let privileged = service("shop_web", "app:2")
        .with_task(|task| container(task).unwrap().capability_add = vec!["CAP_NET_ADMIN".into()]);
    assert!(run(privileged, &[]).await.unwrap_err().contains("NET_ADMIN is not allowed"));
    let with_devices = run(service("shop_web", "app:2"), &["NVIDIA_VISIBLE_DEVICES=all"]).await;
    assert!(with_devices.unwrap_err().contains("NVIDIA"));
    run(service("shop_web", "app:2"), &[]).await.unwrap();

    let image = |name| image_of(world.named::<Service>(name).unwrap().task_spec()).to_owned();
    assert_eq!([image(JOB), image("shop_web")], ["app:2", "app:1"]);
    assert_eq!(world.history().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn up_starts_a_one_shot_again_until_it_has_completed() {
    let world = World::new().await;
    for (image, starts) in [(CRASHES, 1), (CRASHES, 2), (EXITS, 3), (EXITS, 3), ("exits:2", 4)] {
        let once = service("shop_once", image).never_restarted().with(|spec| {
            spec.annotations.as_mut().unwrap().labels.insert(COMPOSE.into(), "true".into());
        });
        let error = world.deploy(&shop([once])).await.error;
        assert_eq!((error.is_empty(), world.starts("shop_once")), (image != CRASHES, starts));
        sleep(Duration::from_secs(30)).await;
        assert!(!UpdatePhase::of(&world.named("shop_once").unwrap()).has_failed(), "{image}");
    }
}
