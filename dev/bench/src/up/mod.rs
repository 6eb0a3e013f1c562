//! `skep-bench up`: the everyday loop of one machine, beside `docker compose up`. Each round has a
//! new engine, so its first deployment also builds from an empty cache.

mod timeline;

use std::{
    fs, iter,
    path::{Path, PathBuf},
};

use skep_testkit::{docker_hosts::DockerHosts, skepd_process::SETTLE_LIMIT, wait::until_blocking};

use self::timeline::{MARKS, Timeline, Visitor};
use crate::{
    clusters::named_skepd_programs,
    machine::{IMAGE, Machine, programs_of},
    output::table,
    statistics::Summary,
};

const DOCKERFILE: &str = r#"FROM scratch
COPY busybox /
COPY index.html /www/
CMD ["/busybox", "httpd", "-f", "-h", "/www"]
"#;
/// Host ports and the endpoint mode need no IPVS, which not every kernel has.
const COMPOSE: &str = "services:
  web:
    build: .
    depends_on: { db: { condition: service_healthy } }
    stop_signal: KILL
    $WEB
  db:
    image: $IMAGE
    pull_policy: never
    command: httpd -f
    healthcheck: { test: [CMD, 'true'], interval: 10s, start_period: 1m, start_interval: 100ms }
    volumes: [data:/data]
    stop_signal: KILL
    deploy: { endpoint_mode: dnsrr }
volumes: { data: {} }
";
/// Two tasks cannot have one host port, so an update stops the old one first.
const WITH_PORT: &str = "ports: [{ target: 80, published: 8080, mode: host }]
    deploy: { endpoint_mode: dnsrr }";
/// `skep up` gives this order to a service behind a proxy.
const START_FIRST: &str = "deploy: { endpoint_mode: dnsrr, update_config: { order: start-first } }";

/// The name of each step, the page that it deploys, and who asks for that.
const STEPS: [(&str, &str, Visitor); 5] = [
    ("first deployment", "first", Visitor::Machine),
    ("one changed line, with a host port", "second", Visitor::Machine),
    ("nothing changed", "second", Visitor::Machine),
    ("the host port is removed", "third", Visitor::Database),
    ("one changed line, start-first", "fourth", Visitor::Database),
];

/// Measure deployments of a small project.
#[derive(Debug, clap::Args)]
pub struct Up {
    /// The skepd to start, with skep beside it; can be repeated [default: the one beside this
    /// program]
    #[arg(long, value_name = "PROGRAM")]
    skepd: Vec<PathBuf>,
    /// How often each step is measured
    #[arg(long, default_value_t = 3)]
    rounds: usize,
}

impl Up {
    /// Prints medians and ranges.
    pub fn run(self) -> anyhow::Result<()> {
        let mut tools = vec![("docker compose".to_owned(), None, Vec::new())];
        for (name, skepd) in named_skepd_programs(&self.skepd)? {
            tools.push((name, Some(skepd.canonicalize()?), Vec::new()));
        }
        for _ in 0..self.rounds {
            for (_, skepd, rounds) in &mut tools {
                rounds.push(measure(skepd.as_deref())?);
            }
        }
        for (index, (step, ..)) in STEPS.iter().enumerate() {
            let row = |(mark, (name, _)): (usize, &(&str, &str))| {
                let times = |rounds: &[Vec<Timeline>]| {
                    Summary::shown(rounds.iter().filter_map(|round| round[index][mark]), 2)
                };
                let cells = tools.iter().map(|(_, _, rounds)| times(rounds));
                Vec::from_iter(iter::once(name.to_string()).chain(cells))
            };
            let headings = iter::once("SECONDS UNTIL").chain(tools.iter().map(|tool| &*tool.0));
            let rows = MARKS.iter().enumerate().map(row);
            println!("{step}\n{}\n", table(Vec::from_iter(headings), rows));
        }
        Ok(())
    }
}

/// Measures one round of all steps. Without `skepd`, it measures Docker Compose.
fn measure(skepd: Option<&Path>) -> anyhow::Result<Vec<Timeline>> {
    let hosts = DockerHosts::start(1)?;
    let host = &hosts.hosts()[0];
    let machine = Machine(host, programs_of(skepd));
    host.install_buildx()?;
    host.import_busybox(IMAGE)?;
    let _daemons = skepd.map(|skepd| machine.form_swarm(skepd, &[])).transpose()?;
    if skepd.is_some() {
        let is_ready =
            "docker network inspect docker_gwbridge && ! skep volume ls 2>&1 | grep Warning";
        until_blocking("the engine to join", SETTLE_LIMIT, || machine.sh(is_ready))?;
    }
    let project = host.lib_dir().join("shop");
    fs::create_dir(&project)?;
    fs::write(project.join("Dockerfile"), DOCKERFILE)?;
    fs::copy("/bin/busybox", project.join("busybox"))?;

    let command = match skepd {
        Some(_) => "skep up",
        None => "docker-compose --progress plain up -d --build --wait",
    };
    let step = |&(_, page, visitor): &(&str, &str, Visitor)| {
        let web = if visitor == Visitor::Machine { WITH_PORT } else { START_FIRST };
        let file = COMPOSE.replace("$IMAGE", IMAGE).replace("$WEB", web);
        fs::write(project.join("compose.yaml"), file)?;
        fs::write(project.join("index.html"), page)?;
        timeline::deploy(machine, command, page, visitor)
    };
    STEPS.iter().map(step).collect()
}
