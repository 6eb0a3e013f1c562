//! Traefik under constant load, through updates, a drain and a scale-down: with Skep's drain delay,
//! and with stock Docker.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, UNIX_EPOCH},
};

use skep_testkit::command::CommandError;
use tokio::task::block_in_place;

use super::{
    machine::{Machine, eventually},
    shop,
};
use crate::docker::support::Load;

const UPDATES: usize = 10;

/// Traefik's default is 15 s. An engine takes about 3 s to stop a container, which would hide a
/// shorter interval.
const POLL_INTERVAL: &str = "refreshseconds=5";

/// Longer than two poll intervals, because an engine that stalls delays Traefik's poll.
const DRAIN_DELAY: &str = "--label-add=skep.drain-delay=12s";

/// Pause between two requests.
const REQUEST_INTERVAL: Duration = Duration::from_millis(20);

type Docker = fn(&Machine, &[&str]) -> Result<String, CommandError>;

/// Ends the load, also if the test fails.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Repeats a command if a manager has written its object meanwhile: Docker's client returns before
/// the last update has ended.
fn change(docker: Docker, manager: &Machine, arguments: &[&str]) {
    let changed = eventually("an update in sequence", || match docker(manager, arguments) {
        Err(error) if error.to_string().contains("out of sequence") => Err(error),
        other => Ok(other),
    });
    changed.unwrap();
}

/// Returns the number of requests, and the failed ones.
fn stop_tasks_under_load(
    manager: &Machine,
    worker: &Machine,
    docker: Docker,
    drain: impl Fn(&str),
) -> (usize, Vec<String>) {
    worker.join_engine(
        manager,
        &docker(manager, &["swarm", "join-token", "--quiet", "worker"]).unwrap(),
    );
    let stack = include_str!("shop.yml").replace("refreshseconds=1", POLL_INTERVAL);
    std::fs::write(manager.host().lib_dir().join("shop.yml"), stack).unwrap();
    shop::deploy(manager, docker);
    let update = |options: &[&str]| {
        change(
            docker,
            manager,
            &[&["service", "update", "--quiet", "--no-resolve-image"], options, &["shop_web"]]
                .concat(),
        );
    };
    update(&[
        "--replicas=2",
        "--update-order=start-first",
        "--update-parallelism=0",
        "--update-monitor=100ms",
        DRAIN_DELAY,
    ]);
    shop::wait_for_routes(std::slice::from_ref(manager), 2);

    // Returns just after a poll: the one at which Traefik learns to ask the tasks for another file.
    let wait_for_poll = |file: &str, is_the_file: fn(&str) -> bool| {
        let label = format!("--label-add=traefik.http.middlewares.name.replacepath.path=/{file}");
        update(&["--detach", &label]);
        eventually("Traefik's next poll", || {
            let body = shop::request(manager.host().addr())?;
            if is_the_file(&body) { Ok(()) } else { Err(body) }
        });
    };
    let wait_for_containers = |expected: [usize; 2]| {
        eventually("the containers of manager and worker", || {
            let counts =
                [manager, worker].map(|machine| shop::containers(machine, "shop_web").len());
            if counts == expected { Ok(()) } else { Err(format!("{counts:?}, not {expected:?}")) }
        });
    };

    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let load = scope.spawn(|| {
            let (mut sent, mut failed) = (0, Vec::new());
            while !is_over.load(Ordering::Relaxed) {
                sent += 1;
                let error = shop::request(manager.host().addr()).err();
                let now = || UNIX_EPOCH.elapsed().unwrap();
                failed.extend(error.map(|error| format!("at {:?}: {error}", now())));
                thread::sleep(REQUEST_INTERVAL);
            }
            (sent, failed)
        });
        let stop = StopOnDrop(&is_over);
        (0..UPDATES).for_each(|number| update(&[&format!("--env-add=VERSION={number}")]));
        shop::wait_for_container(worker, "shop_web");
        drain(worker.host().name());
        wait_for_containers([2, 0]);
        shop::wait_for_routes(std::slice::from_ref(manager), 2);

        // By chance, a poll can hide each stop so far. The worst time for a stop is just after one.
        wait_for_poll("hosts", |body| body.contains("localhost"));
        update(&["--detach", "--replicas=1"]);
        wait_for_containers([1, 0]);
        wait_for_poll("hostname", |body| !body.contains("localhost"));
        drop(stop);
        load.join().unwrap()
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn no_request_fails_in_ten_updates_a_drain_and_a_scale_down() {
    let Some(machines) = Machine::start_for(Load::Alone, 4).await.and_then(shop::install) else {
        return;
    };
    let [manager, worker, stock_manager, stock_worker] = &machines[..] else { unreachable!() };
    manager.start_skepd(&[]);
    manager.init();
    stock_manager
        .engine_docker(&[
            "swarm",
            "init",
            "--advertise-addr",
            &stock_manager.host().addr().to_string(),
        ])
        .unwrap();

    let ((sent, failed), (stock_sent, stock_failed)) = block_in_place(|| {
        thread::scope(|scope| {
            let stock = scope.spawn(|| {
                let drain = |node: &str| {
                    change(
                        Machine::engine_docker,
                        stock_manager,
                        &["node", "update", "--availability=drain", node],
                    )
                };
                stop_tasks_under_load(stock_manager, stock_worker, Machine::engine_docker, drain)
            });
            let drain =
                |node: &str| drop(manager.skep(&["node", "drain", "--wait=1m", node]).unwrap());
            (stop_tasks_under_load(manager, worker, Machine::docker, drain), stock.join().unwrap())
        })
    });
    eprintln!(
        "failed requests: Skep {} of {sent}, stock Docker {} of {stock_sent}",
        failed.len(),
        stock_failed.len()
    );
    let run = |command: &str| manager.skep(&command.split(' ').collect::<Vec<_>>()).unwrap();
    assert!(
        failed.is_empty(),
        "{failed:?}\n{}\n{}",
        run("service logs shop_proxy"),
        run("events --since=10m --until=0s")
    );
    assert!(sent > 20 * UPDATES && !stock_failed.is_empty(), "the load does not show failures");
}
