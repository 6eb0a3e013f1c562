use skep_objects::{cluster::PROMETHEUS_URL_LABEL, service::autoscale::replicas};
use skep_proto::skep::{NodeReport, ResourceUsage, TaskUsage};

use super::*;

const BY_QUERY: [&str; 4] = [
    "skep.autoscale.min=2",
    "skep.autoscale.max=9",
    "skep.autoscale.query=rate",
    "skep.autoscale.target=100",
];

impl World {
    fn replicas(&self, name: &str) -> u64 {
        replicas(self.service(name).spec.as_ref().unwrap()).unwrap()
    }

    async fn with_prometheus(result: &[f64]) -> World {
        let world = World::new().await;
        world.set_cluster_label(PROMETHEUS_URL_LABEL, "http://prometheus").await;
        *world.metric.lock() = result.to_vec();
        world
    }

    /// For this time, `reporter` says that each running task of `web` uses these CPUs.
    async fn report(&self, seconds: u64, cpus: f64, reporter: impl Fn(&str) -> &str) {
        for _ in 0..seconds / 5 {
            for node in ["node1", "node2"] {
                let usage =
                    Some(ResourceUsage { nano_cpus: (cpus * 1e9) as u64, ..Default::default() });
                let on_node = self.running("web").into_iter().filter(|task| task.node_id == node);
                let tasks =
                    on_node.map(|task| TaskUsage { task_id: task.id.clone(), usage }).collect();
                self.reports.put(reporter(node).into(), NodeReport { tasks, ..Default::default() });
            }
            pass(5).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_query_scales_without_restarts_or_revisions_and_holds_without_data() {
    let world = World::with_prometheus(&[250.0, 200.0]).await;
    world.create("web", labelled("web", "app:1", 1, &BY_QUERY)).await;
    assert_eq!(world.replicas("web"), 2);
    pass(30).await;
    assert_eq!((world.running("web").len(), world.starts("web")), (5, 5));
    assert!(
        world.explained("web").contains("the query returns 450.00; the target is 100 per task")
    );
    assert!(
        skep_records::revision::list(&world.store.view(), "web").unwrap().is_empty()
            && world.service("web").previous_spec.is_none()
    );

    for nothing in [vec![], vec![f64::NAN]] {
        *world.metric.lock() = nothing;
        pass(600).await;
        assert_eq!(world.replicas("web"), 5);
        assert!(
            world
                .explained("web")
                .contains("does not change the replicas, because the query returns no data")
        );
    }
    *world.metric.lock() = vec![0.0];
    pass(270).await;
    assert_eq!(world.replicas("web"), 5, "the time without data does not count as low load");
    assert!(!world.explained("web").contains("does not change the replicas"));
    pass(60).await;
    assert_eq!(world.replicas("web"), 2);
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_waits_one_window_before_it_shrinks() {
    let mut world = World::with_prometheus(&[0.0]).await;
    world.create("web", labelled("web", "app:1", 6, &BY_QUERY)).await;
    pass(200).await;
    world.restart_loops();
    pass(290).await;
    assert_eq!(world.replicas("web"), 6);
    pass(40).await;
    assert_eq!(world.replicas("web"), 2);
}

#[tokio::test(start_paused = true)]
async fn deployments_and_rollbacks_keep_the_count() {
    let world = World::with_prometheus(&[200.0]).await;
    let stack = |image| world::shop([labelled("web", image, 1, &BY_QUERY)]);
    world.succeed(&stack("app:1")).await;
    *world.metric.lock() = vec![600.0];
    pass(30).await;
    // From here on only a write of the test could change the count.
    world.metric.lock().clear();
    let before = world.objects();
    world.succeed(&stack("app:1")).await;
    assert!(world.objects() == before);
    for request in [stack("app:2"), world::rollback()] {
        world.succeed(&request).await;
        assert_eq!(world.replicas("web"), 6);
    }
    world.update("web", |spec| scale(spec, 0)).await;
    *world.metric.lock() = vec![600.0];
    pass(60).await;
    world.succeed(&stack("app:3")).await;
    assert_eq!(world.replicas("web"), 0, "it was stopped on purpose");
    world.metric.lock().clear();
    world.update("web", |spec| scale(spec, 3)).await;
    pass(10).await;
    world.succeed(&world::rollback()).await;
    assert_eq!(world.replicas("web"), 3);
}

#[tokio::test(start_paused = true)]
async fn an_automatic_rollback_keeps_the_count() {
    let world = World::with_prometheus(&[200.0]).await;
    world
        .create("web", labelled("web", "app:1", 2, &[&BY_QUERY[..], &["skep.canary=1"]].concat()))
        .await;
    world.update("web", |spec| set_image(spec, "app:2")).await;
    *world.metric.lock() = vec![600.0];
    pass(60).await;
    assert_eq!(world.running_images("web"), "app:1 app:1 app:1 app:1 app:1 app:2");
    assert_eq!(replicas(world.service("web").previous_spec.as_ref().unwrap()), Some(6));
}

#[tokio::test(start_paused = true)]
async fn only_the_node_of_a_task_can_report_its_cpu() {
    let world = World::new().await;
    world
        .create(
            "web",
            labelled("web", "app:1", 2, &["skep.autoscale.max=4", "skep.autoscale.cpu=0.5"]),
        )
        .await;
    world.report(120, 1.0, |node| if node == "node1" { "node2" } else { "node1" }).await;
    assert_eq!(world.replicas("web"), 2);
    world.report(120, 0.54, |node| node).await;
    assert_eq!(world.replicas("web"), 2, "within the tolerance");
    world.report(120, 1.0, |node| node).await;
    assert_eq!(world.replicas("web"), 4);
    pass(900).await;
    assert_eq!(world.replicas("web"), 4, "old samples are no data");
}
