//! How many ended tasks are kept: as many as the cluster says, whatever a policy allows.

use skep_proto::swarmkit::{
    GlobalJob, GlobalService, RestartPolicy, ServiceSpec, TaskState,
    restart_policy::RestartCondition, service_spec::Mode, task_spec::Runtime,
};

use super::world::{Image, World, job, replicated, seconds, wire_seconds, with_mode};

fn crashing(mut spec: ServiceSpec, max_attempts: u64) -> ServiceSpec {
    spec.task.as_mut().unwrap().restart = Some(RestartPolicy {
        condition: RestartCondition::Any.into(),
        max_attempts,
        delay: wire_seconds(1),
        ..Default::default()
    });
    spec
}

#[tokio::test]
async fn what_keeps_failing_leaves_no_more_than_the_history() {
    type Kind = (&'static str, fn() -> ServiceSpec, usize);
    let modes: [Kind; 4] = [
        ("replicated", || replicated(2), 2),
        ("global", || with_mode(Mode::Global(GlobalService {})), 2),
        ("job", || job(2, 2), 2),
        ("global job", || with_mode(Mode::GlobalJob(GlobalJob {})), 2),
    ];
    for (mode, spec, slots) in modes {
        for attempts in [0, 12, 1_000_000] {
            let mut world = World::of(2).await;
            world.images.insert("v1".into(), Image::Ends(seconds(0), TaskState::Failed));
            let id = world.add_service("it", crashing(spec(), attempts)).await;
            world.pass(seconds(25)).await;
            let tasks = world.tasks(id).len();
            assert!(tasks <= 5 * slots, "{mode}, {attempts} attempts: {tasks} tasks");
            assert_eq!(world.wanted(id).len(), if attempts == 12 { 0 } else { slots }, "{mode}");
        }
    }
}

#[tokio::test]
async fn a_lower_limit_takes_effect_at_once() {
    let mut world = World::of(2).await;
    world.images.insert("v1".into(), Image::Ends(seconds(0), TaskState::Failed));
    let services = [
        world.add_service("web", crashing(replicated(2), 5)).await,
        world.add_service("job", crashing(job(2, 2), 5)).await,
        world.add_service("all", crashing(with_mode(Mode::Global(GlobalService {})), 5)).await,
    ];
    world.pass(seconds(20)).await;
    for (limit, kept) in [(3, 3), (1, 1), (0, 1)] {
        world.history_limit(limit).await;
        world.settle().await;
        for id in services {
            assert_eq!(world.tasks(id).len(), 2 * kept, "{id}, limit {limit}");
        }
    }
}

/// Three tasks of the largest size do not fit into one write.
#[tokio::test]
async fn a_history_of_the_largest_tasks_goes_too() {
    for mode in [Mode::Replicated(Default::default()), Mode::Global(GlobalService {})] {
        let global = matches!(mode, Mode::Global(_));
        let mut world = World::of(1).await;
        let mut spec = crashing(if global { with_mode(mode) } else { replicated(1) }, 0);
        if let Some(Runtime::Container(container)) = &mut spec.task.as_mut().unwrap().runtime {
            container.env = vec!["x".repeat(500 << 10)];
        }
        world.images.insert("v1".into(), Image::Ends(seconds(0), TaskState::Failed));
        let id = world.add_service("large", spec).await;
        world.pass(seconds(20)).await;
        assert_eq!(world.tasks(id).len(), 5);
        if global {
            world.remove_node("n1").await
        } else {
            let none = Mode::Replicated(Default::default());
            world.update(id, |spec| spec.mode = Some(none)).await;
        }
        world.pass(seconds(20)).await;
        assert_eq!(world.tasks(id).len(), 0);
    }
}
