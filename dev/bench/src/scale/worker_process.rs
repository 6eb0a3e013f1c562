//! Starts the processes of the simulated workers, and talks to them.

use std::{
    collections::BTreeSet,
    io::{BufRead as _, BufReader, Write as _},
    process::{Child, ChildStdin, ChildStdout, Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::Context as _;
use rustix::process::{Pid, Signal, kill_process};

use super::{
    moves::GivenTask,
    record::Step,
    workers::{Answer, JoinOptions, Request},
};

/// Each worker needs a file descriptor, and some systems allow a process no more than 20,000.
const WORKERS_PER_PROCESS_MAX: usize = 10_000;

/// All simulated workers. Those that will freeze have a process of their own. Dropping this kills
/// the processes.
pub struct WorkerProcesses {
    steady: Vec<WorkerProcess>,
    freezing: Option<WorkerProcess>,
    joined: Duration,
}

impl WorkerProcesses {
    /// Starts them, and waits until all workers have a session. `freezing` of the workers can be
    /// frozen. Blocks.
    pub fn start(options: &JoinOptions, freezing: usize) -> anyhow::Result<WorkerProcesses> {
        let start = Instant::now();
        let nodes = options.nodes.checked_sub(freezing).filter(|steady| *steady > 0);
        let nodes = nodes.context("more workers are needed than those that freeze")?;
        let spawn = |first: usize| {
            let hostname = match first {
                0 => options.hostname.clone(),
                _ => format!("{}{first}-", options.hostname),
            };
            let nodes = WORKERS_PER_PROCESS_MAX.min(nodes - first);
            WorkerProcess::spawn(&JoinOptions { nodes, hostname, ..options.clone() })
        };
        let steady =
            (0..nodes).step_by(WORKERS_PER_PROCESS_MAX).map(spawn).collect::<Result<_, _>>()?;
        let freezing = (freezing > 0).then(|| {
            let hostname = "freezing-".to_owned();
            WorkerProcess::spawn(&JoinOptions { nodes: freezing, hostname, ..options.clone() })
        });
        let mut all =
            WorkerProcesses { steady, freezing: freezing.transpose()?, joined: Duration::ZERO };
        for process in all.all() {
            process.wait_until_registered()?;
        }
        all.joined = start.elapsed();
        Ok(all)
    }

    /// Returns the IDs of the processes that simulate the workers.
    pub fn pids(&self) -> Vec<u32> {
        self.steady.iter().chain(&self.freezing).map(WorkerProcess::pid).collect()
    }

    /// Time until all workers had joined and had a session.
    pub fn joined(&self) -> Duration {
        self.joined
    }

    /// Node IDs of the workers that can be frozen.
    pub fn freezing(&self) -> BTreeSet<String> {
        self.freezing.iter().flat_map(|process| process.nodes.iter().cloned()).collect()
    }

    /// Stops the processes of the workers that can be frozen, or lets them go on. Their connections
    /// stay open.
    pub fn set_frozen(&self, frozen: bool) -> anyhow::Result<()> {
        let signal = if frozen { Signal::STOP } else { Signal::CONT };
        if let Some(process) = &self.freezing {
            let pid = i32::try_from(process.pid()).ok().and_then(Pid::from_raw);
            kill_process(pid.context("the workers' process has no ID")?, signal)?;
        }
        Ok(())
    }

    /// Asks all of them for a number, and returns the sum. Blocks briefly, like the following.
    pub fn count(&mut self, request: &Request) -> anyhow::Result<usize> {
        self.all().map(|process| process.number(request)).sum()
    }

    /// When managers accepted that tasks run, in Unix microseconds, in ascending order.
    pub fn running_times(&mut self) -> anyhow::Result<Vec<u64>> {
        self.times(&Request::Times)
    }

    /// When each worker took a step last, in ascending order.
    pub fn step_times(&mut self, step: Step) -> anyhow::Result<Vec<u64>> {
        self.times(&Request::Steps(step))
    }

    /// All tasks that the workers were given.
    pub fn given(&mut self) -> anyhow::Result<Vec<GivenTask>> {
        let mut given = Vec::new();
        for process in self.all() {
            match process.exchange(&Request::Given)? {
                Answer::Given(more) => given.extend(more),
                _ => anyhow::bail!(UNEXPECTED),
            }
        }
        Ok(given)
    }

    fn times(&mut self, request: &Request) -> anyhow::Result<Vec<u64>> {
        let mut times = Vec::new();
        for process in self.all() {
            match process.exchange(request)? {
                Answer::Times(more) => times.extend(more),
                _ => anyhow::bail!(UNEXPECTED),
            }
        }
        times.sort_unstable();
        Ok(times)
    }

    fn all(&mut self) -> impl Iterator<Item = &mut WorkerProcess> {
        self.steady.iter_mut().chain(&mut self.freezing)
    }
}

const UNEXPECTED: &str = "unexpected answer from the workers";

struct WorkerProcess {
    child: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
    nodes: Vec<String>,
}

impl WorkerProcess {
    fn spawn(options: &JoinOptions) -> anyhow::Result<WorkerProcess> {
        let mut child = Command::new(std::env::current_exe()?)
            .arg("workers")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context("cannot start the workers")?;
        let input = child.stdin.take().context("the workers have no input")?;
        let output = BufReader::new(child.stdout.take().context("the workers have no output")?);
        let mut process = WorkerProcess { child, input, output, nodes: Vec::new() };
        process.send(options)?;
        Ok(process)
    }

    fn wait_until_registered(&mut self) -> anyhow::Result<()> {
        match self.receive()? {
            Answer::Registered(nodes) => self.nodes = nodes,
            _ => anyhow::bail!(UNEXPECTED),
        }
        Ok(())
    }

    fn pid(&self) -> u32 {
        self.child.id()
    }

    fn number(&mut self, request: &Request) -> anyhow::Result<usize> {
        match self.exchange(request)? {
            Answer::Count(count) => Ok(count),
            _ => anyhow::bail!(UNEXPECTED),
        }
    }

    fn exchange(&mut self, request: &Request) -> anyhow::Result<Answer> {
        self.send(request)?;
        self.receive()
    }

    fn send(&mut self, line: &impl serde::Serialize) -> anyhow::Result<()> {
        serde_json::to_writer(&mut self.input, line)?;
        self.input.write_all(b"\n")?;
        Ok(self.input.flush()?)
    }

    fn receive(&mut self) -> anyhow::Result<Answer> {
        let mut line = String::new();
        self.output.read_line(&mut line)?;
        anyhow::ensure!(!line.is_empty(), "the workers' process exited; see its message above");
        serde_json::from_str(&line).context("invalid answer from the workers")
    }
}

impl Drop for WorkerProcess {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
