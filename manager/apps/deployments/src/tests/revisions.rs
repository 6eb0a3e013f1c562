//! Which revision a service has after stops, partial deployments and restarts of its dependencies.

use skep_deployer::{content::name, history::History, references::container};
use skep_objects::{
    service::{autoscale::replicas, update_phase::UpdatePhase},
    task::containers::is_running,
};
use skep_proto::{
    skep::{DependencyCondition, DeploymentRequest, StopServiceRequest},
    swarmkit::{
        Mount, ReplicatedService, Service, ServiceSpec, Task, mount::Type, service_spec::Mode,
    },
};
use skep_records::image_updates::image_of;

use super::world::*;

async fn stop(world: &World, name: &str) -> bool {
    let request =
        StopServiceRequest { service_id: world.named::<Service>(name).unwrap().id.clone() };
    let reply = world.deployer.stop(&Default::default(), &request).await.unwrap();
    pass(10).await;
    reply.has_reverted
}

fn only(wanted: Wanted) -> DeploymentRequest {
    DeploymentRequest { prune: false, ..shop([wanted]) }
}

#[tokio::test(start_paused = true)]
async fn a_stop_after_a_failed_update_keeps_the_revision_that_ran() {
    let world = World::new().await;
    world.succeed(&shop([service("a", "app:1")])).await;
    assert_ne!(world.deploy(&shop([service("a", CRASHES)])).await.error, "");
    assert!(stop(&world, "a").await);
    assert_eq!(world.images(), ["app:1"]);
}

#[tokio::test(start_paused = true)]
async fn a_stop_reverts_nothing_during_an_update_that_changes_only_a_port() {
    let world = World::new().await;
    for image in ["app:1", "app:2"] {
        world.succeed(&shop([service("a", image).port(80)])).await;
    }
    world.update("a", |spec| spec.endpoint.as_mut().unwrap().ports[0].published_port = 81).await;
    pass(2).await;
    assert_eq!(UpdatePhase::of(&world.named("a").unwrap()), UpdatePhase::Updating);
    assert!(!stop(&world, "a").await);
}

#[tokio::test(start_paused = true)]
async fn a_rollback_starts_the_revision_before_a_stopped_one_and_leaves_others_stopped() {
    let world = World::new().await;
    for image in ["app:1", "app:2"] {
        world.succeed(&shop([service("a", image), service("b", "other:1")])).await;
    }
    assert!(!stop(&world, "a").await && !stop(&world, "b").await);
    world.succeed(&rollback()).await;
    assert_eq!(world.images(), ["app:1", "other:1"]);
    assert_eq!(world.specs().values().map(replicas).collect::<Vec<_>>(), [Some(1), Some(0)]);
}

#[tokio::test(start_paused = true)]
async fn a_rollback_does_not_deploy_the_failed_revision_of_a_service_that_was_left_alone() {
    let world = World::new().await;
    world.succeed(&shop([service("a", "app:1"), service("b", "other:1")])).await;
    assert_ne!(world.deploy(&only(service("a", CRASHES))).await.error, "");
    for image in ["other:2", "other:3"] {
        world.succeed(&only(service("b", image))).await;
    }
    world.succeed(&rollback()).await;
    assert_eq!(world.images(), ["app:1", "other:2"]);
}

#[tokio::test(start_paused = true)]
async fn a_service_restarts_with_a_dependency_only_if_it_asks_for_that() {
    let world = World::new().await;
    let stack = |image| {
        let dependent =
            |name| service(name, "app:1").after("db", DependencyCondition::Started, false);
        let mut following = dependent("following");
        following.0.after[0].restart = true;
        shop([service("db", image), following, dependent("staying")])
    };
    for (image, starts) in [("db:1", 1), ("db:2", 2), ("db:2", 2)] {
        super::random::deploy_as_predicted(&world, &stack(image)).await;
        assert_eq!(["following", "staying"].map(|name| world.starts(name)), [starts, 1]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollback_undoes_a_revision_that_an_earlier_deployment_has_only_carried_over() {
    let world = World::new().await;
    world.succeed(&shop([service("a", "app:1"), service("b", "other:1")])).await;
    world.update("a", |spec| spec.container_mut().unwrap().image = "app:2".into()).await;
    world.succeed(&only(service("b", "other:2"))).await;
    world.succeed(&shop([service("a", "app:2"), service("b", "other:2")])).await;
    world.succeed(&rollback()).await;
    assert_eq!(world.images(), ["app:1", "other:2"]);
}

#[tokio::test(start_paused = true)]
async fn a_rollback_returns_to_a_carried_over_revision_that_worked_in_a_failed_deployment() {
    let world = World::new().await;
    let stack = |a, b| {
        shop([service("a", a), service("b", b).after("a", DependencyCondition::Healthy, false)])
    };
    world.succeed(&stack("app:1", "other:1")).await;
    assert_ne!(world.deploy(&stack("app:2", CRASHES)).await.error, "");
    world.succeed(&only(service("b", "other:2"))).await;
    world.succeed(&only(service("a", "app:3"))).await;
    world.succeed(&rollback()).await;
    assert_eq!(world.images(), ["app:2", "other:2"]);
}

#[tokio::test(start_paused = true)]
async fn a_rollback_after_a_removal_by_hand_undoes_only_that() {
    let world = World::new().await;
    for image in ["app:1", "app:2"] {
        world.succeed(&shop([service("a", image), service("b", "other:1")])).await;
    }
    let id = world.named::<Service>("b").unwrap().id.parse().unwrap();
    world.store.update(|tx| tx.remove::<Service>(&id)).await.unwrap();
    world.succeed(&rollback()).await;
    assert_eq!(world.images(), ["app:2", "other:1"]);
}

#[tokio::test(start_paused = true)]
async fn a_service_is_not_carried_over_with_the_dependencies_of_a_deployment_that_still_waits() {
    let world = World::new().await;
    world.succeed(&shop([service("db", "db:1"), service("web", "app:1")])).await;
    world.submit(&only(service("db", "db:2"))).await;
    let web = service("web", "app:1").after("db", DependencyCondition::Healthy, false);
    world.submit(&shop([service("db", "db:2"), web])).await;
    world.submit(&only(service("cron", "app:1"))).await;
    let view = world.store.view();
    let history = History::read(&view, "shop").unwrap();
    let mut revisions = history.records[0].content(&view).unwrap().services.iter();
    assert_eq!(revisions.find(|revision| name(revision.spec.as_ref()) == "web").unwrap().after, []);
}

#[tokio::test(start_paused = true)]
async fn rollbacks_step_back_through_the_deployments_also_after_a_service_was_scaled() {
    let world = World::new().await;
    for image in ["app:1", "app:2", "app:3"] {
        world.succeed(&shop([service("a", image)])).await;
    }
    let scale = |spec: &mut ServiceSpec| {
        spec.mode = Some(Mode::Replicated(ReplicatedService { replicas: 2 }))
    };
    world.change("a", scale).await;

    for image in ["app:2", "app:1"] {
        world.succeed(&rollback()).await;
        assert_eq!(world.images(), [image]);
    }
    assert!(world.deployer.plan(Default::default(), rollback()).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn an_older_image_starts_on_data_only_if_the_user_asks_for_it() {
    for (label, returns) in [(None, false), (Some("true"), true)] {
        let world = World::new().await;
        let wiki = |image| {
            let mount = Mount {
                r#type: Type::Volume.into(),
                source: "data".into(),
                target: "/data".into(),
                ..Default::default()
            };
            let mut wiki =
                service("a", image).with_task(|task| container(task).unwrap().mounts.push(mount));
            let annotations = wiki.0.spec.as_mut().unwrap().annotations.as_mut().unwrap();
            annotations.labels.extend(label.map(|it| ("skep.restore-last-good".into(), it.into())));
            wiki
        };
        let runs_older = || {
            let view = world.store.view();
            let mut tasks = view.all::<Task>().filter(|task| is_running(task));
            tasks.any(|task| image_of(task.spec.as_deref()) == "wiki:1")
        };
        world.succeed(&shop([wiki("wiki:1")])).await;

        let failed = world.deploy(&shop([wiki(CRASHES)])).await;
        pass(300).await;
        assert_eq!(runs_older(), returns);
        assert_eq!(failed.warnings.concat().contains("'skep stack rollback shop'"), !returns);

        world.succeed(&rollback()).await;
        assert!(runs_older());
    }
}
