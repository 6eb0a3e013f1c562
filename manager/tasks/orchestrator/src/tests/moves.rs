//! Nodes that are emptied, and tasks that are spread evenly again.

use skep_objects::task::state;
use skep_proto::{
    ids::ServiceId,
    moves::{AtDeadline, Drain, MAX_UNAVAILABLE_LABEL, REBALANCE_LABEL, REBALANCE_ON_RETURN},
    swarmkit::{
        GlobalService, Mount, Node, ServiceSpec, Task, TaskState, UpdateConfig, mount,
        node_spec::Availability, node_status::State, service_spec::Mode, task_spec::Runtime,
        update_config::UpdateOrder,
    },
};

use super::world::{Image, World, job, replicated, seconds, set_image, wire_seconds, with_mode};

fn with_update(replicas: u64, parallelism: u64, order: UpdateOrder) -> ServiceSpec {
    let order = order.into();
    let update = Some(UpdateConfig { parallelism, order, ..Default::default() });
    ServiceSpec { update, ..replicated(replicas) }
}

fn with_label(mut spec: ServiceSpec, label: &str, value: &str) -> ServiceSpec {
    spec.annotations.get_or_insert_default().labels.insert(label.into(), value.into());
    spec
}

async fn up(nodes: usize, spec: ServiceSpec) -> (World, ServiceId) {
    let mut world = World::of(nodes).await;
    let web = world.add_service("web", spec).await;
    world.settle().await;
    world.reset_watchdog();
    (world, web)
}

fn availability(world: &World, node: &str) -> Availability {
    let view = world.store.view();
    view.get_text::<Node>(node).unwrap().spec.as_ref().unwrap().availability()
}

#[tokio::test]
async fn an_emptied_node_loses_its_tasks_as_their_service_allows() {
    use UpdateOrder::{StartFirst, StopFirst};
    // (parallelism, order, label, fewest running, most running)
    for (parallelism, order, label, fewest, most) in [
        (1, StopFirst, None, 5, 6),
        (2, StopFirst, None, 4, 6),
        (0, StopFirst, Some("1"), 5, 6),
        (1, StopFirst, Some("30%"), 4, 6),
        (1, StartFirst, None, 6, 7),
        (0, StartFirst, None, 6, 9),
        (1, StartFirst, Some("0"), 6, 7),
    ] {
        let mut spec = with_update(6, parallelism, order);
        if let Some(label) = label {
            spec = with_label(spec, MAX_UNAVAILABLE_LABEL, label);
        }
        let (mut world, web) = up(2, spec).await;
        world.empty("n1", Drain::default()).await;
        world.pass(seconds(30)).await;
        let case = format!("{parallelism} {order:?} {label:?}");
        assert_eq!(world.nodes(web), "n2 n2 n2 n2 n2 n2", "{case}");
        assert_eq!(availability(&world, "n1"), Availability::Drain, "{case}");
        assert_eq!(world.watchdog().fewest_running(web), fewest, "{case}");
        assert!(world.watchdog().most_running(web) <= most, "{case}");
    }
}

#[tokio::test]
async fn a_task_keeps_running_until_another_node_has_prepared_its_new_one() {
    let (mut world, web) = up(1, replicated(2)).await;
    world.empty("n1", Drain::default()).await;
    world.pass(seconds(100)).await;
    assert_eq!(world.nodes(web), "n1 n1", "no other node is there");
    world.add_node("n2").await;
    world.images.insert("v1".into(), Image::Rejected);
    world.pass(seconds(100)).await;
    assert_eq!(world.nodes(web), "n1 n1", "the other node cannot run it");
    world.images.clear();
    world.pass(seconds(100)).await;
    assert_eq!(world.nodes(web), "n2 n2");
    assert_eq!(world.watchdog().fewest_running(web), 1);
}

#[tokio::test]
async fn a_service_that_is_short_of_tasks_loses_none_until_the_deadline() {
    for at_deadline in [AtDeadline::Drain, AtDeadline::Activate] {
        let (mut world, web) = up(2, with_update(4, 2, UpdateOrder::StopFirst)).await;
        let lost = world.running(web).into_iter().find(|task| task.node_id == "n2").unwrap();
        world.images.insert("v1".into(), Image::NeverStarts);
        world.end(&lost.id, TaskState::Failed).await;
        world.settle().await;
        let deadline = world.clock.now() + seconds(600);
        let drain = Drain { deadline: Some(deadline.into()), at_deadline, max_parallel: None };
        world.empty("n1", drain).await;
        world.pass(seconds(590)).await;
        assert_eq!(world.nodes(web), "n1 n1 n2");
        world.pass(seconds(20)).await;
        let (nodes, after) = match at_deadline {
            AtDeadline::Drain => ("n2", Availability::Drain),
            AtDeadline::Activate => ("n1 n1 n2", Availability::Active),
        };
        assert_eq!((world.nodes(web).as_str(), availability(&world, "n1")), (nodes, after));
    }
}

#[tokio::test]
async fn jobs_run_to_their_end_and_global_tasks_stop_last() {
    let (mut world, web) = up(2, replicated(4)).await;
    let agent = world.add_service("agent", with_mode(Mode::Global(GlobalService {}))).await;
    let mut work = job(2, 2);
    set_image(&mut work, "work");
    world.images.insert("work".into(), Image::Ends(seconds(100), TaskState::Complete));
    let work = world.add_service("work", work).await;
    world.settle().await;
    assert_eq!(world.nodes(work), "n1 n2");
    world.empty("n1", Drain::default()).await;
    world.pass(seconds(90)).await;
    assert_eq!(world.nodes(web), "n2 n2 n2 n2");
    assert_eq!((world.nodes(agent), world.nodes(work)), ("n1 n2".into(), "n1 n2".into()));
    world.pass(seconds(30)).await;
    assert_eq!(world.nodes(agent), "n2");
    let done = |world: &World| {
        world.tasks(work).iter().filter(|t| state(t) == TaskState::Complete as i32).count()
    };
    assert_eq!(done(&world), 2);
    assert_eq!(availability(&world, "n1"), Availability::Drain);
}

#[tokio::test]
async fn no_more_tasks_of_a_node_move_at_a_time_than_was_asked_for() {
    let mut world = World::of(2).await;
    let mut services = Vec::new();
    for name in ["a", "b", "c", "d", "e", "f", "g", "h"] {
        services.push(world.add_service(name, with_update(1, 1, UpdateOrder::StartFirst)).await);
    }
    world.settle().await;
    world.images.insert("v1".into(), Image::NeverStarts);
    world.empty("n1", Drain { max_parallel: Some(3), ..Drain::default() }).await;
    world.pass(seconds(20)).await;
    let tasks: usize = services.iter().map(|service| world.wanted(*service).len()).sum();
    assert_eq!(tasks, 8 + 3);
    // Somebody wants the node back: its tasks stay.
    world.set_availability("n1", Availability::Active).await;
    world.images.clear();
    world.pass(seconds(60)).await;
    let count = |world: &World, node: &str| {
        services.iter().filter(|service| world.nodes(**service) == node).count()
    };
    assert_eq!((count(&world, "n1"), count(&world, "n2")), (4, 4));
}

#[tokio::test]
async fn a_paused_update_keeps_its_tasks_and_an_update_moves_them() {
    let (mut world, web) = up(3, replicated(6)).await;
    world.images.insert("bad".into(), Image::Rejected);
    world.update(web, |spec| set_image(spec, "bad")).await;
    world.pass(seconds(60)).await;
    world.empty("n1", Drain::default()).await;
    let before = world.nodes(web);
    world.pass(seconds(60)).await;
    assert_eq!(world.nodes(web), before);
    world.update(web, |spec| set_image(spec, "v2")).await;
    world.pass(seconds(60)).await;
    assert_eq!(world.nodes(web), "n2 n2 n2 n3 n3 n3");
    assert_eq!(world.update_message(web), "update completed");
}

#[tokio::test]
async fn moves_go_on_under_a_new_leader_whenever_that_begins() {
    for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
        for changes_at in 0..40 {
            let mut spec = with_update(6, 2, order);
            spec.update.as_mut().unwrap().delay = wire_seconds(2);
            let (mut world, web) = up(3, spec).await;
            world.empty("n1", Drain::default()).await;
            for turn in 0..40 {
                if turn == changes_at || turn % 15 == changes_at % 15 {
                    world.lose_leadership().await;
                }
                if !world.turn().await {
                    world.pass(seconds(1)).await;
                }
            }
            world.pass(seconds(30)).await;
            let case = format!("{order:?} {changes_at}");
            assert_eq!(world.slots(web), "1 2 3 4 5 6", "{case}");
            assert_eq!(world.nodes(web), "n2 n2 n2 n3 n3 n3", "{case}");
            assert_eq!(world.tasks(web).len(), 8, "{case}: each task moves once");
            assert_eq!(world.update_state(web), Default::default(), "{case}: that is no update");
        }
    }
}

#[tokio::test]
async fn services_are_spread_again_with_the_fewest_moves() {
    for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
        let mut world = World::of(1).await;
        let mut services = Vec::new();
        for number in 0..40 {
            let name = format!("s{number}");
            services.push(world.add_service(&name, with_update(1, 1, order)).await);
        }
        world.settle().await;
        for node in ["n2", "n3", "n4", "n5"] {
            world.add_node(node).await;
        }
        assert_eq!(world.rebalance(&services).await, 32);
        assert_eq!(world.rebalance(&services).await, 0, "they are on their way");
        world.change_leader();
        world.pass(seconds(30)).await;
        for node in ["n1", "n2", "n3", "n4", "n5"] {
            let here = services.iter().filter(|service| world.nodes(**service) == node).count();
            assert_eq!(here, 8, "{order:?} {node}");
        }
        let tasks: usize = services.iter().map(|service| world.tasks(*service).len()).sum();
        assert_eq!(tasks, 40 + 32);
    }
}

#[tokio::test]
async fn a_labelled_service_is_spread_again_when_a_node_has_come_back_to_stay() {
    let spec = with_label(replicated(4), REBALANCE_LABEL, REBALANCE_ON_RETURN);
    let mut with_volume = spec.clone();
    if let Some(Runtime::Container(container)) = &mut with_volume.task.as_mut().unwrap().runtime {
        container.mounts.push(Mount { r#type: mount::Type::Volume.into(), ..Default::default() });
    }
    let (mut world, web) = up(2, spec).await;
    let other = world.add_service("other", replicated(4)).await;
    let db = world.add_service("db", with_volume).await;
    world.set_state("n2", State::Down).await;
    world.pass(seconds(10)).await;
    assert_eq!(
        (world.nodes(web), world.nodes(other)),
        ("n1 n1 n1 n1".into(), "n1 n1 n1 n1".into())
    );
    let (store, clock) = (world.store.clone(), world.clock.clone());
    let returns = tokio::spawn(crate::rebalance_on_return(store, clock));
    // Long enough for the task to follow what happened, without real time.
    let follow = async || {
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }
    };
    follow().await;
    world.set_state("n2", State::Ready).await;
    follow().await;
    world.pass(seconds(290)).await;
    follow().await;
    world.pass(seconds(1)).await;
    assert_eq!(world.nodes(web), "n1 n1 n1 n1", "it may go again");
    let mut moved = super::world::task_events(&world.store);
    world.pass(seconds(20)).await;
    moved.next().await.unwrap();
    world.pass(seconds(20)).await;
    assert_eq!(
        (world.nodes(web), world.nodes(other)),
        ("n1 n1 n2 n2".into(), "n1 n1 n1 n1".into())
    );
    assert_eq!(world.nodes(db), "n1 n1 n1 n1", "it has local data");
    returns.abort();
}

#[tokio::test]
async fn a_drain_that_gives_up_restarts_nothing() {
    for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
        let (mut world, web) = up(1, with_update(1, 1, order)).await;
        let before = world.running(web)[0].id.clone();
        let deadline = Some((world.clock.now() + seconds(3)).into());
        world
            .empty("n1", Drain { deadline, at_deadline: AtDeadline::Activate, max_parallel: None })
            .await;
        world.pass(seconds(30)).await;
        assert_eq!(availability(&world, "n1"), Availability::Active);
        let wanted: Vec<_> = world.wanted(web).iter().map(|task| task.id.clone()).collect();
        assert_eq!(wanted, [before], "{order:?}");
    }
}

#[tokio::test]
async fn a_cancelled_rebalance_leaves_running_tasks_where_they_are() {
    let (mut world, web) = up(1, with_update(4, 1, UpdateOrder::StartFirst)).await;
    let ids =
        |world: &World| world.wanted(web).iter().map(|task| task.id.clone()).collect::<Vec<_>>();
    let before = ids(&world);
    world.add_node("n2").await;
    world.images.insert("v1".into(), Image::NeverStarts);
    assert_eq!(world.rebalance(&[web]).await, 2);
    world.pass(seconds(5)).await;
    assert_eq!(world.wanted(web).len(), 5);
    world
        .write(|tx| before.iter().try_for_each(|id| crate::cancel(tx, &id.parse().unwrap())))
        .await;
    world.images.clear();
    world.pass(seconds(60)).await;
    assert_eq!(ids(&world), before);

    assert_eq!(world.rebalance(&[web]).await, 2);
    world.pass(seconds(60)).await;
    assert_eq!(world.nodes(web), "n1 n1 n2 n2");
}

#[tokio::test]
async fn a_new_task_starts_if_its_move_times_out_just_as_the_old_node_is_drained() {
    let (mut world, web) = up(1, replicated(1)).await;
    world.empty("n1", Drain::default()).await;
    world.pass(seconds(1)).await;
    assert_eq!(world.wanted(web).len(), 2);
    world.clock.advance(seconds(20));
    world.set_availability("n1", Availability::Drain).await;
    world.settle().await;
    world.add_node("n2").await;
    world.pass(seconds(60)).await;
    assert_eq!(world.nodes(web), "n2");
}

#[tokio::test]
async fn moves_do_not_wait_for_times_of_a_clock_that_was_ahead() {
    let (mut world, web) = up(2, replicated(2)).await;
    world.empty("n1", Drain::default()).await;
    world.pass(seconds(30)).await;
    assert_eq!(world.nodes(web), "n2 n2");
    let ahead = Some((world.clock.now() + seconds(3_600)).into());
    for task in world.running(web) {
        let mut task = Task::clone(&task);
        task.status.get_or_insert_default().applied_at = ahead;
        world.write(|tx| tx.update(task).map(drop)).await;
    }
    world.add_node("n3").await;
    world.empty("n2", Drain::default()).await;
    world.pass(seconds(30)).await;
    assert_eq!(world.nodes(web), "n3 n3");
}
