//! Warnings about services that write to the same volume.

use skep_proto::skep::{PlanWritersRequest, workloads_server::Workloads as _};
use tonic::Request;

use super::*;

fn mounting(wanted: Wanted, readonly: bool) -> Wanted {
    let volume = Mount {
        r#type: mount::Type::Volume.into(),
        source: "data".into(),
        target: "/data".into(),
        readonly,
        ..Default::default()
    };
    wanted.with_task(|task| container(task).unwrap().mounts.push(volume))
}

#[tokio::test(start_paused = true)]
async fn a_single_service_is_warned_when_it_is_created_or_scaled_up() {
    let world = World::new().await;
    let writer = |name, replicas| mounting(labelled(name, "db:1", replicas, &[]), false);
    let sticky = |image| mounting(labelled("db", image, 1, &["skep.sticky=true"]), false);
    world.succeed(&world::shop([sticky("db:1"), writer("old", 0)])).await;
    let workloads = world.workloads();
    for (wanted, of_file, count) in [
        (writer("new", 1), "", 1),
        (writer("old", 1), "", 1),
        (writer("new", 1), "db", 0),
        (mounting(world::service("new", "db:1"), true), "", 0),
        (sticky("db:2"), "", 0),
    ] {
        let request = PlanWritersRequest {
            spec: wanted.0.spec,
            services_of_file: vec![of_file.into()],
            ..Default::default()
        };
        let found = workloads.plan_writers(Request::new(request)).await.unwrap().into_inner();
        assert_eq!(found.warnings.len(), count, "{found:?}");
    }
}
