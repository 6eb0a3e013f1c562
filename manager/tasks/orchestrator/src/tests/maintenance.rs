//! Tests that a task which the cluster stops does not count as failed: it uses up no restart
//! attempt, and no restart condition keeps its slot empty.

use skep_proto::{
    ids::ServiceId,
    lost_nodes::LOST_AFTER_LABEL,
    swarmkit::{
        GlobalJob, GlobalService, RestartPolicy, ServiceSpec, TaskState, UpdateConfig,
        node_spec::Availability, node_status::State, restart_policy::RestartCondition,
        service_spec::Mode, update_config::FailureAction, update_status::UpdateState,
    },
};

use super::world::{Image, World, job, replicated, seconds, set_image, with_mode};

/// An event that removes a node's tasks, caused by an operator or by the network.
#[derive(Clone, Copy, Debug)]
enum Maintenance {
    Drain,
    NetworkCut,
    /// Its labels, address or resources change, and the enforcer rejects what runs there.
    NoLongerFits,
    RemovedByForce,
}

const ALL: [Maintenance; 4] = [
    Maintenance::Drain,
    Maintenance::NetworkCut,
    Maintenance::NoLongerFits,
    Maintenance::RemovedByForce,
];

impl Maintenance {
    /// Does it to the node, lets time pass, and brings the node back.
    async fn befalls(self, world: &mut World, node: &str) {
        match self {
            Maintenance::Drain => world.set_availability(node, Availability::Drain).await,
            Maintenance::NetworkCut => world.set_state(node, State::Down).await,
            Maintenance::NoLongerFits => world.reject_tasks_on(node).await,
            Maintenance::RemovedByForce => world.remove_node(node).await,
        }
        world.pass(seconds(70)).await;
        match self {
            Maintenance::Drain => world.set_availability(node, Availability::Active).await,
            Maintenance::NetworkCut => world.set_state(node, State::Ready).await,
            Maintenance::NoLongerFits => {}
            Maintenance::RemovedByForce => world.add_node(node).await,
        }
        world.pass(seconds(70)).await;
    }
}

fn restarting(mut spec: ServiceSpec, condition: RestartCondition, attempts: u64) -> ServiceSpec {
    spec.task.as_mut().unwrap().restart = Some(RestartPolicy {
        condition: condition.into(),
        max_attempts: attempts,
        ..Default::default()
    });
    spec
}

#[tokio::test]
async fn maintenance_leaves_no_slot_empty() {
    type Kind = (&'static str, fn() -> ServiceSpec, usize);
    let modes: [Kind; 4] = [
        ("replicated", || replicated(2), 2),
        ("global", || with_mode(Mode::Global(GlobalService {})), 3),
        ("job", || job(2, 2), 2),
        ("global job", || with_mode(Mode::GlobalJob(GlobalJob {})), 3),
    ];

    for (mode, spec, tasks) in modes {
        for (condition, attempts) in [
            (RestartCondition::None, 0),
            (RestartCondition::OnFailure, 0),
            (RestartCondition::OnFailure, 1),
            (RestartCondition::Any, 1),
        ] {
            for maintenance in ALL {
                let mut world = World::of(3).await;
                let id = world.add_service("it", restarting(spec(), condition, attempts)).await;
                world.settle().await;

                for time in 1..=3 {
                    let node = world.running(id)[0].node_id.clone();
                    maintenance.befalls(&mut world, &node).await;
                    let case = format!("{mode}, {condition:?} {attempts}, {maintenance:?} {time}");
                    assert_eq!(world.running(id).len(), tasks, "{case}");
                    world.change_leader();
                }
            }
        }
    }
}

#[tokio::test]
async fn only_failures_are_counted_whatever_happens_between_them() {
    for maintenance in ALL {
        let mut world = World::of(2).await;
        let spec = restarting(replicated(1), RestartCondition::Any, 2);
        let web = world.add_service("web", spec).await;
        world.settle().await;
        for failure in 1..=3 {
            let node = world.running(web)[0].node_id.clone();
            maintenance.befalls(&mut world, &node).await;
            let task = world.running(web)[0].id.clone();
            world.end(&task, TaskState::Failed).await;
            world.pass(seconds(60)).await;
            world.change_leader();
            let expected = usize::from(failure <= 2);
            assert_eq!(world.running(web).len(), expected, "{maintenance:?}, failure {failure}");
        }
    }
}

#[tokio::test]
async fn going_back_to_an_earlier_spec_is_no_restart() {
    let mut world = World::of(1).await;
    let mut spec = restarting(replicated(1), RestartCondition::Any, 1);
    let action = FailureAction::Rollback.into();
    spec.update =
        Some(UpdateConfig { failure_action: action, parallelism: 1, ..Default::default() });
    let web = world.add_service("web", spec).await;
    world.settle().await;
    world.images.insert("v2".into(), Image::Ends(seconds(1), TaskState::Failed));
    world.update(web, |spec| set_image(spec, "v2")).await;
    world.pass(seconds(60)).await;
    assert_eq!(
        (world.running_images(web).as_str(), world.update_state(web)),
        ("v1", UpdateState::RollbackCompleted)
    );
    let task = world.running(web)[0].id.clone();
    world.end(&task, TaskState::Failed).await;
    world.pass(seconds(60)).await;
    assert_eq!(world.running(web).len(), 1, "its first failure");
}

#[tokio::test]
async fn maintenance_during_an_update_is_no_failure_of_the_update() {
    for maintenance in ALL {
        let mut world = World::of(3).await;
        let mut spec = replicated(3);
        spec.update = Some(UpdateConfig {
            parallelism: 1,
            failure_action: FailureAction::Pause.into(),
            monitor: super::world::wire_seconds(30),
            ..Default::default()
        });
        let web = world.add_service("web", spec).await;
        world.settle().await;
        world.update(web, |spec| set_image(spec, "v2")).await;
        world.pass(seconds(1)).await;
        let new = |world: &World, id: ServiceId| {
            let tasks = world.running(id);
            tasks.iter().find(|task| super::world::image(task) == "v2").map(|t| t.node_id.clone())
        };
        let node = new(&world, web).expect("the first task of the new spec runs");
        maintenance.befalls(&mut world, &node).await;
        world.pass(seconds(200)).await;
        assert_eq!(world.update_message(web), "update completed", "{maintenance:?}");
        assert_eq!((world.running(web).len(), world.running_images(web).as_str()), (3, "v2"));
    }
}

#[tokio::test]
async fn a_service_waits_for_a_node_that_is_down_as_long_as_its_label_says() {
    let global = || with_mode(Mode::Global(GlobalService {}));
    for (spec, left) in [(replicated(3), 3), (global(), 2)] {
        let mut world = World::of(3).await;
        let mut spec = spec;
        let labels = &mut spec.annotations.get_or_insert_default().labels;
        labels.insert(LOST_AFTER_LABEL.into(), "10m".into());
        let web = world.add_service("web", spec).await;
        world.settle().await;

        let tasks = |world: &World| {
            let mut tasks: Vec<_> = world.running(web).into_iter().map(|t| t.id.clone()).collect();
            tasks.sort();
            tasks
        };
        let before = tasks(&world);
        let node = world.running(web)[0].node_id.clone();

        for _ in 0..2 {
            world.set_state(&node, State::Down).await;
            world.pass(seconds(300)).await;
            world.change_leader();
            world.pass(seconds(290)).await;
            assert_eq!(tasks(&world), before, "it is waited for");
            world.set_state(&node, State::Ready).await;
            world.pass(seconds(70)).await;
            assert_eq!(tasks(&world), before, "it came back in time");
        }

        world.set_state(&node, State::Down).await;
        world.pass(seconds(620)).await;
        let running = world.running(web);
        assert_eq!(running.len(), left);
        assert!(running.iter().all(|task| task.node_id != node), "given up");
    }
}
