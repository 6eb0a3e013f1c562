//! `skep-bench failover`: lets the leader fail in each round while clients write.
//!
//! Each round measures how long no write was accepted, then checks that the cluster has every
//! acknowledged write.

mod fault;
mod history;
mod writers;

use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::Context as _;
use serde::Serialize;
use skep_testkit::skepd_process::SETTLE_LIMIT;

use crate::{
    clusters::skepd_programs, manager::Kind, nomad::Nomad, objects::Server, output::write_json,
    statistics::Summary,
};
use fault::{Fault, Victims};
use history::{Audit, History};
use writers::Writers;

/// Writes that must be acknowledged before the leader stops, and again after the next one is
/// elected.
const ACKNOWLEDGED_MIN: usize = 100;
/// Interval between checks for a new leader: short, because it limits the precision.
const LOOK_INTERVAL: Duration = Duration::from_millis(2);

/// Measure how long writes pause when the leader fails, and check that none is lost.
#[derive(Debug, clap::Args)]
pub struct Failover {
    /// Number of rounds
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Stop the leader with SIGTERM, so that it transfers leadership, instead of killing it with
    /// SIGKILL
    #[arg(long)]
    graceful: bool,
    /// Unplug the leader's network cable instead of killing it (needs root)
    #[arg(long, conflicts_with = "graceful")]
    unplug: bool,
    /// Number of managers
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(3..=7))]
    managers: u8,
    /// Number of concurrent writers, spread over all managers
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u16).range(1..))]
    writers: u16,
    /// Fail if the median pause is longer than this [default: 2s, with --graceful 300ms]
    #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration)]
    bar: Option<Duration>,
    /// Path of skepd; repeat it to compare programs in turn [default: in the folder of this
    /// program]
    #[arg(long, value_name = "PROGRAM")]
    skepd: Vec<PathBuf>,
    /// Also measure Nomad's servers with this program, which need not meet the bar (needs root)
    #[arg(long, value_name = "PROGRAM", conflicts_with_all = ["graceful", "unplug"])]
    nomad: Option<PathBuf>,
    /// Also write all results to this file as JSON
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
}

/// One round.
#[derive(Debug, Serialize)]
struct Round {
    /// Time until another manager led.
    elected_ms: f64,
    /// Time without an accepted write.
    pause_ms: f64,
    #[serde(flatten)]
    audit: Audit,
}

/// The rounds of a program.
#[derive(Debug, Serialize)]
struct Results {
    program: PathBuf,
    graceful: bool,
    unplug: bool,
    elected_ms: Summary,
    pause_ms: Summary,
    rounds: Vec<Round>,
}

impl Failover {
    /// Measures and prints. Fails if a median is too long or a write was lost.
    pub async fn run(self) -> anyhow::Result<()> {
        let mut tested = Vec::new();
        for program in skepd_programs(&self.skepd)? {
            let victims =
                Victims::start(&program, usize::from(self.managers), self.fault()).await?;
            tested.push((program, victims, Vec::new()));
        }
        if let Some(program) = &self.nomad {
            let nomad = Nomad::start(program, usize::from(self.managers)).await?;
            tested.push((program.clone(), Victims::Nomad(nomad), Vec::new()));
        }
        for number in 1..=self.rounds {
            for (program, victims, rounds) in &mut tested {
                let round = self.round(victims, number).await;
                let round = round.with_context(|| format!("round {number}"))?;
                eprintln!(
                    "round {number}/{}: {} {:.0} ms, {}",
                    self.rounds,
                    program.display(),
                    round.pause_ms,
                    round.audit
                );
                rounds.push(round);
            }
        }
        let results = tested.into_iter().map(|(program, _, rounds)| self.results(program, rounds));
        self.report(&results.collect::<anyhow::Result<Vec<_>>>()?)
    }

    fn fault(&self) -> Fault {
        match (self.graceful, self.unplug) {
            (true, _) => Fault::Stopped,
            (false, true) => Fault::Unplugged,
            (false, false) => Fault::Killed,
        }
    }

    async fn round(&self, victims: &mut Victims, number: u32) -> anyhow::Result<Round> {
        let managers = victims.servers().await?;
        let prefix = format!("failover-{number}-");
        let writers = Writers::start(&managers, usize::from(self.writers), &prefix);
        let leader = victims.leader().await?;
        writers.acknowledged_since(Instant::now(), ACKNOWLEDGED_MIN).await?;

        let gone_at = victims.fail(leader, self.fault())?;
        let new = new_leader(victims, managers.len(), leader).await?;
        let elected = gone_at.elapsed();
        writers.acknowledged_since(Instant::now(), ACKNOWLEDGED_MIN).await?;
        victims.repair(leader, new, self.fault()).await?;
        let history = writers.stop().await?;

        let pause = if self.graceful {
            // A leader accepts writes until it has transferred leadership, so the pause does not
            // start with the signal.
            history.longest_pause_from(gone_at)
        } else {
            history.first_acknowledged_after(gone_at)
        };
        let pause = pause.context("no write was acknowledged after the leader failed")?;
        let audit = audit(&managers[new], &prefix, &history).await?;
        anyhow::ensure!(audit.is_clean(), "{audit}\n{}", audit.details());
        Ok(Round {
            elected_ms: elected.as_secs_f64() * 1e3,
            pause_ms: pause.as_secs_f64() * 1e3,
            audit,
        })
    }

    fn results(&self, program: PathBuf, rounds: Vec<Round>) -> anyhow::Result<Results> {
        Ok(Results {
            program,
            graceful: self.graceful,
            unplug: self.unplug,
            elected_ms: Summary::of(rounds.iter().map(|r| r.elected_ms)).context("no rounds")?,
            pause_ms: Summary::of(rounds.iter().map(|r| r.pause_ms)).context("no rounds")?,
            rounds,
        })
    }

    fn report(&self, all: &[Results]) -> anyhow::Result<()> {
        for results in all {
            let Results { program, elected_ms, pause_ms, rounds, .. } = results;
            let acknowledged: usize = rounds.iter().map(|r| r.audit.acknowledged).sum();
            println!(
                "{}: leader {} {} times: median pause of writes {:.0} ms ({:.0} - {:.0}), \
                 another leader after {:.0} ms ({:.0} - {:.0}); \
                 {acknowledged} acknowledged writes, none lost, none duplicated",
                program.display(),
                self.fault().describe(),
                rounds.len(),
                pause_ms.median,
                pause_ms.min,
                pause_ms.max,
                elected_ms.median,
                elected_ms.min,
                elected_ms.max,
            );
        }

        match all {
            [only] => write_json(self.json.as_deref(), only)?,
            several => write_json(self.json.as_deref(), &several)?,
        }

        let usual = Duration::from_millis(if self.graceful { 300 } else { 2000 });
        let bar = self.bar.unwrap_or(usual);
        for results in all.iter().filter(|results| Some(&results.program) != self.nomad.as_ref()) {
            anyhow::ensure!(
                results.pause_ms.median <= bar.as_secs_f64() * 1e3,
                "the median pause with {} is longer than {}",
                results.program.display(),
                humantime::format_duration(bar)
            );
        }
        Ok(())
    }
}

/// Waits until a manager other than `old` is the leader.
async fn new_leader(victims: &Victims, count: usize, old: usize) -> anyhow::Result<usize> {
    let elected = async {
        loop {
            for place in (0..count).filter(|place| *place != old) {
                if victims.leads(place).await {
                    return place;
                }
            }
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    };
    tokio::time::timeout(SETTLE_LIMIT, elected).await.context("no other manager leads")
}

/// Compares the objects in the cluster with the acknowledged writes, and removes them.
async fn audit(manager: &Server, prefix: &str, history: &History) -> anyhow::Result<Audit> {
    let mut client = manager.client(0);
    let held =
        client.list(Kind::Config, prefix).await.context("cannot list the written objects")?;
    let audit = history.audit(held.iter().map(|(_, name)| name.as_str()));
    for (id, _) in held {
        client.remove(Kind::Config, id).await.context("cannot remove a written object")?;
    }
    Ok(audit)
}
