//! Three managers and three simulated workers, whose faults a script in a browser asks for.

use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    process::{Command, Stdio},
};

use skep_agent::fleet::{Fleet, FleetOptions, Worker};
use skep_testkit::{
    command::run,
    dashboard_process::Dashboard,
    skepd_process::{SETTLE_LIMIT, Skepd, SkepdCluster, SkepdOptions},
};

use super::in_browser;
use crate::daemon::skepd::{SKEP, programs};

/// Free on a manager's address, which nobody else uses.
const METRICS_PORT: u16 = 9323;

pub struct Swarm {
    managers: Vec<Skepd>,
    fleet: Fleet,
}

impl Swarm {
    /// Forms the swarm. The first manager serves metrics.
    pub async fn start() -> Swarm {
        let mut cluster = SkepdCluster::form(&programs().join("skepd"), 3).await.unwrap();
        let first = &mut cluster.managers[0];
        first.kill();
        let metrics = format!("--metrics={}", metrics_address(first));
        first.options().arguments.push(metrics.into());
        first.restart().await.unwrap();
        first.wait_until_ready(3, 3).await.unwrap();

        // A lost node is then down after 6 s.
        let update = ["swarm", "update", "--dispatcher-heartbeat=2s"];
        run(Command::new(SKEP).env("SKEP_SOCKET", first.control()).args(update)).unwrap();
        let token = first.keys().await.unwrap().worker_join_token.parse().unwrap();
        let options = FleetOptions::new(vec![first.addr().to_string()], token);
        let fleet = Fleet::join(options, 3).await.unwrap();
        fleet.wait_until_registered(SETTLE_LIMIT).await.unwrap();
        Swarm { managers: cluster.managers, fleet }
    }

    /// Runs a script with a dashboard on the first manager. Each line that it prints is a request.
    pub async fn run(mut self, script: &str) {
        let socket = self.managers[0].control();
        let Some((mut dashboard, mut command)) = in_browser(script, &socket) else { return };
        command.env("SEED", std::env::var("SKEP_TEST_SEED").unwrap_or_else(|_| "1".into()));
        let mut script = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();

        let mut answers = script.stdin.take().unwrap();
        for request in BufReader::new(script.stdout.take().unwrap()).lines() {
            let answer = self.answer(&request.unwrap(), &mut dashboard).await;
            writeln!(answers, "{answer}").unwrap();
        }
        assert!(script.wait().unwrap().success());
    }

    async fn answer(&mut self, request: &str, dashboard: &mut Dashboard) -> String {
        match request.split_once(' ').unwrap_or_default() {
            ("freeze", "the dashboard") => dashboard.freeze(),
            ("thaw", "the dashboard") => dashboard.thaw(),
            ("print", "a link") => return dashboard.link().unwrap(),
            ("freeze", name) => self.manager(name).freeze(),
            ("thaw", name) => self.manager(name).thaw(),
            ("kill", name) => self.manager(name).kill(),
            ("restart", name) => self.manager(name).restart().await.unwrap(),
            ("locate", name) => return self.manager(name).control().display().to_string(),
            ("scrape", name) => return scrape(self.manager(name)).replace(['\r', '\n'], "\t"),
            ("disconnect", name) => self.worker(name).disconnect(),
            ("connect", name) => self.worker(name).start(),
            ("start", name) => {
                let options = SkepdOptions::new(programs().join("skepd"), name);
                self.managers.push(Skepd::start(options).await.unwrap());
                return self.manager(name).control().display().to_string();
            }
            _ => panic!("the script asks to {request}"),
        }
        String::new()
    }

    fn manager(&mut self, name: &str) -> &mut Skepd {
        self.managers.iter_mut().find(|manager| manager.name() == name).unwrap()
    }

    fn worker(&self, name: &str) -> &Worker {
        self.fleet.workers().iter().find(|worker| worker.hostname() == name).unwrap()
    }
}

fn metrics_address(manager: &Skepd) -> SocketAddr {
    SocketAddr::new(manager.addr().ip(), METRICS_PORT)
}

fn scrape(manager: &Skepd) -> String {
    let (mut stream, mut text) =
        (TcpStream::connect(metrics_address(manager)).unwrap(), String::new());
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
    stream.read_to_string(&mut text).unwrap();
    text
}
