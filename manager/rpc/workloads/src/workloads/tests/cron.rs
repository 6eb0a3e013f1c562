//! Scheduled jobs. The clock begins at a full hour.

use skep_deployments::testing::{CRASHES, EXITS, shop};
use skep_proto::skep::{StartRunRequest, workloads_server::Workloads as _};
use tonic::Request;

use super::*;

const EACH_MINUTE: &str = "skep.cron=* * * * *";

async fn scheduled(image: &str, labels: &[&str]) -> World {
    let world = World::new().await;
    world.create("job", labelled("job", image, 1, labels).job().never_restarted()).await;
    world
}

/// The states of the runs, the oldest first.
fn runs(world: &World) -> String {
    let record =
        skep_records::job_schedule::get(&world.store.view(), &world.service("job").id).unwrap();
    record.runs.iter().map(|run| run.state().word()).collect::<Vec<_>>().join(", ")
}

async fn run_now(world: &World) -> Result<u64, String> {
    let started = world
        .workloads()
        .start_run(Request::new(StartRunRequest { service_id: "job".into() }))
        .await;
    started.map(|reply| reply.into_inner().number).map_err(|status| status.message().to_owned())
}

#[tokio::test(start_paused = true)]
async fn only_due_times_and_requests_start_runs() {
    let mut world = scheduled(EXITS, &[EACH_MINUTE]).await;
    world.hotfix("job", "exits:2").await;
    assert_eq!(world.tasks("job"), []);
    for _ in 0..30 {
        world.restart_loops();
        pass(3).await;
    }
    assert_eq!((runs(&world), world.starts("job")), ("succeeded, succeeded".into(), 2));
    world.change("job", |spec| label(spec, "skep.cron.suspend=true")).await;
    pass(600).await;
    assert_eq!(run_now(&world).await, Ok(3));
    pass(5).await;
    // The due times in between are not made up.
    world.update("job", |spec| label(spec, "skep.cron.suspend=false")).await;
    pass(5).await;
    assert_eq!((runs(&world), world.starts("job")), ("succeeded, succeeded, succeeded".into(), 3));
}

#[tokio::test(start_paused = true)]
async fn a_deployment_neither_runs_it_nor_waits_for_it() {
    let world = World::new().await;
    for image in ["a", "b"] {
        world.succeed(&shop([labelled("job", image, 1, &[EACH_MINUTE]).job()])).await;
        assert_eq!(world.starts("job"), usize::from(image == "b"));
        pass(70).await;
    }
    assert_eq!(world.running_images("job"), "a");
}

#[tokio::test(start_paused = true)]
async fn the_overlap_policy_decides_about_a_run_that_has_not_ended() {
    for (overlap, while_running, afterwards) in [
        ("skip", "running, skipped", "succeeded, skipped"),
        ("queue", "running", "succeeded, missed, running"),
        ("replace", "replaced, replaced, running", "replaced, replaced, succeeded"),
    ] {
        let world =
            scheduled("endless", &[EACH_MINUTE, &format!("skep.cron.overlap={overlap}")]).await;
        pass(180).await;
        assert_eq!((runs(&world), world.running("job").len()), (while_running.into(), 1));
        assert!(
            overlap == "replace" || run_now(&world).await.unwrap_err().contains("still running")
        );
        world.end(&world.running("job")[0], TaskState::Complete).await;
        pass(5).await;
        assert_eq!(runs(&world), afterwards);
    }
}

#[tokio::test(start_paused = true)]
async fn a_run_is_stopped_at_its_timeout_and_not_started_again() {
    let mut world = scheduled("endless", &[EACH_MINUTE, "skep.cron.timeout=10s"]).await;
    pass(65).await;
    world.restart_loops();
    pass(30).await;
    let states: Vec<i32> = world.tasks("job").iter().map(|task| state(task)).collect();
    assert_eq!((runs(&world), states), ("timed out".into(), vec![TaskState::Shutdown as i32]));
}

#[tokio::test(start_paused = true)]
async fn the_tasks_of_five_runs_and_of_the_last_failed_one_are_kept() {
    let world = scheduled(CRASHES, &[EACH_MINUTE]).await;
    pass(60).await;
    assert!(
        world.explained("job").contains("run 1 failed: exit status 1"),
        "{}",
        world.explained("job")
    );
    world.hotfix("job", EXITS).await;
    pass(30 * 60).await;
    assert_eq!((world.tasks("job").len(), runs(&world).split(", ").count()), (6, 20));
    assert!(runs(&world).starts_with("failed, succeeded"));
}

#[tokio::test(start_paused = true)]
async fn a_global_job_does_not_run_on_a_node_that_comes_between_two_runs() {
    let world = World::new().await;
    world.set_availability("node2", node_spec::Availability::Drain).await;
    world
        .create(
            "job",
            labelled("job", EXITS, 1, &[EACH_MINUTE])
                .with(|spec| spec.mode = Some(Mode::GlobalJob(GlobalJob {}))),
        )
        .await;
    pass(60).await;
    world.set_availability("node2", node_spec::Availability::Active).await;
    pass(30).await;
    assert_eq!(world.starts("job"), 1);
    pass(30).await;
    assert_eq!((runs(&world), world.starts("job")), ("succeeded, succeeded".into(), 3));
}

#[tokio::test(start_paused = true)]
async fn the_labels_of_swarm_cronjob_are_obeyed_only_on_request() {
    let labels = [
        "swarm.cronjob.enable=true",
        "swarm.cronjob.schedule=0 * * * * *",
        "swarm.cronjob.replicas=2",
    ];
    let job = |image| shop([labelled("job", image, 0, &labels).never_restarted()]);
    let world = World::new().await;
    world.succeed(&job(EXITS)).await;
    pass(120).await;
    world.set_cluster_label("skep.swarm-cronjob", "true").await;
    pass(5).await;
    assert_eq!(world.starts("job"), 0);
    pass(60).await;
    world.succeed(&job("exits:2")).await;
    assert_eq!((runs(&world), world.starts("job")), ("succeeded".into(), 2));
    world.set_cluster_label("skep.swarm-cronjob", "false").await;
    pass(120).await;
    assert_eq!(world.starts("job"), 2);
}

#[tokio::test(start_paused = true)]
async fn a_job_that_loses_its_schedule_by_mistake_does_not_run() {
    let world = World::new().await;
    world.set_cluster_label("skep.swarm-cronjob", "true").await;
    let job = |label| labelled("job", EXITS, 1, &[label]).job();
    let cronjob = |enable| {
        labelled("other", EXITS, 0, &[enable, "swarm.cronjob.schedule=@daily"])
            .global()
            .never_restarted()
    };
    world.succeed(&shop([job("skep.cron=@daily"), cronjob("swarm.cronjob.enable=true")])).await;
    world.succeed(&shop([job("skep.cron=@daily"), cronjob("swarm.cronjob.enable=false")])).await;
    let error = world
        .refusal(&shop([job("skep.corn=@daily"), cronjob("swarm.cronjob.enable=false")]))
        .await;
    assert!(error.contains("removes the schedule"), "{error}");
    assert_eq!((world.starts("job"), world.starts("other")), (0, 0));
    world
        .change("job", |spec| {
            spec.annotations.as_mut().unwrap().labels.clear();
            spec.task.as_mut().unwrap().force_update += 1;
        })
        .await;
    assert_eq!(world.starts("job"), 1);
}

#[tokio::test(start_paused = true)]
async fn a_run_that_cannot_start_takes_the_corrected_spec() {
    let world = World::new().await;
    let job = || labelled("job", EXITS, 1, &["skep.cron=@hourly"]).job().never_restarted();
    world.create("job", job().constraint("node.labels.typo==1")).await;
    assert_eq!(run_now(&world).await, Ok(1));
    pass(10).await;
    world.change("job", |spec| *spec = job().0.spec.unwrap()).await;
    assert_eq!((runs(&world), world.starts("job")), ("succeeded".into(), 1));
}
