//! Overlay networks: traffic between engines, attachments, and a comparison with a stock manager.
//!
//! `operations` changes networks; `places` finds the containers of tasks, and checks what they can
//! reach.

mod attached;
mod beside;
mod comparison;
mod families;
mod full;
mod moves;
mod operations;
mod places;
mod published;
mod reach;
mod spec;

use operations::WEB_PORT;
use spec::overlay;

use crate::docker::services::{
    scene::Scene,
    spec::{Spec, replicated},
};

/// A single test for everything, because engines start slowly.
#[tokio::test(flavor = "multi_thread")]
async fn overlays_connect_containers_of_all_engines() {
    let Some(mut scene) = Scene::new(3).await else { return };
    let front = scene.create_network(overlay("front")).await;
    let back = scene.create_network(overlay("back")).await;
    let web = scene.create(&web("web", 3).network(&front)).await;
    scene.wait_running(&web, 3).await;

    // Engines take seconds to stop a container and to refuse an address, and do it side by side.
    tokio::join!(
        async {
            reach::containers_reach_each_other_by_address_and_name(&scene, &front, &web).await;
            moves::a_service_moves_to_another_network(&scene, &front, &back, &web).await;
        },
        async {
            full::a_task_waits_for_an_address(&scene).await;
            published::host_ports_are_reachable_from_outside(&scene, &front).await;
            published::ingress_ports_lead_to_the_tasks_on_all_engines(&scene).await;
            families::tasks_start_at_the_first_attempt(&scene).await;
        },
        attached::containers_can_be_attached_manually(&scene),
    );
    reach::outlives_the_leader(&mut scene, &front, &web).await;
    scene.wait_gone().await;
}

/// A service whose containers answer with their task IDs.
fn web(name: &str, replicas: u64) -> Spec {
    web_with(replicated(name, replicas))
}

fn web_with(spec: Spec) -> Spec {
    let script = format!("echo $TASK > /tmp/index.html; exec httpd -f -p {WEB_PORT} -h /tmp");
    spec.script(&script).env("TASK", "{{.Task.ID}}").updated_at_once()
}
