//! dockerode makes its calls for swarms.

use std::process::Command;

use skep_testkit::command::run;
use tokio::task::block_in_place;

use crate::clients::{install::node_package, machine::Machine};

const PACKAGE: &str = "dockerode@5.0.1";
const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients/dockerode.js");

#[tokio::test(flavor = "multi_thread")]
async fn dockerode_makes_its_calls() {
    let Some(machine) = Machine::start(&["node", "npm"]).await else { return };
    let Some(package) = block_in_place(|| node_package(PACKAGE)) else { return };

    let mut node = Command::new("node");
    node.arg(SCRIPT)
        .arg(machine.socket())
        .arg(machine.engine().addr().to_string())
        .env("NODE_PATH", package.join("node_modules"));
    let printed = block_in_place(|| run(&mut node)).unwrap();

    let calls: Vec<&str> = printed.lines().collect();
    assert_eq!(
        calls,
        [
            "swarmInit: node id",
            "swarmInspect: worker token",
            "swarmUpdate: 7",
            "listNodes: 1",
            "node.inspect: manager",
            "node.update: a",
            "createNetwork: overlay swarm",
            "createSecret: password",
            "listSecrets: 1",
            "secret.update: b",
            "createConfig: site",
            "listConfigs: 1",
            "createService: web 2",
            "listTasks: true",
            "task.inspect: true",
            "listServices: web",
            "service.update: 3 web",
            "service.remove: 404",
            "config.remove: 404",
            "secret.remove: 404",
            "network.remove: 404",
            "swarmLeave: inactive",
        ]
    );
}
