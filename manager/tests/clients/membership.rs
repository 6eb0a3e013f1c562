//! The engine of a manager's machine becomes a worker of its swarm, without being told.

use tokio::task::block_in_place;

use crate::clients::machine::Machine;

const NODES: &[&str] =
    &["node", "ls", "--format", "{{.Status}} {{.Availability}} {{.ManagerStatus}}"];
/// The manager and its engine are one node.
const PAIRED: &str = "Ready Active Leader";
const STATE: &str = "{{.Swarm.LocalNodeState}}";

#[tokio::test(flavor = "multi_thread")]
async fn the_engine_follows_its_manager() {
    let Some(mut machine) = Machine::start(&[]).await else { return };
    let image = block_in_place(|| machine.engine().import_busybox("busybox")).unwrap();
    let engine = |machine: &Machine, arguments: &[&str]| {
        let output = block_in_place(|| machine.engine().docker(arguments)).unwrap();
        output.trim().to_owned()
    };

    // An engine in another swarm is left alone.
    let addr = machine.engine().addr().to_string();
    let elsewhere = ["swarm", "init", "--advertise-addr", &addr, "--listen-addr", "0.0.0.0:2378"];
    engine(&machine, &elsewhere);
    machine.init();
    let warnings = ["info", "--format", "{{json .Warnings}}"];
    let warning = machine.wait_for(&warnings, |text| text.contains("is in another swarm")).await;
    let advice = format!("docker -H unix://{} swarm leave", machine.engine().socket().display());
    assert!(warning.contains(&advice), "{warning}");
    assert_eq!(engine(&machine, &["node", "ls", "--quiet"]).lines().count(), 1);

    // Once it is free, it joins.
    engine(&machine, &["swarm", "leave", "--force"]);
    machine.wait_for(NODES, |nodes| nodes == PAIRED).await;
    machine.wait_for(&warnings, |text| !text.contains("swarm")).await;

    // Tasks run there, and their containers are at the same socket.
    machine.docker(&["network", "create", "--driver", "overlay", "--attachable", "back"]).unwrap();
    let create = ["service", "create", "--detach", "--no-resolve-image", "--network", "back"];
    let service = [
        "--name",
        "app",
        "--hostname",
        "task",
        "--stop-grace-period",
        "0s",
        &image,
        "sleep",
        "1000000",
    ];
    machine.docker(&[&create[..], &service[..]].concat()).unwrap();
    let containers = ["ps", "--quiet", "--filter", "name=app.1"];
    let container = machine.wait_for(&containers, |id| !id.is_empty()).await;
    assert_eq!(machine.docker(&["exec", &container, "hostname"]).unwrap(), "task");
    let run = ["run", "--rm", "--network", "back", &image, "nslookup", "app"];
    assert!(machine.docker(&run).unwrap().contains("Name:"));

    // Neither loses the other in a restart.
    machine.skepd.stop().await.unwrap();
    block_in_place(|| machine.engine().stop()).unwrap();
    machine.skepd.restart().await.unwrap();
    block_in_place(|| {
        machine.engine().start().unwrap();
        machine.engine().wait_until_up().unwrap();
    });
    machine.wait_for(NODES, |nodes| nodes == PAIRED).await;

    // An engine does not remove a container that it creates while it leaves.
    machine.wait_for(&["ps", "--quiet", "--filter", "name=app"], |ids| !ids.is_empty()).await;

    // The engine leaves together with the manager, and can start a new swarm immediately.
    machine.docker(&["swarm", "leave", "--force"]).unwrap();
    assert_eq!(engine(&machine, &["info", "--format", STATE]), "inactive");
    assert_eq!(machine.docker(&["ps", "--all", "--quiet", "--filter", "name=app"]).unwrap(), "");
    machine.init();
    machine.docker(&["network", "create", "--driver", "overlay", "--attachable", "new"]).unwrap();
    assert_eq!(
        machine.docker(&["run", "--rm", "--network", "new", &image, "echo", "hi"]).unwrap(),
        "hi"
    );
}
