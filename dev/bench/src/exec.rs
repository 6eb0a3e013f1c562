//! `skep-bench exec`: commands and copies in a task on a worker, through a follower, beside
//! Docker's on that worker.

use std::{
    path::{Path, PathBuf},
    thread::sleep,
    time::Duration,
};

use anyhow::{Context as _, ensure};
use skep_testkit::docker_hosts::{DockerHosts, HostProcess};

use crate::{
    clusters::skepd_programs,
    machine::{IMAGE, Machine},
    statistics::Summary,
};

const STARTS: usize = 30;
const BUSY_SESSIONS: usize = 100;
/// Several times the time after which a silent node is down.
const BUSY_SECONDS: u64 = 45;
/// Time for a daemon to send some reports.
const IDLE_DURATION: Duration = Duration::from_secs(20);

/// Measure exec.
#[derive(Debug, clap::Args)]
pub struct Exec {
    /// The skepd to start, with skep beside it [default: the one beside this program]
    #[arg(long, value_name = "PROGRAM")]
    skepd: Option<PathBuf>,
    /// MiB that are piped through the container and back
    #[arg(long, default_value_t = 1024)]
    mebibytes: u32,
    /// How often they are piped by each client, in turn
    #[arg(long, default_value_t = 3)]
    rounds: usize,
}

impl Exec {
    /// Prints the median and the range of each measurement. Fails if data is damaged, or busy
    /// sessions disturb the swarm.
    pub fn run(self) -> anyhow::Result<()> {
        let skepd = skepd_programs(self.skepd.as_slice())?.remove(0).canonicalize()?;
        let hosts = DockerHosts::start(3)?;
        let machines =
            [0, 1, 2].map(|index| Machine(&hosts.hosts()[index], skepd.parent().unwrap_or(&skepd)));
        let [leader, follower, worker] = machines;
        let _daemons = form_swarm(&skepd, machines)?;
        let container = worker.sh("docker ps -q")?;
        sleep(IDLE_DURATION);
        for (name, machine) in [("leader", leader), ("follower", follower), ("worker", worker)] {
            let (all, own) = (machine.memory("VmRSS")?, machine.memory("RssAnon")?);
            println!("idle {name}: {all}, of which {own} are not pages of files");
        }

        let clients = [
            ("local docker exec", worker, format!("docker exec -i {container}")),
            ("skep exec", follower, "skep exec -i web".to_owned()),
            (
                "docker exec through Skep",
                follower,
                format!("docker -H unix:///run/skep/docker.sock exec -i {container}"),
            ),
        ];
        let mut sums = Vec::new();
        for machine in [worker, follower] {
            sums.push(
                machine.sh(&format!(
                    "head -c {}M /dev/urandom > data; cksum < data",
                    self.mebibytes
                ))?,
            );
        }
        let (mut starts, mut rates) = ([const { Vec::new() }; 3], [const { Vec::new() }; 3]);
        for round in 0..STARTS.max(self.rounds) {
            for (index, (name, machine, client)) in clients.iter().enumerate() {
                starts[index].push(1e3 * machine.timed(&format!("{client} true < /dev/null"))?.0);
                if round < self.rounds {
                    let (seconds, sum) = machine.timed(&format!("{client} cat < data | cksum"))?;
                    ensure!(sum == sums[index.min(1)], "{name} has changed the data");
                    rates[index].push(f64::from(self.mebibytes) / seconds);
                }
            }
        }
        for (((name, ..), starts), rates) in clients.iter().zip(starts).zip(rates) {
            let (starts, rates) = Summary::of(starts)
                .zip(Summary::of(rates))
                .context("--rounds must be at least 1")?;
            println!("{name}: {starts:.0} ms for `true`, {rates:.0} MiB/s in and out");
        }
        self.copies(worker, follower, &container)?;
        println!(
            "peak: follower {}, worker {}",
            follower.memory("VmHWM")?,
            worker.memory("VmHWM")?
        );
        busy_sessions(leader, follower)?;
        println!(
            "peak: leader {}, follower {}, worker {}",
            leader.memory("VmHWM")?,
            follower.memory("VmHWM")?,
            worker.memory("VmHWM")?
        );
        Ok(())
    }

    /// Copies the file `data` of each machine into the container, and back.
    fn copies(
        &self,
        worker: Machine<'_>,
        follower: Machine<'_>,
        container: &str,
    ) -> anyhow::Result<()> {
        let clients = [
            ("local docker cp", worker, "docker", container),
            ("skep cp", follower, "skep", "web"),
        ];
        let mut rates = [const { Vec::new() }; 2];
        for _ in 0..self.rounds {
            for ((_, machine, program, task), rates) in clients.iter().zip(&mut rates) {
                let line =
                    format!("{program} cp data {task}:/data && {program} cp {task}:/data copy");
                rates.push(f64::from(self.mebibytes) / machine.timed(&line)?.0);
                machine.sh("cmp data copy && rm copy").context("a copy is damaged")?;
                worker.sh(&format!("docker exec {container} rm /data"))?;
            }
        }
        for ((name, ..), rates) in clients.iter().zip(rates) {
            println!("{name}: {:.0} MiB/s in and out", Summary::of(rates).context("no rounds")?);
        }
        Ok(())
    }
}

/// Two managers, and a worker with one task.
fn form_swarm(skepd: &Path, machines: [Machine<'_>; 3]) -> anyhow::Result<Vec<HostProcess>> {
    let [leader, follower, worker] = machines;
    let daemons = leader.form_swarm(skepd, &[(follower, "manager"), (worker, "worker")])?;
    worker.0.import_busybox(IMAGE)?;
    leader.sh(&format!("skep service create --quiet --no-resolve-image --name web --constraint node.role==worker {IMAGE} sleep 9999"))?;
    Ok(daemons)
}

/// Half of them pass each manager, and all pipe as fast as they can.
fn busy_sessions(leader: Machine<'_>, follower: Machine<'_>) -> anyhow::Result<()> {
    let before = leader.swarm_state()?;
    let line = format!(
        "for n in $(seq {}); do (timeout {BUSY_SECONDS} cat /dev/zero | skep exec -i web cat | wc -c; echo ${{PIPESTATUS[1]}} >> codes) & done; wait",
        BUSY_SESSIONS / 2
    );
    let printed = std::thread::scope(|scope| {
        [leader, follower]
            .map(|machine| {
                let line = &line;
                scope.spawn(move || machine.sh(line))
            })
            .map(|thread| thread.join())
    });

    let mut mebibytes = Vec::new();
    for (machine, printed) in [leader, follower].into_iter().zip(printed) {
        mebibytes.extend(
            printed
                .ok()
                .context("a thread has panicked")??
                .lines()
                .filter_map(|bytes| Some(bytes.parse::<f64>().ok()? / 1048576.0)),
        );
        ensure!(machine.sh("sort -u codes")? == "0", "a busy session has failed");
    }

    let after = leader.swarm_state()?;
    ensure!(before == after, "the raft term or a node has changed: {before:?}, then {after:?}");
    println!(
        "{} busy sessions: {:.0} MiB each; no election, and no node has changed",
        mebibytes.len(),
        Summary::of(mebibytes).context("no sessions")?
    );
    Ok(())
}
