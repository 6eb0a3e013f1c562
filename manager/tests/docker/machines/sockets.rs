//! The Docker socket in running containers.

use super::{
    curl::{self, CURL},
    machine::{ENGINE_SOCKET, IMAGE, Machine, SKEP_SOCKET, eventually, wait_for_output},
};

const SLEEP: &[&str] = &["sleep", "600"];
/// No container is in this group, so only root may open Skep's socket.
const SKEPD: &[&str] = &["--docker-api-group=4711"];

fn run(machine: &Machine, name: &str, options: &[&str], command: &[&str]) {
    let mounts = curl::mounts();
    let mounts: Vec<_> = mounts.iter().map(String::as_str).collect();
    let run = ["run", "--detach", "--network=none", "--name", name];
    machine.engine_docker(&[&run[..], &mounts, options, &[IMAGE], command].concat()).unwrap();
}

#[track_caller]
fn wait_for_swarm_answers(machine: &Machine, containers: &[&str]) {
    for container in containers {
        wait_for_output("200", || curl::status(machine, container, "/nodes"));
    }
}

/// Waits until the next polls on the keep-alive connection succeed.
fn wait_for_polls(machine: &Machine) {
    let polls = || machine.engine_docker(&["exec", "poller", "cat", "/tmp/polls"]).unwrap();
    let before = polls().len();
    eventually("polls to succeed", || match polls() {
        polls if polls[before..].ends_with("200 200") => Ok(()),
        polls => Err(polls),
    });
    let polls = polls();
    assert!(!polls.contains("503"), "{polls}");
}

fn socket_mounts(mountinfo: &str) -> Vec<&str> {
    mountinfo.lines().filter(|line| line.contains("docker.sock")).collect()
}

pub async fn containers_keep_their_answers_through_takeover_restart_and_undo() {
    let Some(machines) = Machine::start_stock_swarm(1).await else { return };
    let machine = &machines[0];
    let socket = format!("--volume={ENGINE_SOCKET}:{ENGINE_SOCKET}");
    let poll = "--rate 2/s --write-out '%{stderr}%{http_code} ' 'docker/nodes?[1-9999]'";
    let poll = format!("{} {poll} > /dev/null 2> /tmp/polls", CURL.join(" "));
    run(machine, "poller", &[&format!("{socket}:ro")], &["sh", "-c", &poll]);
    run(machine, "stream", &[&format!("{socket}:rshared")], &[CURL, &["docker/events"]].concat());
    run(machine, "folder", &["--volume=/var/run:/var/run"], SLEEP);
    std::os::unix::fs::chown(machine.host().socket(), None, Some(4712)).unwrap();
    run(machine, "user", &[&socket, "--user=1000:4712"], SLEEP);
    machine.start_skepd(SKEPD);
    run(machine, "direct", &[&format!("--volume={SKEP_SOCKET}:{ENGINE_SOCKET}")], SLEEP);
    let names_obstacles = |command: &[&str]| {
        let text = machine.skep(command).unwrap_or_else(|error| error.to_string());
        let expected = ["docker restart folder", "docker restart user", "--docker-api-group 4712"];
        if expected.iter().all(|part| text.contains(part)) && !text.contains("poller") {
            Ok(())
        } else {
            Err(text)
        }
    };
    eventually("the check to name obstacles", || names_obstacles(&["takeover", "check"]));

    let printed = machine.skep(&["takeover", "run", "--yes", "--allow-socket-loss"]).unwrap();
    assert!(printed.contains("docker restart stream"), "{printed}");
    wait_for_output("503", || curl::status(machine, "user", "/nodes"));
    wait_for_polls(machine);
    run(machine, "late", &[&socket], SLEEP);
    let switched = ["poller", "stream", "direct", "late"];
    wait_for_swarm_answers(machine, &switched);
    eventually("doctor to name wrong sockets", || names_obstacles(&["doctor"]));

    machine.stop_skepd();
    machine.start_skepd(SKEPD);
    wait_for_swarm_answers(machine, &switched);

    machine.skep(&["takeover", "undo", "--yes"]).unwrap();
    machine.stop_skepd();
    wait_for_swarm_answers(machine, &switched);
    wait_for_polls(machine);

    for (container, mode) in [("poller", "docker.sock ro"), ("stream", "docker.sock rw")] {
        let all = machine.engine_docker(&["exec", container, "cat", "/proc/1/mountinfo"]).unwrap();
        assert!(matches!(socket_mounts(&all)[..], [only] if only.contains(mode)), "{all}");
    }
    let host =
        std::fs::read_to_string(format!("/proc/{}/mountinfo", machine.host().pid().unwrap()));
    assert_eq!(socket_mounts(&host.unwrap()), [""; 0]);
}
