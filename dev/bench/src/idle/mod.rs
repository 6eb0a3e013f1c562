//! `skep-bench idle`: what a small swarm costs while nothing happens. All swarms run at once, so
//! they are measured under the same conditions.

mod features;
mod reading;
mod swarm;

use std::{
    path::PathBuf,
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::Context as _;
use serde::Serialize;

use self::{reading::Cost, swarm::Swarm};
use crate::{
    clusters::named_skepd_programs,
    output::{table, write_json},
    statistics::Summary,
};

/// Each machine gives a figure for each half of the time.
const WINDOWS: u32 = 2;

/// Measure what a small swarm costs at rest.
#[derive(Debug, clap::Args)]
pub struct Idle {
    /// The skepd to start, with skep beside it; repeat it to compare versions [default: the one
    /// beside this program]
    #[arg(long, value_name = "PROGRAM")]
    skepd: Vec<PathBuf>,
    /// Do not measure stock Docker
    #[arg(long)]
    no_docker: bool,
    /// Do not measure each skepd with HTTPS, backups and notifications too, which needs
    /// traefik, pebble, pebble-challtestsrv and restic
    #[arg(long)]
    no_features: bool,
    /// Numbers of machines; all are managers
    #[arg(long, value_delimiter = ',', default_value = "1,3", value_parser = clap::value_parser!(u8).range(1..=5))]
    machines: Vec<u8>,
    /// Time between the start of the last swarm and the measurement
    #[arg(long, value_name = "DURATION", default_value = "3m", value_parser = humantime::parse_duration)]
    warm_up: Duration,
    /// Length of the measurement
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = humantime::parse_duration)]
    duration: Duration,
    /// Also write all results to this file as JSON
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
}

#[derive(Serialize)]
struct Measured {
    target: String,
    machines: u8,
    /// The cost of each machine in each window. The first machine is the leader.
    costs: Vec<Cost>,
}

impl Idle {
    /// Measures and prints.
    pub fn run(self) -> anyhow::Result<()> {
        let (swarms, mut measured): (Vec<_>, Vec<_>) = self.start()?.into_iter().unzip();
        sleep(self.warm_up);
        let read = || swarms.iter().map(Swarm::read).collect::<anyhow::Result<Vec<_>>>();
        let containers = || swarms.iter().map(Swarm::containers).collect::<Result<Vec<_>, _>>();
        let running = containers()?;
        let (mut before, mut started) = (read()?, Instant::now());
        for _ in 0..WINDOWS {
            sleep(self.duration / WINDOWS);
            let (after, time) = (read()?, started.elapsed());
            for ((before, after), one) in before.iter().zip(&after).zip(&mut measured) {
                let machines = before.iter().zip(after);
                one.costs.extend(machines.map(|(before, after)| after.since(before, time)));
            }
            (before, started) = (after, Instant::now());
        }
        anyhow::ensure!(containers()? == running, "containers have started or ended meanwhile");
        println!("{}", report(&measured));
        write_json(self.json.as_deref(), &measured)
    }

    fn start(&self) -> anyhow::Result<Vec<(Swarm, Measured)>> {
        let mut targets = Vec::new();
        for (name, program) in named_skepd_programs(&self.skepd)? {
            let program = Some(program.canonicalize()?);
            targets.push((name.clone(), program.clone(), false));
            if !self.no_features {
                targets.push((format!("{name} with features"), program, true));
            }
        }
        targets.extend((!self.no_docker).then(|| ("docker".to_owned(), None, false)));
        let mut started = Vec::new();
        for machines in self.machines.iter().copied() {
            for (target, skepd, has_features) in targets.iter().cloned() {
                eprintln!("starting {machines} with {target}");
                let swarm = Swarm::start(machines, skepd, has_features)
                    .with_context(|| format!("{machines} machines, target {target}"))?;
                started.push((swarm, Measured { target, machines, costs: Vec::new() }));
            }
        }
        Ok(started)
    }
}

fn report(measured: &[Measured]) -> String {
    let row = |one: &Measured| {
        let shown = |value: fn(&Cost) -> f64| Summary::shown(one.costs.iter().map(value), 0);
        [
            one.machines.to_string(),
            one.target.clone(),
            shown(|cost| cost.engine.cpu_ms_per_minute + cost.skepd.cpu_ms_per_minute),
            shown(|cost| cost.skepd.cpu_ms_per_minute),
            shown(|cost| cost.skepd_wake_ups_per_minute),
            shown(|cost| cost.engine.written_mb_per_day + cost.skepd.written_mb_per_day),
            shown(|cost| cost.skepd.written_mb_per_day),
            shown(|cost| cost.sent_kib_per_minute),
            shown(|cost| cost.engine.resident_mib + cost.skepd.resident_mib),
            shown(|cost| cost.skepd.resident_mib),
            shown(|cost| cost.engine.anonymous_mib + cost.skepd.anonymous_mib),
        ]
    };

    let headings = [
        "MACHINES",
        "TARGET",
        "CPU, MS/MIN",
        "OF SKEPD",
        "ITS WAKE-UPS/MIN",
        "WRITTEN, MB/DAY",
        "BY SKEPD",
        "SENT, KIB/MIN",
        "RESIDENT, MIB",
        "OF SKEPD",
        "ANONYMOUS, MIB",
    ];
    table(headings, measured.iter().map(row))
}
