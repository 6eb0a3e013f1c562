//! `skep-bench volumes`: moves of a volume from the leader's machine to a worker and back, beside
//! `rsync -aHAXS` to an rsync daemon, which does not encrypt.

use std::{
    fs::{self, File},
    io::{self, Read as _},
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Context as _, ensure};
use skep_proto::prost_types::Timestamp;
use skep_testkit::{
    docker_hosts::{DockerHosts, HostProcess},
    skepd_process::SETTLE_LIMIT,
    wait::until_blocking,
};

use crate::{
    clusters::skepd_programs,
    machine::{IMAGE, Machine},
    statistics::Summary,
};

const FOLDER: &str = "docker/volumes/data/_data";
/// The size of a small file, and of a change.
const PAGE_BYTES: u64 = 4096;
/// The task has this file while it runs.
const RUNNING: &str = "running";
/// The writer looks for that file this often, so that it does not miss a short stop.
const STOP_INTERVAL: Duration = Duration::from_millis(10);

/// Measure moves of volumes.
#[derive(Debug, clap::Args)]
pub struct Volumes {
    /// The skepd to start, with skep beside it [default: the one beside this program]
    #[arg(long, value_name = "PROGRAM")]
    skepd: Option<PathBuf>,
    /// Size of the volume with two large files; 0 leaves it out
    #[arg(long, default_value_t = 2048)]
    mebibytes: u64,
    /// Number of files in the volume with small ones; 0 leaves it out
    #[arg(long, default_value_t = 200_000)]
    files: u64,
    /// Speed of the link, as tc takes it
    #[arg(long, default_value = "1gbit")]
    rate: String,
    /// How often each is measured
    #[arg(long, default_value_t = 3)]
    rounds: usize,
}

#[derive(Clone, Copy)]
struct Shape {
    files: u64,
    pages_per_file: u64,
}

/// Seconds.
struct Times {
    copy: f64,
    down: f64,
}

impl Volumes {
    /// Prints medians and ranges. Fails if a copy differs, or the swarm is disturbed.
    pub fn run(self) -> anyhow::Result<()> {
        let skepd = skepd_programs(self.skepd.as_slice())?.remove(0).canonicalize()?;
        let shapes = [Shape::large(self.mebibytes), Shape { files: self.files, pages_per_file: 1 }];
        shapes
            .into_iter()
            .filter(|shape| shape.pages() > 0)
            .try_for_each(|shape| self.measure(&skepd, shape))
    }

    fn measure(&self, skepd: &Path, shape: Shape) -> anyhow::Result<()> {
        let hosts = DockerHosts::start(2)?;
        let [leader, worker] =
            [0, 1].map(|index| Machine(&hosts.hosts()[index], skepd.parent().unwrap_or(skepd)));
        let _processes = self.prepare(skepd, leader, worker, shape)?;
        let before = leader.swarm_state()?;

        let (mut by_hand, mut moved) = (Vec::new(), Vec::new());
        for round in 0..self.rounds {
            by_hand.push(copy_by_hand(leader, worker, round)?);
            let copy = move_volume(leader, worker)?.copy;
            let folder = worker.0.lib_dir().join(FOLDER);
            let writer =
                thread::spawn(move || shape.change(&folder, Duration::from_secs_f64(copy)));
            let down = move_volume(leader, leader)?.down;
            writer.join().ok().context("the writer has panicked")??;
            let sum = format!("tar -C {FOLDER}/files --sort=name -c . | cksum");
            ensure!(leader.sh(&sum)? == worker.sh(&sum)?, "the copy differs");
            moved.push(Times { copy, down });
        }
        ensure!(before == leader.swarm_state()?, "the raft term or a node has changed");

        println!("{} files, {} MiB:", shape.files, (shape.pages() * PAGE_BYTES) >> 20);
        for (name, times) in [("rsync", by_hand), ("skep", moved)] {
            let copy = Summary::shown(times.iter().map(|times| times.copy), 1);
            let down = Summary::shown(times.iter().map(|times| times.down), 1);
            println!("  {name}: copy {copy} s, service down {down} s");
        }
        println!(
            "  peak memory: leader {}, worker {}",
            leader.memory("VmHWM")?,
            worker.memory("VmHWM")?
        );
        Ok(())
    }

    fn prepare<'m>(
        &self,
        skepd: &Path,
        leader: Machine<'m>,
        worker: Machine<'m>,
        shape: Shape,
    ) -> anyhow::Result<Vec<HostProcess>> {
        let mut processes = leader.form_swarm(skepd, &[(worker, "worker")])?;
        for machine in [leader, worker] {
            machine.0.import_busybox(IMAGE)?;
            let limit = "qdisc add dev eth0 root tbf burst 1m latency 20ms rate".split(' ');
            skep_testkit::command::run(machine.0.command("tc").args(limit).arg(&self.rate))?;
        }

        worker.sh(r"mkdir copies && printf '[copies]\npath=/var/lib/copies\nuid=0\ngid=0\nread only=no\n' > rsyncd.conf")?;
        let mut rsync = worker.0.command("rsync");
        rsync.args([
            "--daemon",
            "--no-detach",
            "--config=/var/lib/rsyncd.conf",
            "--dparam=reverselookup=no",
        ]);
        processes.push(HostProcess::spawn(&mut rsync, &worker.0.lib_dir().join("rsync.log"))?);

        leader.sh("docker volume create data")?;
        shape.fill(&leader.0.lib_dir().join(FOLDER))?;
        let check = format!(
            "skep volume pin --node self data && skep volume move --dry-run data --to {}",
            worker.0.name()
        );
        until_blocking("the reports", SETTLE_LIMIT, || leader.sh(&check))?;
        create_service(leader)?;
        Ok(processes)
    }
}

/// Creates the service `db` on the volume `data`.
fn create_service(leader: Machine<'_>) -> anyhow::Result<()> {
    leader.sh(&format!(
        "skep service create --quiet --no-resolve-image --name db --update-monitor 1ms --mount src=data,dst=/data \
         --workdir /data {IMAGE} sh -c 'trap \"rm {RUNNING}; exit\" TERM; touch {RUNNING}; sleep 9999 & wait'"
    ))?;
    Ok(())
}

/// Stops the service, copies and syncs its volume, and starts it.
fn copy_by_hand(leader: Machine<'_>, worker: Machine<'_>, round: usize) -> anyhow::Result<Times> {
    settle(leader)?;
    let started = Instant::now();
    leader.sh(&format!(
        "skep service scale --detach db=0; while test -e {FOLDER}/{RUNNING}; do sleep 0.02; done"
    ))?;
    let (copy, _) = leader.timed(&format!(
        "rsync -aHAXS {FOLDER}/ {}::copies/{round} && sync -f .",
        worker.0.addr()
    ))?;
    leader.sh("skep service scale --quiet db=1")?;
    Ok(Times { copy, down: started.elapsed().as_secs_f64() })
}

/// The copy counts from the command to the stop, with its checks.
fn move_volume(leader: Machine<'_>, to: Machine<'_>) -> anyhow::Result<Times> {
    // Deleting the old copy would slow down the disk. It goes with the machine.
    to.sh(&format!(
        "test ! -d {FOLDER} || {{ mv {FOLDER} $(mktemp -d -p .) && mkdir {FOLDER}; }}"
    ))?;
    settle(leader)?;
    let started = SystemTime::now();
    leader.sh(&format!("skep volume move --quiet data --to {}", to.0.name()))?;
    let time = |field: &str| -> anyhow::Result<SystemTime> {
        let text = leader.sh(&format!(
            "skep volume inspect -f '{{{{.LastOperation.{field}}}}}' data | tail -n 1"
        ))?;
        Ok(text.parse::<Timestamp>()?.try_into()?)
    };
    let (stopped, restarted) = (time("StoppedAt")?, time("RestartedAt")?);
    Ok(Times {
        copy: stopped.duration_since(started)?.as_secs_f64(),
        down: restarted.duration_since(stopped)?.as_secs_f64(),
    })
}

/// Flushes pending writes and reads all files, so that no measurement pays for the writes of the
/// one before, and each finds its files in the cache.
fn settle(machine: Machine<'_>) -> anyhow::Result<()> {
    machine.sh(&format!("sync -f . && tar -C {FOLDER} -c . | wc -c")).map(drop)
}

impl Shape {
    /// Two files of this size in all.
    fn large(mebibytes: u64) -> Shape {
        Shape { files: 2, pages_per_file: (mebibytes << 19) / PAGE_BYTES }
    }

    fn pages(self) -> u64 {
        self.files * self.pages_per_file
    }

    fn fill(self, folder: &Path) -> io::Result<()> {
        let random = File::open("/dev/urandom")?;
        for number in 0..self.files {
            let path = file_path(folder, number);
            path.parent().map_or(Ok(()), fs::create_dir_all)?;
            io::copy(
                &mut (&random).take(self.pages_per_file * PAGE_BYTES),
                &mut File::create(path)?,
            )?;
        }
        Ok(())
    }

    /// Changes scattered pages until the task stops: 1 % of all pages in each `period`.
    fn change(self, folder: &Path, period: Duration) -> io::Result<()> {
        const PRIME: u64 = 2_654_435_761;
        let mut random = File::open("/dev/urandom")?;
        let mut data = vec![0; PAGE_BYTES as usize];
        let (mut due, interval) = (Instant::now(), period.div_f64(self.pages() as f64 / 100.0));
        let mut page = 0;
        while folder.join(RUNNING).exists() {
            if Instant::now() < due {
                thread::sleep(due.saturating_duration_since(Instant::now()).min(STOP_INTERVAL));
                continue;
            }
            page = (page + PRIME) % self.pages();
            random.read_exact(&mut data)?;
            let file =
                File::options().write(true).open(file_path(folder, page / self.pages_per_file))?;
            file.write_all_at(&data, page % self.pages_per_file * PAGE_BYTES)?;
            due += interval;
        }
        Ok(())
    }
}

fn file_path(folder: &Path, number: u64) -> PathBuf {
    folder.join(format!("files/{}/{number}", number / 500))
}
