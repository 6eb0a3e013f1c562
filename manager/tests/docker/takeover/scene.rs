//! A stock swarm with a workload, `skepd` processes beside it, and checks during a takeover.

use std::{
    collections::BTreeMap,
    io::Read as _,
    process::{Child, Stdio},
    time::Duration,
};

use skep_proto::{
    skep::DaemonState,
    swarmkit::{ListNodesRequest, Node, control_client::ControlClient},
};
use skep_testkit::{
    described::{Allowed, Described, differences},
    docker_hosts::DockerHost,
    replica,
    skepd_process::Skepd,
    wait,
};
use tempfile::TempDir;
use tokio::task::block_in_place;
use tonic::transport::Channel;

use super::workload::{self, containers};
use crate::docker::{
    services::{command::Running, spec::IMAGE},
    stock::{compact_log, control, join_as_manager, stock_swarm},
    support::{ENGINE_LIMIT, Swarm, docker, swarm_info},
};

/// Timeout of a takeover or return: each leader change takes a stock group up to 20 s.
pub const WAY_LIMIT: Duration = Duration::from_secs(300);

/// Differences that appear without a change.
const ALLOWED: &[Allowed] = &[
    Allowed { path: ".skep.raft.timing", reason: "no stock manager is left" },
    Allowed { path: ".certificate", reason: "a node that changes its role gets a new certificate" },
    Allowed { path: ".blacklisted_certificates", reason: "removed nodes are shut out" },
    Allowed { path: ".encryption_key_lamport_clock", reason: "each new leader may renew the keys" },
    Allowed {
        path: ".endpoint.spec",
        reason: "a copy of the service's own, which stock managers leave out with DNS round-robin",
    },
    Allowed { path: ".status.applied_by", reason: "whoever led when a status was reported" },
    Allowed {
        path: ".exit_code",
        reason: "engines report a container that runs on with 0 or with -1",
    },
    Allowed { path: ".status.addr", reason: "managers and workers see different addresses" },
];

pub struct Scene {
    /// The `skepd` processes for the takeover. Dropped before their namespaces.
    pub skepds: Vec<Skepd>,
    pub swarm: Swarm,
    dir: TempDir,
    running: BTreeMap<String, String>,
    objects: Described,
    ping: Option<Ping>,
}

impl Scene {
    /// Starts engines that are all managers, with the workload, and as many `skepd` processes.
    /// `None` if engines cannot run here.
    pub async fn new(managers: usize) -> Option<Scene> {
        let mut swarm = stock_swarm(managers, 0).await?;
        for engine in swarm.engines.hosts() {
            block_in_place(|| engine.import_busybox(IMAGE)).unwrap();
        }
        workload::create(swarm.engines.hosts()).await;
        // New members now need a snapshot.
        compact_log(swarm.engine(0)).await;
        docker(swarm.engine(0), &["swarm", "update", "--snapshot-interval", "10000"]).unwrap();
        let mut skepds = Vec::new();
        for number in 1..=managers {
            skepds.push(swarm.start_skepd(&format!("skep-{number}")).await);
        }
        let running = containers(swarm.engines.hosts());
        let objects = objects(&control(swarm.engine(0))).await;
        let dir = tempfile::tempdir().unwrap();
        let mut scene = Scene { skepds, swarm, dir, running, objects, ping: None };
        scene.ping = Some(scene.start_ping());
        Some(scene)
    }

    pub fn engines(&self) -> &[DockerHost] {
        self.swarm.engines.hosts()
    }

    /// Joins all `skepd` processes except the first, which `skep takeover run` joins.
    pub async fn join_others(&self) {
        for skepd in &self.skepds[1..] {
            // A removed manager has to notice it first.
            let is_free = async |skepd: &Skepd| match skepd.status().await {
                Ok(status) if status.state() == DaemonState::Inactive => Ok(()),
                other => Err(format!("{other:?}")),
            };
            skepd.wait_for("to be part of no swarm", ENGINE_LIMIT, is_free).await.unwrap();
            join_as_manager(skepd, self.swarm.engine(0)).await.unwrap();
        }
    }

    /// Starts `skep takeover` on the machine of the first `skepd`.
    pub fn start(&self, words: &[&str]) -> Running {
        let record = self.dir.path().join("record.json");
        let socket = self.swarm.engine(0).socket();
        let common = ["--docker-socket", socket.to_str().unwrap()];
        let record = ["--record", record.to_str().unwrap(), "--yes"];
        Running::start(&self.skepds[0], &[&["takeover"], words, &common, &record].concat())
    }

    /// Like [`start`](Self::start), and waits until it succeeds.
    pub async fn takeover(&self, words: &[&str]) {
        let mut run = self.start(words);
        let code = run.end(WAY_LIMIT).await;
        println!("skep takeover {}: {:#?}", words.join(" "), run.lines());
        assert_eq!(code, Some(0));
    }

    /// Checks that the same containers run in the same processes, and that no object has changed.
    pub async fn assert_untouched(&self) {
        assert_eq!(containers(self.engines()), self.running);
        let stock_leads = swarm_info(self.swarm.engine(0))["ControlAvailable"] == true;
        let control = if stock_leads {
            control(self.swarm.engine(0))
        } else {
            self.skepds[0].control_client()
        };
        // A repeated status report may be in flight.
        let same = wait::until("the objects to be as before", ENGINE_LIMIT, async || {
            let mut found = differences(&self.objects, &objects(&control).await, ALLOWED);
            found.retain(|difference| !is_empty_on_both_sides(difference));
            if found.is_empty() { Ok(()) } else { Err(found.join("\n")) }
        });
        same.await.unwrap();
    }

    /// Number of engines that are managers.
    pub fn stock_managers(&self) -> usize {
        let is_manager = |engine: &&DockerHost| swarm_info(engine)["ControlAvailable"] == true;
        self.engines().iter().filter(is_manager).count()
    }

    /// Checks that no packet between two containers was lost since the start.
    pub fn assert_no_packet_lost(&mut self) {
        let ping = self.ping.take().expect("it was not stopped before");
        let said = ping.stop(self.engines());
        println!("{said}");
        assert!(said.contains(" 0% packet loss"), "{said}");
    }

    /// Pings one container of the service `web` from another, on another engine if possible.
    fn start_ping(&self) -> Ping {
        let find = |engine: &DockerHost| {
            let ids = docker(engine, &["ps", "--quiet", "--filter", "name=web."]).unwrap();
            ids.lines().map(str::to_owned).collect::<Vec<_>>()
        };
        let last = self.engines().last().unwrap();
        let target = find(last).pop().expect("each engine has a task of it");
        let address = "{{.NetworkSettings.Networks.front.IPAddress}}";
        let address = docker(last, &["inspect", "--format", address, &target]).unwrap();
        let container = find(&self.engines()[0]).remove(0);
        let mut command = self.engines()[0].docker_command();
        command.args(["exec", &container, "ping", address.trim()]).stdout(Stdio::piped());
        Ping { process: command.spawn().unwrap(), container }
    }
}

/// A `ping` in a container of the first engine.
struct Ping {
    process: Child,
    container: String,
}

impl Ping {
    /// Stops it, and returns its last lines.
    fn stop(mut self, engines: &[DockerHost]) -> String {
        let stop = ["exec", &self.container, "busybox", "killall", "-INT", "ping"];
        docker(&engines[0], &stop).unwrap();
        let mut said = String::new();
        self.process.stdout.take().unwrap().read_to_string(&mut said).unwrap();
        self.process.wait().unwrap();
        said.lines().rev().take(3).collect::<Vec<_>>().join("\n")
    }
}

/// Missing and empty values are equal: managers differ in that.
fn is_empty_on_both_sides(difference: &str) -> bool {
    let is_empty = |value: &str| ["None", "{}", "[]", "(no such field)"].contains(&value);
    difference.lines().skip(1).all(|line| is_empty(line.trim_start_matches([' ', '-', '+'])))
}

/// All objects except Skep's nodes.
async fn objects(control: &ControlClient<Channel>) -> Described {
    let mut client = control.clone();
    let nodes = client.list_nodes(ListNodesRequest::default()).await.unwrap().into_inner().nodes;
    let is_ours =
        |node: &&Node| node.description.as_ref().is_some_and(|d| d.hostname.starts_with("skep-"));
    let ours: Vec<String> =
        nodes.iter().filter(is_ours).map(|n| format!("nodes {}", n.id)).collect();
    let mut left_out: Vec<&str> = ours.iter().map(String::as_str).collect();
    // A takeover is supposed to change these.
    left_out.extend(["role", "desired_role"]);
    replica::objects(control).await.unwrap().without(&left_out)
}
