//! `skep-long-life`: a swarm on real engines under random operations and faults, with no repair.
//!
//! [`plan`] draws the rounds from a seed, and the [`operator`] performs them on the [`machine`]s.
//! The [`observer`] watches from outside, and writes into the [`record`]. The [`rules`] judge it.
//! The product is used only as by a user: through `skep`, Docker's socket, HTTPS and PostgreSQL.

#![forbid(unsafe_code)]

mod blog;
mod journal;
mod machine;
mod observer;
mod operator;
mod plan;
mod record;
mod rules;
mod setup;
mod workload;

use std::{
    env, fs,
    path::PathBuf,
    process::{self, ExitCode},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, bail};
use clap::Parser;
use skep_testkit::{
    docker_hosts::{self, DockerHosts},
    requirements::missing_programs,
};
use tokio::{
    runtime::Runtime,
    signal::unix::{SignalKind, signal},
};

use crate::{
    journal::Journal,
    machine::Machine,
    observer::Observer,
    operator::Operator,
    plan::{Plan, Scenario},
    setup::Files,
};

const VIOLATED: u8 = 1;
const BROKEN: u8 = 2;
const INTERRUPTED: i32 = 130;

/// Run a swarm on real engines under random operations and faults, and check that it heals or
/// says what is wrong. Needs root.
///
/// The exit code is 1 after a violation, and 2 if the test itself could not run.
#[derive(Debug, Parser)]
struct Options {
    /// Number of machines; each is a manager
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=5))]
    machines: u8,
    /// Seed of the operations and faults [default: random]
    #[arg(long)]
    seed: Option<u64>,
    /// Start new rounds for this time
    #[arg(long, default_value = "10m", value_parser = humantime::parse_duration)]
    duration: Duration,
    /// Perform these scenarios first, however long they take
    #[arg(long, value_name = "SCENARIOS", value_delimiter = ',')]
    begin_with: Vec<Scenario>,
    /// Time in which the swarm must heal after a fault has ended
    #[arg(long, value_name = "DURATION", default_value = "4m", value_parser = humantime::parse_duration)]
    heal_timeout: Duration,
    /// Divide skepd's timers of hours and days by this
    #[arg(long, value_name = "NUMBER", default_value_t = 480)]
    timer_divisor: u32,
    /// Folder with skep and skepd [default: that of this program]
    #[arg(long, value_name = "FOLDER")]
    programs: Option<PathBuf>,
    /// Folder for the logs [default: a new one in target/tmp/long-life]
    #[arg(long, value_name = "FOLDER")]
    logs: Option<PathBuf>,
}

fn main() -> ExitCode {
    match run(&Options::parse()) {
        Ok(0) => ExitCode::SUCCESS,
        Ok(_) => ExitCode::from(VIOLATED),
        Err(error) => {
            eprintln!("skep-long-life: {error:#}");
            ExitCode::from(BROKEN)
        }
    }
}

/// Returns the number of violations.
fn run(options: &Options) -> anyhow::Result<usize> {
    let programs = ["mkfs.ext4", "perl", "restic", "pg_lsclusters", "docker-compose"];
    let missing = docker_hosts::missing().or_else(|| missing_programs("the machines", &programs));
    if let Some(missing) = missing {
        bail!(missing);
    }
    let seed = options.seed.unwrap_or_else(|| rand::random::<u32>().into());
    let beside = env::current_exe()?.with_file_name("");
    let temporary = beside.with_file_name("tmp");
    let name = format!("long-life/{}-{seed}-{}", options.machines, process::id());
    let logs = std::path::absolute(options.logs.clone().unwrap_or_else(|| temporary.join(name)))?;
    fs::create_dir_all(&logs).with_context(|| format!("cannot create {}", logs.display()))?;
    let journal = Arc::new(Journal::create(&logs)?);
    journal.note(format!(
        "--machines {} --seed {seed} --logs {}",
        options.machines,
        logs.display()
    ));

    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    exit_on_signal(&runtime, Arc::clone(&journal))?;
    // Debug logs of the engines would cost much CPU time.
    let arguments = vec![&["--debug=false"] as &[&str]; options.machines.into()];
    let mut hosts = DockerHosts::start_with(&arguments)?;
    let local_addr = hosts.subnet().local_addr();
    let programs = options.programs.as_ref().unwrap_or(&beside);
    let files = Files::write(hosts.shared_dir(), programs, &temporary.join("clients"), logs)?;
    let machines = hosts.hosts().iter();
    let machines = machines.map(|host| Machine::create(host, &files, options.timer_divisor));
    let mut machines = machines.collect::<anyhow::Result<Vec<_>>>()?;

    let observer = Observer::start(&runtime, local_addr, hosts.hosts(), &files, &journal)?;
    let result = observer.while_watching(hosts.hosts(), || {
        let names = setup::form_swarm(&mut machines, &files, &observer.url)?;
        let plan = Plan::new(seed, machines.len(), &options.begin_with);
        Operator::new(&mut machines, &files, &observer, names, options.heal_timeout)
            .run(plan, options.duration)
    });
    journal.summarize();
    result.map(|()| journal.violations())
}

/// The hosts' janitor removes them when this process has ended.
fn exit_on_signal(runtime: &Runtime, journal: Arc<Journal>) -> anyhow::Result<()> {
    let _entered = runtime.enter();
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    runtime.spawn(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
        journal.note("interrupted");
        journal.summarize();
        process::exit(INTERRUPTED);
    });
    Ok(())
}
