//! The process of the simulated workers. It reads requests from standard input and answers on
//! standard output. It is a separate process, so that the CPU time of the workers can be measured.

use std::{
    io::{BufRead as _, Write as _},
    sync::Arc,
    time::Duration,
};

use anyhow::Context as _;
use serde::{Deserialize, Serialize};
use skep_agent::fleet::{Fleet, FleetOptions};
use tokio::sync::mpsc;

use super::{
    moves::GivenTask,
    record::{Record, Step},
};

/// Timeout for all workers to get a session.
const REGISTER_LIMIT: Duration = Duration::from_secs(600);

/// The workers of a measurement.
#[derive(Debug, clap::Args)]
pub struct Workers {}

/// The first line that the process reads.
#[derive(Clone, Serialize, Deserialize)]
pub struct JoinOptions {
    /// `HOST:PORT` of the managers.
    pub managers: Vec<String>,
    /// A worker's join token.
    pub token: String,
    /// Prefix of the workers' host names.
    pub hostname: String,
    /// Number of workers.
    pub nodes: usize,
}

/// Each further line that it reads.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Request {
    /// Ask for the number of tasks whose RUNNING state a manager has accepted.
    Count,
    /// Ask for the time of each.
    Times,
    /// Ask for all tasks that the workers were ever given.
    Given,
    /// Ask when each worker took a step last.
    Steps(Step),
    /// Ask for the number of answered heartbeats.
    Heartbeats,
    /// Ask for the number of messages with assignments.
    Messages,
    /// Ask for the number of accepted reports.
    Reports,
}

/// Each line that it writes.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Answer {
    /// All workers have a session. These are their node IDs.
    Registered(Vec<String>),
    /// The number that was asked for.
    Count(usize),
    /// Times in Unix microseconds, in ascending order.
    Times(Vec<u64>),
    /// Tasks that the workers were given.
    Given(Vec<GivenTask>),
}

impl Workers {
    /// Runs until the standard input ends.
    pub async fn run(self) -> anyhow::Result<()> {
        let mut lines = lines();
        let Some(join_options) = lines.recv().await else { return Ok(()) };
        let join_options: JoinOptions =
            serde_json::from_str(&join_options).context("invalid first line")?;
        let record = Arc::new(Record::default());
        let token = join_options.token.parse().context("invalid join token")?;
        let mut options = FleetOptions::new(join_options.managers, token);
        options.hostname = join_options.hostname;
        options.witness = record.clone();
        let fleet = Fleet::join(options, join_options.nodes).await?;
        fleet.wait_until_registered(REGISTER_LIMIT).await?;
        let nodes = fleet.workers().iter().map(|worker| worker.id().to_owned()).collect();
        write(&Answer::Registered(nodes))?;
        while let Some(line) = lines.recv().await {
            write(&match serde_json::from_str(&line).context("invalid request")? {
                Request::Count => Answer::Count(record.running_count()),
                Request::Times => Answer::Times(record.running_times()),
                Request::Given => Answer::Given(record.given()),
                Request::Steps(step) => Answer::Times(record.step_times(step)),
                Request::Heartbeats => Answer::Count(record.heartbeats()),
                Request::Messages => Answer::Count(record.messages()),
                Request::Reports => Answer::Count(record.reports()),
            })?;
        }
        Ok(())
    }
}

/// The lines of standard input, read by a separate thread because reading blocks.
fn lines() -> mpsc::Receiver<String> {
    let (sender, lines) = mpsc::channel(1);
    std::thread::spawn(move || {
        for line in std::io::stdin().lock().lines().map_while(Result::ok) {
            if sender.blocking_send(line).is_err() {
                return;
            }
        }
    });
    lines
}

fn write(answer: &Answer) -> anyhow::Result<()> {
    let mut out = std::io::stdout().lock();
    serde_json::to_writer(&mut out, answer)?;
    out.write_all(b"\n")?;
    Ok(out.flush()?)
}
