//! `skep-bench commands`: how long the commands for a project and for nodes take, with the `skep`
//! that lies beside each `skepd`.

use std::{
    fmt::Write as _,
    fs, iter,
    path::{Path, PathBuf},
    process::Stdio,
    time::{Duration, Instant},
};

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use skep_agent::fleet::{Fleet, FleetOptions};
use skep_proto::swarmkit::TaskState;
use skep_testkit::{
    command::NO_IMAGE_LOOKUPS,
    skepd_process::{SETTLE_LIMIT, Skepd, SkepdCluster, free_loopback},
    slow_line::SlowLine,
    wait,
};
use tokio::process::Command;

use crate::{
    clusters::named_skepd_programs,
    manager::{Kind, Manager},
    output::table,
    scale::{
        load::{self, Load},
        raise_open_files,
    },
    statistics::Summary,
};

/// Services per network; a network has room for 253 addresses.
const NETWORK_SIZE: usize = 50;
/// The rest of the swarm has a config and a service for every second node.
const NODES_PER_OBJECT: usize = 2;
const CONFIG_BYTES: usize = 100_000;
const TASKS_PER_NODE: usize = 5;

/// In the words of a step, the place of the names of half of the workers.
const NODES: &str = "NODES";
/// The exit code of a dry run that has found changes.
const HAS_CHANGES: i32 = 10;

/// The measured steps, in order: the arguments of the command, a remark, and the version of the
/// images.
const STEPS: [(&str, &str, u32); 17] = [
    ("up --quiet", "first", 1),
    ("up --quiet", "no change", 1),
    ("up --dry-run", "all change", 2),
    ("up --quiet", "all change", 2),
    ("stack rollback --quiet shop", "", 2),
    ("ps", "", 2),
    ("service ps shop_s0", "", 2),
    ("logs", "", 2),
    ("config ls", "", 2),
    ("doctor", "", 2),
    ("stop --quiet", "", 2),
    ("start --quiet", "", 2),
    ("restart --quiet", "", 2),
    ("down", "", 2),
    ("node drain --quiet NODES", "half", 2),
    ("node activate NODES", "half", 2),
    ("swarm ca --rotate --quiet", "", 2),
];

/// Measure the commands for a project and for nodes.
#[derive(Debug, clap::Args)]
pub struct Commands {
    /// The skepd to start; repeat it to compare versions [default: the one beside this program]
    #[arg(long, value_name = "PROGRAM")]
    skepd: Vec<PathBuf>,
    /// Services in the project
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    services: u16,
    /// Simulated workers. Each has five tasks of other services, and the swarm has a config of
    /// 100 kB for every second one
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u16).range(2..))]
    nodes: u16,
    /// Run the commands as a remote user, over a link with this round-trip time
    #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration)]
    round_trip: Option<Duration>,
    /// How often each version is measured, in turn
    #[arg(long, default_value_t = 3)]
    rounds: usize,
}

/// The `skep` of one cluster, in the folder of the project.
struct Client<'c> {
    program: PathBuf,
    folder: &'c Path,
    environment: Vec<(&'static str, String)>,
}

impl Commands {
    /// Prints the median and the range of each step, in seconds.
    pub async fn run(self) -> anyhow::Result<()> {
        raise_open_files();
        let programs = named_skepd_programs(&self.skepd)?;
        let folder = tempfile::tempdir()?;
        fs::write(folder.path().join("compose.yaml"), compose_file(self.services.into())?)?;

        let mut seconds = vec![Vec::new(); programs.len()];
        for _ in 0..self.rounds {
            for ((_, program), rounds) in programs.iter().zip(&mut seconds) {
                rounds.push(self.measure(&program.canonicalize()?, folder.path()).await?);
            }
        }

        let row = |(index, (words, remark, _)): (usize, &(&str, &str, u32))| {
            let times = seconds.iter().map(|rounds| {
                Summary::shown(rounds.iter().filter_map(|round: &Vec<_>| round[index]), 2)
            });
            Vec::from_iter(iter::once(format!("{words} {remark}")).chain(times))
        };
        let headings = iter::once("SECONDS").chain(programs.iter().map(|(name, _)| name.as_str()));
        println!("{}", table(Vec::from_iter(headings), STEPS.iter().enumerate().map(row)));
        let failures = seconds.iter().flatten().flatten().filter(|step| step.is_none()).count();
        ensure!(failures == 0, "{failures} steps have failed, and are left out of the table");
        Ok(())
    }

    /// Returns the seconds of each step, on a new cluster of three managers. A step that fails is
    /// reported, and has none.
    async fn measure(&self, skepd: &Path, folder: &Path) -> anyhow::Result<Vec<Option<f64>>> {
        let cluster = SkepdCluster::form(skepd, 3).await?;
        let leader = &cluster.managers[cluster.leader().await?];
        let fleet = self.populate(leader).await?;
        let half = fleet.workers().iter().step_by(2).map(|worker| worker.hostname());
        let half = Vec::from_iter(half).join(" ");

        let socket = ("SKEP_SOCKET", leader.control().display().to_string());
        let mut client =
            Client { program: skepd.with_file_name("skep"), folder, environment: vec![socket] };
        let _line = match self.round_trip {
            Some(round_trip) => Some(client.move_away(leader, round_trip).await?),
            None => None,
        };

        let mut seconds = Vec::new();
        for (words, _, version) in STEPS {
            let started = Instant::now();
            let result = client.run(&words.replace(NODES, &half), version).await;
            let result = result.inspect_err(|error| eprintln!("{words}: {error:.300}"));
            seconds.push(result.ok().map(|_| started.elapsed().as_secs_f64()));
        }
        Ok(seconds)
    }

    /// Starts the workers, and creates the objects that are not of the project.
    async fn populate(&self, leader: &Skepd) -> anyhow::Result<Fleet> {
        let (nodes, token) = (self.nodes.into(), leader.keys().await?.worker_join_token.parse()?);
        let options = FleetOptions::new(vec![leader.addr().to_string()], token);
        let fleet = Fleet::join(options, nodes).await?;
        fleet.wait_until_registered(SETTLE_LIMIT).await?;

        let (manager, objects) =
            (Manager::open(&leader.control(), 1).await?, nodes / NODES_PER_OBJECT);
        let content = Bytes::from(vec![b'x'; CONFIG_BYTES]);
        for number in 0..objects {
            manager.client(0).create(Kind::Config, format!("c{number}"), content.clone()).await?;
        }

        let tasks = nodes * TASKS_PER_NODE;
        let others = Load::plain(nodes, tasks, objects, 0);
        load::create(&mut manager.control(), &others, &[]).await?;
        let all_run = async || {
            let running = fleet.count(TaskState::Running);
            ensure!(running == tasks, "{running} of {tasks} run");
            Ok(())
        };
        wait::until("the other tasks", SETTLE_LIMIT, all_run).await?;
        Ok(fleet)
    }
}

impl Client<'_> {
    /// Makes it a remote administrator, for as long as the returned line exists.
    async fn move_away(
        &mut self,
        leader: &Skepd,
        round_trip: Duration,
    ) -> anyhow::Result<SlowLine> {
        self.run("user create bench", 0).await?;
        self.run("user grant bench admin", 0).await?;
        let token = self.run("user token bench --expires 1h", 0).await?;

        let (address, delay) = (free_loopback()?, round_trip / 2);
        self.environment =
            vec![("SKEP_HOST", address.to_string()), ("SKEP_TOKEN", token.trim().to_owned())];
        Ok(SlowLine::start(address, leader.addr(), delay..=delay).await?)
    }

    /// Runs a command, and returns its output.
    async fn run(&self, words: &str, version: u32) -> anyhow::Result<String> {
        let mut command = Command::new(&self.program);
        command.args(words.split(' ')).current_dir(self.folder);
        command.envs(self.environment.clone()).envs(NO_IMAGE_LOOKUPS).env("V", version.to_string());
        let output = command.stdin(Stdio::null()).kill_on_drop(true).output().await;
        let output = output.context("cannot run the skep beside skepd")?;

        let expected = if words.contains("--dry-run") { HAS_CHANGES } else { 0 };
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.code() == Some(expected), "{}: {errors}", output.status);
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

/// Generates a Compose file with this many services. Every second service depends on the one before
/// it.
fn compose_file(services: usize) -> Result<String, std::fmt::Error> {
    let mut text = "name: shop\nservices:\n".to_owned();
    for number in 0..services {
        let network = number / NETWORK_SIZE;
        writeln!(text, "  s{number}:\n    image: app:${{V}}\n    networks: [n{network}]")?;
        writeln!(text, "    deploy: {{update_config: {{monitor: 100ms}}}}")?;
        if number % 2 == 1 {
            writeln!(text, "    depends_on: [s{}]", number - 1)?;
        }
    }
    text.push_str("networks:\n");
    (0..services.div_ceil(NETWORK_SIZE)).try_for_each(|network| writeln!(text, "  n{network}:"))?;
    Ok(text)
}
