//! `skep-bench stacks`: how long the commands for a large stack take, with the `skep` that lies
//! beside each `skepd`.

use std::{
    fmt::Write as _,
    path::{Path, PathBuf},
    process::Stdio,
    time::Instant,
};

use anyhow::{Context as _, ensure};
use skep_agent::fleet::{Fleet, FleetOptions};
use skep_testkit::{
    command::NO_IMAGE_LOOKUPS,
    skepd_process::{SETTLE_LIMIT, SkepdCluster},
};
use tokio::process::Command;

use crate::{clusters::skepd_programs, statistics::Summary};

/// The simulated workers of each cluster.
const WORKERS: usize = 20;
/// Services per network; a network has room for 253 addresses.
const NETWORK_SIZE: usize = 50;
/// The measured steps, in order. Each has a name, the arguments of the command, the version of the
/// images, and the expected exit code.
const STEPS: [(&str, &str, u32, i32); 6] = [
    ("first deploy", "deploy --quiet -c compose.yaml", 1, 0),
    ("deploy, no change", "deploy --quiet -c compose.yaml", 1, 0),
    ("dry run, all change", "deploy --dry-run -c compose.yaml", 2, 10),
    ("deploy, all change", "deploy --quiet -c compose.yaml", 2, 0),
    ("rollback", "rollback --quiet", 2, 0),
    ("rm", "rm", 2, 0),
];

/// Measure the commands for a large stack.
#[derive(Debug, clap::Args)]
pub struct Stacks {
    /// The skepd to start; repeat it to compare versions [default: the one beside this program]
    #[arg(long, value_name = "PROGRAM")]
    skepd: Vec<PathBuf>,
    /// Services in the stack
    #[arg(long, default_value_t = 500)]
    services: usize,
    /// How often each version is measured, in turn
    #[arg(long, default_value_t = 3)]
    rounds: usize,
}

impl Stacks {
    /// Prints the median and the range of each step, in seconds.
    pub async fn run(self) -> anyhow::Result<()> {
        let programs = skepd_programs(&self.skepd)?;
        let folder = tempfile::tempdir()?;
        std::fs::write(folder.path().join("compose.yaml"), compose_file(self.services)?)?;
        let mut seconds = vec![Vec::new(); programs.len()];
        for _ in 0..self.rounds {
            for (program, rounds) in programs.iter().zip(&mut seconds) {
                rounds.push(measure(program, folder.path()).await?);
            }
        }
        for (program, rounds) in programs.iter().zip(&seconds) {
            println!("{}, {} services", program.display(), self.services);
            for (index, (name, ..)) in STEPS.iter().enumerate() {
                let Some(Summary { median, min, max }) =
                    Summary::of(rounds.iter().map(|round| round[index]))
                else {
                    continue;
                };
                println!("  {name:20} {median:6.2} s ({min:.2} to {max:.2})");
            }
        }
        Ok(())
    }
}

/// Generates a Compose file with this many services. Every second service depends on the one before
/// it.
fn compose_file(services: usize) -> Result<String, std::fmt::Error> {
    let mut text = "services:\n".to_owned();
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

/// The seconds of each step, on a new cluster of three managers.
async fn measure(skepd: &Path, folder: &Path) -> anyhow::Result<Vec<f64>> {
    let cluster = SkepdCluster::form(skepd, 3).await?;
    let leader = &cluster.managers[cluster.leader().await?];
    let token = leader.keys().await?.worker_join_token.parse()?;
    let fleet =
        Fleet::join(FleetOptions::new(vec![leader.addr().to_string()], token), WORKERS).await?;
    fleet.wait_until_registered(SETTLE_LIMIT).await?;
    let mut seconds = Vec::new();
    for (name, words, version, code) in STEPS {
        let mut command = Command::new(skepd.with_file_name("skep"));
        command.arg("stack").args(words.split(' ')).arg("shop").current_dir(folder);
        command
            .env("SKEP_SOCKET", leader.control())
            .env("V", version.to_string())
            .envs(NO_IMAGE_LOOKUPS);
        let started = Instant::now();
        let output = command.stdin(Stdio::null()).kill_on_drop(true).output().await;
        let output = output.context("cannot run the skep beside skepd")?;
        ensure!(
            output.status.code() == Some(code),
            "{name}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        seconds.push(started.elapsed().as_secs_f64());
    }
    Ok(seconds)
}
