//! Host-mode ports: one task per node, reachable at the node's address.

use super::said_by;
use crate::docker::{
    services::{
        scene::Scene,
        spec::{Spec, replicated},
    },
    support::http_get,
};

const PORT: u16 = 8080;
/// A web server that returns the name of its node.
const SCRIPT: &str = "echo $NODE > /tmp/index.html; exec httpd -f -p 80 -h /tmp";

pub async fn host_ports_allow_one_task_per_node(scene: &Scene) {
    let first = scene.create(&server("first", 4)).await;
    let words = ["host-mode port already in use on 3 nodes", "3 nodes not available"];
    let placement = scene.wait_waiting(&first, 1, &words).await;
    let said = said_by(&placement, "host-ports");
    assert!(said[0].starts_with("port 8080/tcp is in use by task "), "{said:?}");
    scene.update(&first, &server("first", 3)).await;
    assert_eq!(scene.wait_running(&first, 3).await, [1, 1, 1]);
    all_answer(scene).await;
    // The port of a dead container can be used again.
    scene.kill_one(scene.engine(0), &first).await;
    all_answer(scene).await;

    // Another service with the same port waits until a node has it free.
    let second = scene.create(&server("second", 1)).await;
    scene.wait_waiting(&second, 1, &words).await;
    scene.remove_without_waiting(&first).await;
    assert_eq!(scene.wait_running(&second, 1).await.iter().sum::<usize>(), 1);
    scene.remove_without_waiting(&second).await;
}

async fn all_answer(scene: &Scene) {
    for engine in scene.engines() {
        scene
            .wait("the container to answer", async |_| {
                match http_get((engine.addr(), PORT).into()) {
                    Ok(answer) if answer.trim_end().ends_with(engine.name()) => Ok(()),
                    other => Err(format!("{other:?}")),
                }
            })
            .await;
    }
}

fn server(name: &str, replicas: u64) -> Spec {
    let port = u32::from(PORT);
    replicated(name, replicas).script(SCRIPT).env("NODE", "{{.Node.Hostname}}").host_port(port, 80)
}
