//! `skep-bench lists`: the time and the memory that lists of all tasks take, in the client and on a
//! follower.

use std::{
    path::{Path, PathBuf},
    process::Stdio,
    time::{Duration, Instant},
};

use anyhow::{Context as _, ensure};
use serde::Serialize;
use serde_json::json;
use skep_testkit::skepd_process::SkepdCluster;
use tokio::{io::AsyncReadExt as _, process::Command, time::sleep};

use crate::{
    clusters::named_skepd_programs,
    output::{table, write_json},
    process::{forget_peak, peak_resident_bytes, resident_bytes},
    scale::{listers::Listers, load::Load},
    statistics::Summary,
};

const WORKERS: usize = 100;
const SERVICES: usize = 10;
const MEBIBYTE: f64 = (1 << 20) as f64;

/// Measure lists of all tasks.
#[derive(Debug, clap::Args)]
pub struct Lists {
    /// The skepd to start, with skep beside it; repeat it to compare versions [default: the one
    /// beside this program]
    #[arg(long, value_name = "PROGRAM")]
    skepd: Vec<PathBuf>,
    /// Tasks in the swarm
    #[arg(long, default_value_t = 100_000)]
    tasks: usize,
    /// Clients that ask a follower's Engine API for all tasks without a pause
    #[arg(long, default_value_t = 16)]
    listers: usize,
    /// Duration of their load in each round
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = humantime::parse_duration)]
    window: Duration,
    /// Number of rounds
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Also write all results to this file as JSON
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
}

#[derive(Serialize)]
struct Measured {
    target: String,
    /// The duration of `skep task ls`.
    seconds: f64,
    /// The peak memory of the `skep task ls` process.
    client_mib: f64,
    /// The follower's peak memory under the listers, above what it had before any list.
    follower_mib: f64,
}

impl Lists {
    /// Measures and prints.
    pub async fn run(self) -> anyhow::Result<()> {
        let (mut measured, mut rows) = (Vec::new(), Vec::new());
        for (name, program) in named_skepd_programs(&self.skepd)? {
            let rounds = self.measure(&name, &program).await?;
            let shown = |value: fn(&Measured) -> f64, digits: usize| {
                Summary::shown(rounds.iter().map(value), digits)
            };
            rows.push([
                name,
                shown(|m| m.seconds, 2),
                shown(|m| m.client_mib, 0),
                shown(|m| m.follower_mib, 0),
            ]);
            measured.extend(rounds);
        }
        println!("{}", table(["TARGET", "TASK LS, S", "CLIENT, MIB", "FOLLOWER, MIB MORE"], rows));
        write_json(self.json.as_deref(), &json!({ "measurements": measured }))
    }

    async fn measure(&self, name: &str, skepd: &Path) -> anyhow::Result<Vec<Measured>> {
        let cluster = SkepdCluster::form(skepd, 3).await?;
        let leader = cluster.leader().await?;
        let follower = &cluster.managers[(leader + 1) % 3];
        let load = Load::plain(WORKERS, self.tasks, SERVICES, 1);
        let _workers = load.start(&mut cluster.managers[leader].control_client()).await?;
        let pid = follower.pid().context("the follower has ended")?;
        let before = resident_bytes(pid)?;
        let mut rounds = Vec::new();
        for _ in 0..self.rounds {
            let (seconds, client_mib) =
                self.task_ls(&skepd.with_file_name("skep"), &follower.control()).await?;
            rounds.push(Measured {
                target: name.to_owned(),
                seconds,
                client_mib,
                follower_mib: 0.0,
            });
        }
        for round in &mut rounds {
            forget_peak(pid)?;
            let listers = Listers::start(&follower.docker_socket(), self.listers);
            sleep(self.window).await;
            let lists = listers.stop();
            eprintln!("{name}: {} lists, {} failed", lists.answered, lists.failed);
            round.follower_mib = peak_resident_bytes(pid)?.saturating_sub(before) as f64 / MEBIBYTE;
        }
        Ok(rounds)
    }

    /// The seconds and the peak MiB of `skep task ls`.
    async fn task_ls(&self, skep: &Path, socket: &Path) -> anyhow::Result<(f64, f64)> {
        let mut command = Command::new(skep);
        command
            .args(["task", "ls"])
            .env("SKEP_SOCKET", socket)
            .stdout(Stdio::piped())
            .kill_on_drop(true);
        let started = Instant::now();
        let mut child = command.spawn().context("cannot run the skep beside skepd")?;
        let (pid, mut output) = child.id().zip(child.stdout.take()).context("skep has ended")?;
        let (mut buffer, mut lines, mut peak) = (vec![0; 1 << 16], 0, 0);
        loop {
            let read = output.read(&mut buffer).await?;
            if read == 0 {
                break;
            }
            // The client has all rows in memory when it prints the first, and then waits for this
            // reader.
            if lines == 0 {
                peak = peak_resident_bytes(pid).unwrap_or_default();
            }
            lines += buffer[..read].iter().filter(|byte| **byte == b'\n').count();
        }
        ensure!(
            child.wait().await?.success() && lines == self.tasks + 1,
            "skep task ls has printed {lines} lines"
        );
        Ok((started.elapsed().as_secs_f64(), peak as f64 / MEBIBYTE))
    }
}
