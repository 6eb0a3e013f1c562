//! A container that a user attaches to a network of the swarm.

use std::process::Command;

use skep_proto::swarmkit::{Task, TaskState};
use skep_testkit::command::{CommandError, run as run_command};
use tokio::task::{block_in_place, spawn_blocking};

use super::{
    operations::{WEB_PORT, addresses_on},
    places::Place,
    spec::overlay,
    web,
};
use crate::docker::{
    services::{
        scene::{Scene, state},
        spec::IMAGE,
    },
    support::docker,
};

const SUBNET: &str = "10.99.7.0/24";
/// Name of the container, and the answer of its web server.
const NAME: &str = "visitor";

/// Checks that a manually attached container and a service's container on another engine can reach
/// each other. Removing the attached container also removes its task and address.
pub async fn containers_can_be_attached_manually(scene: &Scene) {
    let network = scene.create_network(overlay("open").subnet(SUBNET).attachable()).await;
    let closed = scene.create_network(overlay("closed")).await;
    let service = scene.create(&web("served", 3).network(&network)).await;
    scene.wait_running(&service, 3).await;
    let served = scene.places(&service, &network).await;

    let refused = run(scene, "lonely", &["--network", "closed"]).unwrap_err().to_string();
    assert!(refused.contains("not manually attachable"), "{refused}");
    assert_eq!(scene.attachments().await.unwrap(), []);

    let container = run(scene, NAME, &["--network", "open"]).unwrap();
    let task = wait_attached(scene, 1).await.remove(0);
    let addresses = addresses_on(&task, &network);
    assert_eq!(addresses.len(), 1, "{task:?}");
    let visitor = Place {
        engine: scene.engine(0),
        container: container.trim().to_owned(),
        says: NAME.to_owned(),
        address: addresses[0].clone(),
    };
    let visitors = [visitor];
    scene.wait_reach(&visitors, &served).await;
    scene.wait_reach(&served, &visitors).await;

    // While it exists, its address is reserved; afterwards it can be requested.
    let wanted = ["--network", "open", "--ip", &addresses[0]];
    // The engine gives up after 20 s, in which other tests go on.
    let mut second = command(scene, "second", &wanted);
    spawn_blocking(move || run_command(&mut second)).await.unwrap().unwrap_err();
    docker(scene.engine(0), &["rm", "--force", "second", NAME]).unwrap();
    wait_attached(scene, 0).await;
    run(scene, "third", &wanted).unwrap();
    let task = wait_attached(scene, 1).await.remove(0);
    assert_eq!(addresses_on(&task, &network), addresses);
    docker(scene.engine(0), &["rm", "--force", "third"]).unwrap();
    wait_attached(scene, 0).await;

    scene.remove_without_waiting(&service).await;
    scene.remove_network(&closed).await;
}

/// Runs a container with a web server on the first engine, like a user of the engine.
fn run(scene: &Scene, name: &str, options: &[&str]) -> Result<String, CommandError> {
    block_in_place(|| run_command(&mut command(scene, name, options)))
}

fn command(scene: &Scene, name: &str, options: &[&str]) -> Command {
    let script = format!("echo {name} > /tmp/index.html; exec httpd -f -p {WEB_PORT} -h /tmp");
    let mut command = scene.engine(0).docker_command();
    command.args(["run", "--detach", "--name", name]).args(options);
    command.args([IMAGE, "sh", "-c", &script]);
    command
}

/// Waits until `count` attached containers run.
async fn wait_attached(scene: &Scene, count: usize) -> Vec<Task> {
    scene
        .wait(&format!("{count} attachments"), async |scene| {
            let tasks = scene.attachments().await?;
            let all_run = tasks.iter().all(|task| state(task) == TaskState::Running);
            if tasks.len() == count && all_run { Ok(tasks) } else { Err(format!("{tasks:?}")) }
        })
        .await
}
