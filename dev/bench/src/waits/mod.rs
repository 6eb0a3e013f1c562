//! `skep-bench waits`: what the operator of a small swarm waits for, on three real engines that are
//! all managers. Skep and stock Docker get the same commands, from Docker's client.

mod downtime;
mod engine_log;
mod registry;
mod swarm;

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use serde::Serialize;
use skep_testkit::docker_hosts::DockerHosts;

use self::{downtime::UPDATES, engine_log::Wait, registry::Registry, swarm::Swarm};
use crate::{
    clusters::named_skepd_programs,
    output::{table, write_json},
    statistics::Summary,
};

/// An event, by its name in reports.
type Event = (&'static str, fn(&mut Swarm<'_>) -> anyhow::Result<Wait>);

/// The events to measure, in order. Each starts from the state that the previous one left.
const EVENTS: [Event; 6] = [
    ("deploy", |swarm| swarm.deploy()),
    ("update", |swarm| swarm.update()),
    ("crash", |swarm| swarm.crash()),
    ("sticky crash", |swarm| swarm.crash_sticky_task()),
    ("power cut", |swarm| swarm.cut_power()),
    ("lost node", |swarm| swarm.lose_node()),
];

/// Measure what the operator of a small swarm waits for.
#[derive(Debug, clap::Args)]
pub struct Waits {
    /// The skepd to start; repeat it to compare versions [default: the one beside this program]
    #[arg(long, value_name = "PROGRAM")]
    skepd: Vec<PathBuf>,
    /// Do not measure stock Docker
    #[arg(long)]
    no_docker: bool,
    /// Number of rounds, each on new machines
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Also write all results to this file as JSON
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
}

#[derive(Serialize)]
struct Measured {
    target: String,
    event: &'static str,
    #[serde(flatten)]
    wait: Wait,
}

#[derive(Serialize)]
struct Downtime {
    target: String,
    update: &'static str,
    seconds: f64,
}

#[derive(Default, Serialize)]
struct Results {
    measurements: Vec<Measured>,
    downtimes: Vec<Downtime>,
}

impl Waits {
    /// Measures and prints.
    pub fn run(self) -> anyhow::Result<()> {
        let mut targets = Vec::new();
        for (name, program) in named_skepd_programs(&self.skepd)? {
            targets.push((name, Some(program.canonicalize()?)));
        }
        targets.extend((!self.no_docker).then(|| ("docker".to_owned(), None)));

        let mut results = Results::default();
        for round in 1..=self.rounds {
            for (name, skepd) in &targets {
                measure(name, skepd.as_deref(), &mut results)
                    .with_context(|| format!("round {round}, target {name}"))?;
            }
        }

        let row = |event: &str, target: &str| {
            let rounds =
                results.measurements.iter().filter(|m| m.event == event && m.target == target);
            let shown = |value: fn(&Wait) -> f64, digits| {
                Summary::shown(rounds.clone().map(|m| value(&m.wait)), digits)
            };
            [
                event.to_owned(),
                target.to_owned(),
                shown(|wait| wait.seconds, 2),
                shown(|wait| wait.seconds - wait.control_ms / 1e3, 2),
                shown(|wait| wait.control_ms, 0),
                shown(|wait| wait.longest_step_ms, 0),
            ]
        };
        let rows =
            EVENTS.iter().flat_map(|(event, _)| targets.iter().map(|(name, _)| row(event, name)));
        println!(
            "{}",
            table(
                [
                    "EVENT",
                    "TARGET",
                    "ALL, S",
                    "ENGINES, S",
                    "CONTROL PLANE, MS",
                    "LONGEST STEP, MS"
                ],
                rows
            )
        );

        let row = |update: &str, target: &str| {
            let rounds =
                results.downtimes.iter().filter(|m| m.update == update && m.target == target);
            [update.to_owned(), target.to_owned(), Summary::shown(rounds.map(|m| m.seconds), 2)]
        };
        let rows = UPDATES
            .iter()
            .flat_map(|(update, _)| targets.iter().map(|(name, _)| row(update, name)));
        println!("\n{}", table(["UPDATE OF ONE REPLICA", "TARGET", "DOWNTIME, S"], rows));

        write_json(self.json.as_deref(), &serde_json::to_value(results)?)
    }
}

fn measure(target: &str, skepd: Option<&Path>, results: &mut Results) -> anyhow::Result<()> {
    let mut hosts = DockerHosts::start_with(&[&["--insecure-registry", "0.0.0.0/0"][..]; 3])?;
    let registry = Registry::start(hosts.subnet().local_addr())?;
    let mut swarm = Swarm::form(hosts.hosts(), skepd)?;
    for (event, cause) in EVENTS {
        let wait = cause(&mut swarm).context(event)?;
        eprintln!(
            "{target}: {event} {:.2} s, {:.0} ms of it in the control plane",
            wait.seconds, wait.control_ms
        );
        results.measurements.push(Measured { target: target.to_owned(), event, wait });
    }
    for (update, cause) in UPDATES {
        let seconds = cause(&swarm, &registry).context(update)?;
        eprintln!("{target}: {update}, {seconds:.2} s of downtime");
        results.downtimes.push(Downtime { target: target.to_owned(), update, seconds });
    }
    drop((swarm, registry));
    Ok(hosts.stop()?)
}
