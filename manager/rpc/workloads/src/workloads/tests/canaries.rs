//! Canary updates, and the progress deadline.

use skep_control::control::payload;
use skep_deployments::testing::{rollback, shop};
use skep_proto::skep::{
    AbortCanariesRequest, CanarySelector, DeploymentState, PromoteCanariesRequest,
    canary_selector::Target, workloads_server::Workloads as _,
};
use tonic::Request;
use update_config::FailureAction;

use super::*;

const GATED: &[&str] = &[
    "skep.canary=1",
    "skep.canary.promote-after=1m",
    "skep.canary.query=errors",
    "skep.canary.max=0.1",
];

/// A service with four replicas of `a`, whose update to `b` holds.
async fn holding(labels: &[&str]) -> World {
    let world = World::new().await;
    world.set_cluster_label("skep.prometheus-url", "http://prometheus").await;
    world.create("web", labelled("web", "a", 4, labels)).await;
    world.hotfix("web", "b").await;
    world
}

/// All services of the tests are in the stack `shop`.
fn shop_selector() -> Option<CanarySelector> {
    Some(CanarySelector { target: Some(Target::Stack("shop".into())) })
}

async fn promote(world: &World) -> Result<(), String> {
    let request = PromoteCanariesRequest { selector: shop_selector(), force: false };
    let promoted = world.workloads().promote_canaries(Request::new(request)).await;
    pass(30).await;
    promoted.map(drop).map_err(|status| status.message().to_owned())
}

async fn abort(world: &World) {
    world
        .workloads()
        .abort_canaries(Request::new(AbortCanariesRequest { selector: shop_selector() }))
        .await
        .unwrap();
}

fn on_failure(spec: &mut ServiceSpec, action: FailureAction) {
    spec.update =
        Some(UpdateConfig { parallelism: 1, failure_action: action.into(), ..Default::default() });
}

#[tokio::test(start_paused = true)]
async fn each_step_holds_until_it_is_promoted_and_the_deadline_does_not_count_that() {
    let mut world = holding(&["skep.canary=25%,50%", "skep.progress-deadline=20s"]).await;
    for (images, step) in
        [("a a a b", "1 of 2: 1 canary runs"), ("a a b b", "2 of 2: 2 canaries run")]
    {
        world.restart_loops();
        pass(3600).await;
        assert_eq!(world.running_images("web"), images);
        assert_eq!(world.message("web"), format!("canary step {step}; waiting for promotion"));
        promote(&world).await.unwrap();
    }
    assert_eq!(
        (world.running_images("web"), world.message("web")),
        ("b b b b".into(), "update completed".into())
    );
    assert!(promote(&world).await.unwrap_err().contains("has no canaries"));
}

#[tokio::test(start_paused = true)]
async fn crashes_scaling_and_drains_do_not_spread_the_new_spec() {
    let world = holding(&["skep.canary=25%"]).await;
    for task in world.running("web").iter().filter(|task| image(task) == "a") {
        world.end(task, TaskState::Failed).await;
    }
    pass(30).await;
    assert_eq!(world.running_images("web"), "a a a b");
    for (replicas, images) in [(8, "a a a a a a b b"), (3, "a a b"), (0, ""), (2, "a b")] {
        world.change("web", |spec| scale(spec, replicas)).await;
        assert_eq!(world.running_images("web"), images);
    }
    world.empty(&world.running("web")[0].node_id.clone()).await;
    pass(60).await;
    let running = world.running("web");
    assert_eq!(
        (world.running_images("web"), &running[0].node_id),
        ("a b".into(), &running[1].node_id)
    );
    abort(&world).await;
    pass(30).await;
    assert_eq!(world.running_images("web"), "a a");
}

#[tokio::test(start_paused = true)]
async fn an_abort_replaces_all_canaries_at_once_and_nothing_else() {
    let world = holding(&["skep.canary=3"]).await;
    abort(&world).await;
    pass(2).await;
    assert_eq!((world.running_images("web"), world.starts("web")), ("a a a a".into(), 4 + 3 + 3));
    pass(30).await;
    assert_eq!(
        world.message("web"),
        "rollback completed; canary aborted: requested by the operator"
    );
}

#[tokio::test(start_paused = true)]
async fn a_newer_spec_takes_the_place_of_the_canaries_and_the_stable_one_needs_none() {
    let world = holding(&["skep.canary=1,3"]).await;
    promote(&world).await.unwrap();
    world.hotfix("web", "c").await;
    assert_eq!(world.running_images("web"), "a a a c");
    world.hotfix("web", "a").await;
    assert_eq!(
        (world.running_images("web"), world.message("web")),
        ("a a a a".into(), "update completed".into())
    );
}

#[tokio::test(start_paused = true)]
async fn a_replaced_canary_is_promoted_after_its_own_time_of_health() {
    let world = holding(&["skep.canary=1", "skep.canary.promote-after=1m"]).await;
    let canary = world.running("web").into_iter().find(|task| image(task) == "b").unwrap();
    world.set_node_state(&canary.node_id, node_status::State::Down).await;
    pass(55).await;
    assert_eq!(world.running_images("web"), "a a a b");
    pass(40).await;
    assert_eq!(world.running_images("web"), "b b b b");
}

#[tokio::test(start_paused = true)]
async fn a_canary_that_crashes_while_it_holds_gets_the_failure_action() {
    for (action, images, message) in [
        (FailureAction::Pause, "a a a b", "update paused due to failure"),
        (FailureAction::Rollback, "a a a a", "canary aborted: failure"),
    ] {
        let world = holding(&["skep.canary=1"]).await;
        world.change("web", |spec| on_failure(spec, action)).await;
        let canary = world.running("web").into_iter().find(|task| image(task) == "b").unwrap();
        world.end(&canary, TaskState::Failed).await;
        pass(30).await;
        assert_eq!(world.running_images("web"), images);
        assert!(world.message("web").contains(message), "{}", world.message("web"));
        assert!(promote(&world).await.is_err());
    }
}

#[tokio::test(start_paused = true)]
async fn no_data_holds_and_a_result_out_of_range_aborts() {
    for (result, images) in [(0.0, "b b b b"), (0.5, "a a a a")] {
        let world = holding(GATED).await;
        for (values, why) in [(vec![], "empty"), (vec![0.0, f64::NAN], "NaN")] {
            *world.metric.lock() = values;
            pass(200).await;
            assert!(
                promote(&world)
                    .await
                    .unwrap_err()
                    .contains(&format!("no data: the result is {why}"))
            );
            assert_eq!(world.running_images("web"), "a a a b");
        }
        *world.metric.lock() = vec![0.0, result];
        pass(90).await;
        assert_eq!(world.running_images("web"), images);
    }
}

#[tokio::test(start_paused = true)]
async fn the_deadline_ends_an_update_that_cannot_be_placed() {
    for label in ["skep.canary=1", "skep.progress-deadline=10m"] {
        let world = World::new().await;
        world
            .create(
                "web",
                labelled("web", "a", 2, &[label])
                    .with(|spec| on_failure(spec, FailureAction::Rollback)),
            )
            .await;
        let reservations = Some(Resources { nano_cpus: 1, ..Default::default() });
        world
            .update("web", |spec| {
                spec.task.as_mut().unwrap().resources.get_or_insert_default().reservations =
                    reservations
            })
            .await;

        pass(590).await;
        assert_eq!(world.running_images("web"), "a a");
        assert!(!world.message("web").contains("no progress"));

        pass(17).await;
        assert!(
            world.message("web").contains("no progress for 10m0s: no suitable node"),
            "{}",
            world.message("web")
        );

        pass(30).await;
        assert_eq!(world.running_images("web"), "a a");
    }
}

#[tokio::test(start_paused = true)]
async fn a_global_service_keeps_its_share_when_the_node_of_its_canary_comes_back() {
    let world = World::new().await;
    world.create("web", labelled("web", "a", 0, &["skep.canary=1"]).global()).await;
    world.hotfix("web", "b").await;
    let node =
        world.running("web").into_iter().find(|task| image(task) == "b").unwrap().node_id.clone();
    for (state, images) in [(node_status::State::Down, "b"), (node_status::State::Ready, "a b")] {
        world.set_node_state(&node, state).await;
        pass(30).await;
        assert_eq!(world.running_images("web"), images);
    }
}

#[tokio::test(start_paused = true)]
async fn the_secrets_of_the_stable_spec_cannot_be_removed_and_ports_cannot_change() {
    let world = World::new().await;
    let file = skep_proto::skep::StackFile {
        secrets: vec![world::secret("key", "1")],
        ..Default::default()
    };
    world
        .succeed(&world::shop_with(
            file,
            [labelled("web", "a", 1, &["skep.canary=1"]).secret("key")],
        ))
        .await;
    world
        .change("web", |spec| container(spec.task.as_mut().unwrap()).unwrap().secrets.clear())
        .await;
    let id = world.store.view().all::<Secret>().next().unwrap().id.clone();
    assert!(world.store.update(|tx| payload::remove::<Secret>(tx, &id)).await.is_err());

    let (old, spec) = (
        Service::clone(&world.service("web")),
        labelled("web", "b", 1, &["skep.canary=1"]).port(80).0.spec.unwrap(),
    );
    let refusal = world.store.update(|tx| service::replace(tx, old, &spec)).await.unwrap_err();
    assert!(refusal.to_string().contains("canaries share the ports"), "{refusal}");
}

#[tokio::test(start_paused = true)]
async fn a_stack_is_promoted_as_a_whole_and_rolled_back_without_canaries() {
    let world = World::new().await;
    let stack =
        |image| shop(["api", "web"].map(|name| labelled(name, image, 2, &["skep.canary=1"])));
    let images = || [world.running_images("api"), world.running_images("web")];
    world.succeed(&stack("a")).await;
    world.submit(&stack("b")).await;
    pass(3600).await;
    assert_eq!(
        (images(), world.history()[0].state()),
        (["a b", "a b"].map(String::from), DeploymentState::Started)
    );
    // A fix does not wait behind a deployment that holds.
    let fix = world.submit(&stack("c")).await.deployment.unwrap();
    pass(60).await;
    assert_eq!(images(), ["a c", "a c"]);
    promote(&world).await.unwrap();
    assert_eq!(world.outcome(fix).await.error, "");
    world.succeed(&rollback()).await;
    assert_eq!(images(), ["a a", "a a"]);
}

#[tokio::test(start_paused = true)]
async fn a_failed_query_aborts_the_canaries_of_the_whole_stack() {
    let world = World::new().await;
    world.set_cluster_label("skep.prometheus-url", "http://prometheus").await;
    *world.metric.lock() = vec![1.0];
    let stack = |image| {
        shop([labelled("api", image, 2, GATED), labelled("web", image, 2, &["skep.canary=1"])])
    };
    world.succeed(&stack("a")).await;
    let error = world.deploy(&stack("b")).await.error;
    assert!(error.contains("canary aborted"), "{error}");
    pass(30).await;
    assert_eq!([world.running_images("api"), world.running_images("web")], ["a a", "a a"]);
    assert!(world.message("api").ends_with("the query returned 1, which is above 0.1"));
}

#[tokio::test(start_paused = true)]
async fn services_that_depend_on_a_canary_are_not_deployed_before_or_after_its_abort() {
    for replicas in [1, 3] {
        let world = World::new().await;
        let started = skep_proto::skep::DependencyCondition::Started;
        let stack = |image| {
            shop([
                labelled("web", image, replicas, &["skep.canary=1"]),
                labelled("worker", image, 1, &[]).after("web", started, false),
            ])
        };
        world.succeed(&stack("a")).await;
        let deployment = world.submit(&stack("b")).await.deployment.unwrap();
        pass(60).await;
        abort(&world).await;
        assert!(
            world
                .outcome(deployment)
                .await
                .error
                .contains("not deployed, because they wait for others: worker")
        );
        assert_eq!(world.starts("worker"), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_promotion_needs_the_whole_time_without_a_bad_or_missing_result() {
    for bad in [vec![1.0], vec![]] {
        let world = holding(GATED).await;
        for _ in 0..4 {
            for (result, seconds) in [(vec![0.0], 40), (bad.clone(), 6)] {
                *world.metric.lock() = result;
                pass(seconds).await;
            }
        }
        assert_eq!(world.running_images("web"), "a a a b");
        *world.metric.lock() = vec![0.0];
        pass(90).await;
        assert_eq!(world.running_images("web"), "b b b b");
    }
}

#[tokio::test(start_paused = true)]
async fn a_step_without_data_fails_at_the_deadline_unless_the_operator_promotes_it() {
    let world = holding(&[GATED, &["skep.progress-deadline=1m"]].concat()).await;
    pass(100).await;
    let expected = "update paused due to no progress for 1m0s: the query has no data";
    assert!(world.message("web").starts_with(expected), "{}", world.message("web"));

    let world = holding(&[&GATED[..1], &GATED[2..], &["skep.progress-deadline=1m"]].concat()).await;
    pass(200).await;
    assert!(world.message("web").starts_with("canary step 1"), "{}", world.message("web"));
}

#[tokio::test(start_paused = true)]
async fn a_stack_that_changes_the_port_of_a_canary_is_refused_before_its_first_change() {
    let world = World::new().await;
    let stack = |image, port| {
        shop([
            labelled("api", image, 1, &[]),
            labelled("web", image, 2, &["skep.canary=1"]).port(port),
        ])
    };
    world.succeed(&stack("a", 80)).await;
    assert!(world.refusal(&stack("b", 81)).await.contains("canaries share the ports"));
}
