//! The drain delay.

use skep_proto::leaving::is_leaving;

use super::*;

async fn web(replicas: u64) -> World {
    let world = World::new().await;
    world.create("web", labelled("web", "web:1", replicas, &["skep.drain-delay=90s"])).await;
    world
}

fn leaving(world: &World) -> usize {
    world.store.view().all::<Task>().filter(|task| is_leaving(task)).count()
}

#[tokio::test(start_paused = true)]
async fn each_planned_stop_waits_for_the_delay() {
    for stop in ["update", "scale", "drain", "empty"] {
        let world = web(2).await;
        match stop {
            "update" => world.update("web", |spec| set_image(spec, "web:2")).await,
            "scale" => world.update("web", |spec| scale(spec, 1)).await,
            "drain" => world.set_availability("node1", node_spec::Availability::Drain).await,
            _ => world.empty("node1").await,
        }
        pass(88).await;
        // More time has passed than a new task waits for a hung worker.
        assert_eq!((leaving(&world), world.starts("web")), (1, 2), "{stop}");
        assert!(world.explained("web").contains("it gets no new requests"), "{stop}");
        pass(200).await;
        assert_eq!(
            (leaving(&world), world.running("web").len()),
            (0, if stop == "scale" { 1 } else { 2 }),
            "{stop}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_waits_again_and_a_removed_service_not_at_all() {
    let mut world = web(3).await;
    world.update("web", |spec| scale(spec, 2)).await;
    pass(60).await;
    world.restart_loops();
    pass(60).await;
    assert_eq!(leaving(&world), 1);
    world.remove("web").await;
    pass(2).await;
    assert_eq!(world.store.view().count::<Task>(), 0);
}

#[tokio::test(start_paused = true)]
async fn failed_tasks_and_those_of_lost_nodes_are_replaced_at_once() {
    let world = web(2).await;
    let tasks = world.running("web");
    world.end(&tasks[0], TaskState::Failed).await;
    world.set_node_state(&tasks[1].node_id, node_status::State::Down).await;
    pass(10).await;
    assert_eq!((leaving(&world), world.running("web").len()), (0, 2));
}

#[tokio::test(start_paused = true)]
async fn start_first_has_no_more_leaving_tasks_than_its_parallelism() {
    let world = web(3).await;
    let update = UpdateConfig {
        parallelism: 1,
        order: update_config::UpdateOrder::StartFirst.into(),
        ..Default::default()
    };
    world
        .change("web", |spec| {
            spec.update = Some(update);
            set_image(spec, "web:2");
        })
        .await;
    assert_eq!((leaving(&world), world.running_images("web")), (1, "web:1 web:1 web:2".into()));
}

#[tokio::test(start_paused = true)]
async fn the_drain_delay_does_not_count_against_the_deadline_of_a_deployment() {
    let world = World::new().await;
    for image in ["a", "b"] {
        let mut request = world::shop([labelled("web", image, 2, &["skep.drain-delay=1m"])]);
        request.progress_deadline = Duration::from_secs(2).try_into().ok();
        world.succeed(&request).await;
    }
}
