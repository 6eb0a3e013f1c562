//! `skep-bench backups`: backups of a volume with a short stop, beside `restic backup` by hand.
//! Each has a repository of its own on the same S3 server.

use std::{fs, path::PathBuf, thread, time::Duration};

use anyhow::Context as _;
use skep_proto::skep::{
    BackupRun, ListBackupRunsRequest, backup_run::Kind, repository_client::RepositoryClient,
};
use skep_testkit::{
    docker_hosts::DockerHosts, minio::Minio, skepd_process::SETTLE_LIMIT, wait::until_blocking,
};
use tokio::runtime::Handle;

use crate::{
    clusters::skepd_programs,
    machine::{IMAGE, Machine},
    statistics::Summary,
    volumes::{FOLDER, PAGE_BYTES, Shape, create_service, settle},
};

/// Measure backups of volumes.
#[derive(Debug, clap::Args)]
pub struct Backups {
    /// The skepd to start, with skep beside it [default: the one beside this program]
    #[arg(long, value_name = "PROGRAM")]
    skepd: Option<PathBuf>,
    /// Size of the volume, which has two large files
    #[arg(long, default_value_t = 2048, value_parser = clap::value_parser!(u64).range(16..))]
    mebibytes: u64,
    /// Size of each change, in pages of 4 KiB. With 1, restic has to upload nearly everything again
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u64).range(1..=1024))]
    change_pages: u64,
    /// How often each is measured, after a first, full backup
    #[arg(long, default_value_t = 5)]
    rounds: usize,
}

/// One backup by Skep, and one by hand of the same data.
struct Round {
    changed_percent: f64,
    /// From the start of the run to the stop.
    copy: Duration,
    down_seconds: f64,
    upload_seconds: f64,
    by_hand_seconds: f64,
}

impl Backups {
    /// Prints medians and ranges.
    pub fn run(self) -> anyhow::Result<()> {
        let skepd = skepd_programs(self.skepd.as_slice())?.remove(0).canonicalize()?;
        let hosts = DockerHosts::start(1)?;
        let machine = Machine(&hosts.hosts()[0], skepd.parent().unwrap_or(&skepd));
        let _daemons = machine.form_swarm(&skepd, &[])?;
        let storage = Minio::start(machine.0.network())?;
        let shape = Shape::large(self.mebibytes);
        prepare(machine, &storage, shape)?;

        let first = self.measure(machine, shape, None)?;
        let mut rounds: Vec<Round> = Vec::new();
        for _ in 0..self.rounds {
            let period = rounds.last().unwrap_or(&first).copy;
            rounds.push(self.measure(machine, shape, Some(period))?);
        }
        println!("{} MiB, {}", self.mebibytes, machine.sh("restic version")?);
        println!(
            "  first backup: service down {:.1} s, upload {:.1} s, by hand {:.1} s",
            first.down_seconds, first.upload_seconds, first.by_hand_seconds
        );
        let shown = |value: fn(&Round) -> f64| Summary::shown(rounds.iter().map(value), 2);
        println!("  changed: {} %", shown(|round| round.changed_percent));
        println!("  service down: {} s", shown(|round| round.down_seconds));
        println!("  upload: {} s", shown(|round| round.upload_seconds));
        println!("  by hand: {} s", shown(|round| round.by_hand_seconds));
        println!("  ratio: {}", shown(|round| round.upload_seconds / round.by_hand_seconds));
        Ok(())
    }

    /// The data changes until the stop, by 1 % in each `period`. So the stop has the last changes
    /// to find, as with a database.
    fn measure(
        &self,
        machine: Machine<'_>,
        shape: Shape,
        period: Option<Duration>,
    ) -> anyhow::Result<Round> {
        settle(machine)?;
        let (folder, pages) = (machine.0.lib_dir().join(FOLDER), self.change_pages);
        let writer =
            period.map(|period| thread::spawn(move || shape.change(&folder, period, pages)));
        machine.sh("skep backup run --quiet data")?;
        let changed = match writer {
            Some(writer) => writer.join().ok().context("the writer has panicked")??,
            None => 0,
        };
        let run = newest_run(machine)?;
        let backup = run.volumes.first().and_then(|volume| volume.backup.as_ref());
        let stopped_at = backup.context("the run has no backup")?.created_at;
        settle(machine)?;
        let (by_hand_seconds, _) = machine
            .timed(&format!(". ./restic.env; cd {FOLDER}/.. && restic backup --quiet _data"))?;
        Ok(Round {
            changed_percent: (changed * PAGE_BYTES * 100) as f64 / (self.mebibytes << 20) as f64,
            copy: Duration::from_secs(stopped_at.abs_diff(run.started_at).max(1)),
            down_seconds: run.downtime_millis as f64 / 1000.0,
            upload_seconds: run.upload_millis as f64 / 1000.0,
            by_hand_seconds,
        })
    }
}

fn prepare(machine: Machine<'_>, storage: &Minio, shape: Shape) -> anyhow::Result<()> {
    let (files, keys) = (machine.0.lib_dir(), storage.env_file());
    let restic = format!(
        "set -a\n{keys}RESTIC_REPOSITORY={}\nRESTIC_PASSWORD_FILE=/var/lib/password\nRESTIC_CACHE_DIR=/var/lib/cache\n",
        storage.restic_url("by-hand")
    );
    fs::write(files.join("restic.env"), restic)?;
    fs::write(files.join("s3.env"), keys)?;
    fs::write(files.join("password"), "benchmark")?;
    machine.0.import_busybox(IMAGE)?;
    machine.sh("docker volume create data")?;
    shape.fill(&files.join(FOLDER))?;
    until_blocking("the reports", SETTLE_LIMIT, || machine.sh("skep volume pin --node self data"))?;
    create_service(machine, "--label skep.volume-backup=stop")?;
    machine.sh(&format!(
        "skep backup repository add --password-file password --env-file s3.env {} && \
         . ./restic.env && restic init",
        storage.restic_url("skep")
    ))?;
    Ok(())
}

fn newest_run(machine: Machine<'_>) -> anyhow::Result<BackupRun> {
    let socket = machine.0.run_dir().join("skep/control.sock");
    let reply = Handle::current().block_on(async {
        let mut client = RepositoryClient::new(skep_ca::connect::unix(&socket));
        anyhow::Ok(client.list_backup_runs(ListBackupRunsRequest {}).await?)
    })?;
    let newest = reply.into_inner().runs.into_iter().rfind(|run| run.kind() == Kind::Volumes);
    newest.context("the leader has no record of the backup")
}
