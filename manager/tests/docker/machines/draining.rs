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

const UPDATES: usize = 10;

/// Traefik's default is 15 s. An engine takes about 3 s to stop a container, which would hide a
/// shorter interval.
const POLL_INTERVAL: &str = "refreshseconds=5";

/// Longer than the poll interval, as the manual asks.
const DRAIN_DELAY: &str = "--label-add=skep.drain-delay=7s";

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

/// The stack `shop` on two machines, with Traefik on the manager.
struct Site<'a> {
    manager: &'a Machine,
    worker: &'a Machine,
    docker: Docker,
}

impl<'a> Site<'a> {
    /// Joins the worker, and runs two replicas of the web service with these further options.
    fn deploy(manager: &'a Machine, worker: &'a Machine, docker: Docker, options: &[&str]) -> Self {
        let token = docker(manager, &["swarm", "join-token", "--quiet", "worker"]).unwrap();
        worker.join_engine(manager, &token);
        let stack = include_str!("shop.yml").replace("refreshseconds=1", POLL_INTERVAL);
        std::fs::write(manager.host().lib_dir().join("shop.yml"), stack).unwrap();
        shop::deploy(manager, docker);
        let site = Site { manager, worker, docker };
        let rollout = [
            "--replicas=2",
            "--update-order=start-first",
            "--update-parallelism=0",
            "--update-monitor=100ms",
            DRAIN_DELAY,
        ];
        site.update(&[&rollout, options].concat());
        shop::wait_for_routes(std::slice::from_ref(manager), 2);
        site
    }

    /// Repeats a command if a manager has written its object meanwhile: Docker's client returns
    /// before the last update has ended.
    fn change(&self, arguments: &[&str]) {
        let attempt = || match (self.docker)(self.manager, arguments) {
            Err(error) if error.to_string().contains("out of sequence") => Err(error),
            other => Ok(other),
        };
        eventually("an update in sequence", attempt).unwrap();
    }

    fn update(&self, options: &[&str]) {
        let command = ["service", "update", "--quiet", "--no-resolve-image"];
        self.change(&[&command, options, &["shop_web"]].concat());
    }

    /// Returns just after a poll: the one at which Traefik learns to ask the tasks for another
    /// file.
    fn wait_for_poll(&self, file: &str) {
        let label = format!("--label-add=traefik.http.middlewares.name.replacepath.path=/{file}");
        self.update(&["--detach", &label]);
        eventually("Traefik's next poll", || {
            let body = shop::request(self.manager.host().addr())?;
            if body.contains("localhost") == (file == "hosts") { Ok(()) } else { Err(body) }
        });
    }

    /// Returns the number of requests during `work`, and the failed ones.
    fn under_load(&self, work: impl FnOnce()) -> (usize, Vec<String>) {
        let is_over = AtomicBool::new(false);
        let now = || UNIX_EPOCH.elapsed().unwrap();
        thread::scope(|scope| {
            let load = scope.spawn(|| {
                let (mut sent, mut failed) = (0, Vec::new());
                while !is_over.load(Ordering::Relaxed) {
                    sent += 1;
                    let started = now();
                    if let Err(error) = shop::request(self.manager.host().addr()) {
                        failed.push(format!("from {started:?} to {:?}: {error}", now()));
                    }
                    thread::sleep(REQUEST_INTERVAL);
                }
                (sent, failed)
            });
            let stop = StopOnDrop(&is_over);
            work();
            drop(stop);
            load.join().unwrap()
        })
    }

    /// Stops tasks in each planned way, under load.
    fn stop_tasks(&self, drain: impl Fn(&str)) -> (usize, Vec<String>) {
        self.under_load(|| {
            (0..UPDATES).for_each(|number| self.update(&[&format!("--env-add=VERSION={number}")]));
            shop::wait_for_container(self.worker, "shop_web");
            drain(self.worker.host().name());
            wait_for_containers(self.worker, 0);
            wait_for_containers(self.manager, 2);
            shop::wait_for_routes(std::slice::from_ref(self.manager), 2);

            // By chance, a poll can hide each stop so far. The worst time is just after one.
            self.wait_for_poll("hosts");
            self.update(&["--detach", "--replicas=1"]);
            wait_for_containers(self.manager, 1);
            self.wait_for_poll("hostname");
        })
    }

    fn assert_none(&self, failed: &[String]) {
        let run = |command: &str| self.manager.skep(&Vec::from_iter(command.split(' '))).unwrap();
        assert!(
            failed.is_empty(),
            "{failed:#?}\n{}\n{}",
            run("service logs shop_proxy"),
            run("events --since=10m --until=0s")
        );
    }
}

fn wait_for_containers(machine: &Machine, expected: usize) {
    eventually("the containers of the web service", || {
        let count = shop::containers(machine, "shop_web").len();
        if count == expected { Ok(()) } else { Err(format!("{count}, not {expected}")) }
    });
}

mod timed {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn no_request_fails_in_ten_updates_a_drain_and_a_scale_down() {
        let Some(machines) = Machine::start(4).await.and_then(shop::install) else { return };
        let [manager, worker, stock_manager, stock_worker] = &machines[..] else { unreachable!() };
        manager.start_skepd(&[]);
        manager.init();
        let addr = stock_manager.host().addr().to_string();
        stock_manager.engine_docker(&["swarm", "init", "--advertise-addr", &addr]).unwrap();

        let run_stock = || {
            let site = Site::deploy(stock_manager, stock_worker, Machine::engine_docker, &[]);
            site.stop_tasks(|node| site.change(&["node", "update", "--availability=drain", node]))
        };
        let drain = |node: &str| drop(manager.skep(&["node", "drain", "--wait=2m", node]).unwrap());
        block_in_place(|| {
            thread::scope(|scope| {
                let stock = scope.spawn(run_stock);
                let site = Site::deploy(manager, worker, Machine::docker, &[]);
                let (sent, failed) = site.stop_tasks(drain);
                let (stock_sent, stock_failed) = stock.join().unwrap();
                eprintln!(
                    "failed requests: Skep {} of {sent}, stock Docker {} of {stock_sent}",
                    failed.len(),
                    stock_failed.len()
                );
                site.assert_none(&failed);
                assert!(sent > 20 * UPDATES, "only {sent} requests");
                assert!(!stock_failed.is_empty(), "the load does not show failures");
            })
        });
    }

    /// Each poll of Traefik also asks for the version and the networks. If these waited for the
    /// engine, Traefik would miss the drain delay.
    #[tokio::test(flavor = "multi_thread")]
    async fn no_request_fails_while_the_engine_beside_the_proxy_stalls() {
        let Some(machines) = Machine::start(2).await.and_then(shop::install) else { return };
        let [manager, worker] = &machines[..] else { unreachable!() };
        manager.start_skepd(&[]);
        manager.init();
        block_in_place(|| {
            let on_worker = ["--constraint-add=node.role==worker"];
            let site = Site::deploy(manager, worker, Machine::docker, &on_worker);
            wait_for_containers(manager, 0);
            let (_, failed) = site.under_load(|| {
                site.wait_for_poll("hosts");
                let stalled = manager.host().stall_api().unwrap();
                manager.skep(&["service", "scale", "--detach", "shop_web=1"]).unwrap();
                wait_for_containers(worker, 1);
                assert!(stalled.end().unwrap() > 0, "no request has waited for the engine");
                site.wait_for_poll("hostname");
            });
            site.assert_none(&failed);
        });
    }
}
