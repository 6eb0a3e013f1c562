//! An unchanged stack serves all requests through a takeover, changes to its services, and the way
//! back.

use std::{
    collections::BTreeSet,
    sync::mpsc::{RecvTimeoutError, Sender, channel},
    thread::{self, JoinHandle},
    time::Duration,
};

use super::{
    machine::{Machine, wait_for_output},
    shop,
};

const REQUEST_INTERVAL: Duration = Duration::from_millis(200);
const NODES: &[&str] =
    &["node", "ls", "--format", "{{.ID}} {{.Hostname}} {{.Status}} {{.Availability}}"];

/// Sends requests through the Traefik on each machine.
struct Traffic {
    stop: Sender<()>,
    failures: JoinHandle<Vec<String>>,
}

impl Traffic {
    fn start(machines: &[Machine]) -> Traffic {
        let proxies: Vec<_> = machines.iter().map(|machine| machine.host().addr()).collect();
        let (stop, stopped) = channel();
        let failures = thread::spawn(move || {
            let mut failures = Vec::new();
            while stopped.recv_timeout(REQUEST_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                failures.extend(proxies.iter().filter_map(|proxy| shop::request(*proxy).err()));
            }
            failures
        });
        Traffic { stop, failures }
    }

    fn failures(self) -> Vec<String> {
        drop(self.stop);
        self.failures.join().unwrap()
    }
}

fn containers(machines: &[Machine]) -> BTreeSet<String> {
    let of =
        |machine| ["shop_proxy", "shop_web", "shop_db"].map(|name| shop::containers(machine, name));
    machines.iter().flat_map(of).flatten().collect()
}

async fn take_over_and_undo(count: u8) {
    let Some(machines) = Machine::start_stock_swarm(count).await.and_then(shop::install) else {
        return;
    };
    let first = &machines[0];
    shop::deploy(first, Machine::engine_docker);
    // The previous spec, for the rollback.
    first.engine_docker(shop::DEPLOY).unwrap();
    machines.iter().for_each(|machine| machine.start_skepd(&[]));
    shop::wait_for_routes(&machines, 1);
    let nodes = first.engine_docker(NODES).unwrap();
    let before = containers(&machines);
    let traffic = Traffic::start(&machines);

    for other in &machines[1..] {
        other.skep(&["takeover", "run", "--yes", "--until", "join"]).unwrap();
    }
    println!("{}", first.skep(&["takeover", "run", "--yes"]).unwrap());
    first.sh("ls skep-takeover/*.json && ! ls skep-takeover/*.backup");
    assert!(machines.iter().all(|machine| machine.engine_docker(NODES).is_err()));
    wait_for_output(&nodes, || first.docker(NODES));
    first.docker(&["service", "rollback", "--detach", "shop_proxy"]).unwrap();
    // The end of the rollback changes the service's version, which fails a deployment in progress.
    let state = ["service", "inspect", "--format", "{{.UpdateStatus.State}}", "shop_proxy"];
    wait_for_output("rollback_completed", || first.docker(&state));
    first.docker(shop::DEPLOY).unwrap();
    first.docker(&["service", "scale", "--detach", "shop_web=3"]).unwrap();
    shop::wait_for_routes(&machines, 3);
    let scaled = containers(&machines);
    assert!(scaled.is_superset(&before), "{before:?} {scaled:?}");

    println!("{}", first.skep(&["takeover", "undo", "--yes"]).unwrap());
    wait_for_output(&nodes, || first.engine_docker(NODES));
    machines.iter().for_each(Machine::stop_skepd);
    first.engine_docker(&["service", "scale", "--detach", "shop_web=4"]).unwrap();
    shop::wait_for_routes(&machines, 4);
    let after = containers(&machines);
    assert!(after.is_superset(&scaled), "{scaled:?} {after:?}");
    let log = |machine| {
        let proxy = shop::wait_for_container(machine, "shop_proxy");
        machine.engine_docker(&["logs", &proxy]).unwrap()
    };
    assert_eq!(traffic.failures(), [""; 0], "{}", machines.iter().map(log).collect::<String>());
}

mod timed {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn no_request_fails_on_one_machine() {
        take_over_and_undo(1).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn no_request_fails_on_three_machines() {
        take_over_and_undo(3).await;
    }
}
