//! An engine that takes the exit of an earlier attempt for that of a running container removes the
//! container's network, and still lists it as running.

use std::fs;

use prost::Message;
use prost_types::Any;
use skep_testkit::{command::run, docker_hosts::skipped_before};
use tokio::task::block_in_place;

use super::machine::{IMAGE, Machine, eventually, wait_for_output};

/// The fields of containerd's `TaskExit` that the engine needs.
#[derive(Message)]
struct TaskExit {
    #[prost(string, tag = "1")]
    container_id: String,
    #[prost(string, tag = "2")]
    process_id: String,
    #[prost(uint32, tag = "3")]
    pid: u32,
}

#[derive(Message)]
struct TaskStart {
    #[prost(string, tag = "1")]
    container_id: String,
    #[prost(uint32, tag = "2")]
    pid: u32,
}

/// Sends the engine an event through its containerd.
fn publish(machine: &Machine, topic: &str, name: &str, event: &impl Message) {
    let event = Any { type_url: format!("containerd.events.{name}"), value: event.encode_to_vec() };
    let file = machine.host().lib_dir().join("event");
    fs::write(&file, event.encode_to_vec()).unwrap();
    let mut command = machine.host().command("sh");
    command.arg("-c").arg(format!(
        "containerd --address=/run/docker/containerd/containerd.sock \
         publish --namespace=moby --topic={topic} < /var/lib/event"
    ));
    block_in_place(|| run(&mut command)).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_without_its_network_is_killed_and_others_keep_running() {
    if skipped_before(28, 0) {
        return;
    }
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    machine.start_skepd(&[]);
    machine.init();
    // No service: the race happens before the engine watches a task, and these events come later.
    let [broken, healthy] = ["bridge", "host"].map(|network| {
        let label = format!("--label=com.docker.swarm.task.id={network}");
        let run = ["run", "--detach", &label, "--network", network, IMAGE, "sleep", "600"];
        machine.engine_docker(&run).unwrap()
    });
    let inspect =
        |id: &str, format: &str| machine.engine_docker(&["inspect", "--format", format, id]);
    let pid = inspect(&broken, "{{.State.Pid}}").unwrap().parse().unwrap();

    let exit = TaskExit { container_id: broken.clone(), process_id: broken.clone(), pid };
    publish(machine, "/tasks/exit", "TaskExit", &exit);
    publish(machine, "/tasks/start", "TaskStart", &TaskStart { container_id: broken.clone(), pid });

    eventually("the kill", || {
        let log = fs::read_to_string(machine.skepd_log()).unwrap();
        if log.contains("removed the network of a running task") { Ok(()) } else { Err(log) }
    });
    let state = "{{.State.Status}} {{.State.ExitCode}}";
    wait_for_output("exited 137", || inspect(&broken, state));
    assert_eq!(inspect(&healthy, state).unwrap(), "running 0");
}
