//! `skep-bench backups`: backups of PostgreSQL under writes, with a pause, with a stop, and with
//! restic by hand. After the backups of each method its machine is lost, and the next one restores.

use std::{
    fs,
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, ensure};
use skep_proto::skep::{
    BackupRun, ListBackupRunsRequest, backup_run::Kind, repository_client::RepositoryClient,
};
use skep_testkit::{
    docker_hosts::{DockerHosts, HostProcess},
    minio::Minio,
    wait::until_blocking,
};
use tokio::runtime::Handle;

use crate::{
    clusters::skepd_programs,
    machine::{IMAGE, Machine},
    statistics::Summary,
};

const FOLDER: &str = "docker/volumes/data/_data";
const ACCESS: &str = "--password-file password --env-file s3.env";
/// Enough for the recovery of 10 GiB on a slow disk.
const START_TIMEOUT: Duration = Duration::from_secs(600);
/// The size of pgbench's tables for each unit of its scale.
const SCALE_MEBIBYTES: u64 = 15;
/// The busybox image runs the PostgreSQL of this machine.
const HOST_PATHS: [&str; 4] = ["/usr", "/lib", "/lib64", "/etc/passwd"];
/// The database. While the volume has the file `load`, a client changes 50 scattered rows a second.
const SERVER: &str = r#"PATH=/bin:$(ls -d /usr/lib/postgresql/*/bin | tail -n 1)
run="/usr/bin/setpriv --reuid=65534 --regid=65534 --clear-groups"
test -d /data/pg || { chown 65534 /data && $run initdb --no-sync -A trust /data/pg; }
while sleep 1; do test -e /data/load && pgbench -n -N -R 50 -T 99999; done &
exec $run postgres -D /data/pg -h "" -k /dev/shm"#;
const LOGIN: &str = "-e PGHOST=/dev/shm -e PGUSER=nobody -e PGDATABASE=postgres";

/// Measure backups of a database.
#[derive(Debug, clap::Args)]
pub struct Backups {
    /// The skepd to start, with skep beside it [default: the one beside this program]
    #[arg(long, value_name = "PROGRAM")]
    skepd: Option<PathBuf>,
    /// Size of the tables; the log of the database adds up to 1 GiB
    #[arg(long, default_value_t = 1024, value_parser = clap::value_parser!(u64).range(16..))]
    mebibytes: u64,
    /// Time of writes between two backups
    #[arg(long, default_value = "10s", value_parser = humantime::parse_duration)]
    interval: Duration,
    /// How often each is measured, after a first, full backup
    #[arg(long, default_value_t = 5)]
    rounds: usize,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Method {
    Pause,
    Stop,
    ByHand,
}

/// The measured cost of one backup.
struct Round {
    /// How long the database did not answer.
    down_seconds: f64,
    total_seconds: f64,
    /// The bytes that the database has logged since the previous backup. Its log contains each
    /// changed page once.
    changed_bytes: u64,
    /// By `skepd` and restic, also from the cache and through pipes.
    read_bytes: u64,
    written_bytes: u64,
    uploaded_bytes: u64,
}

/// The machine that has the database.
struct Server<'m> {
    machine: Machine<'m>,
    storage: &'m Minio,
}

impl Backups {
    /// Prints medians and ranges.
    pub fn run(self) -> anyhow::Result<()> {
        let skepd = skepd_programs(self.skepd.as_slice())?.remove(0).canonicalize()?;
        let hosts = DockerHosts::start(4)?;
        let storage = Minio::start(hosts.hosts()[3].network())?;
        let programs = skepd.parent().unwrap_or(&skepd);
        let servers =
            hosts.hosts().iter().map(|host| Server::new(Machine(host, programs), &storage));
        let servers = servers.collect::<anyhow::Result<Vec<_>>>()?;
        let mut daemons = servers[0].machine.form_swarm(&skepd, &[])?;
        servers[0].create_database(self.mebibytes)?;

        let methods = [Method::Pause, Method::Stop, Method::ByHand];
        for (method, pair) in methods.into_iter().zip(servers.windows(2)) {
            self.measure(&pair[0], method)?;
            daemons.clear();
            pair[0].lose()?;
            let began = Instant::now();
            daemons.extend(pair[1].restore(method, &skepd)?);
            println!("  from a lost machine to an answer: {:.1} s", began.elapsed().as_secs_f64());

            // A restore watches the new task for some seconds, and refuses a backup meanwhile.
            if method != Method::ByHand {
                let back_up = || pair[1].machine.sh("skep backup run --quiet data");
                until_blocking("the end of the restore", START_TIMEOUT, back_up)?;
            }
        }
        Ok(())
    }

    fn measure(&self, server: &Server<'_>, method: Method) -> anyhow::Result<()> {
        let machine = server.machine;
        let label = format!("{method:?}").to_lowercase().replace("byhand", "off");
        machine.sh(&format!(
            "skep service update --quiet --label-add skep.volume-backup={label} db"
        ))?;
        let mut logged = server.logged_bytes()?;
        let first = server.back_up(method, &mut logged)?;
        let mut rounds = Vec::new();
        for _ in 0..self.rounds {
            thread::sleep(self.interval);
            rounds.push(server.back_up(method, &mut logged)?);
        }
        machine.sh("skep backup run --quiet --swarm")?;

        // `du` fails if the running database removes a file, but still prints the sum.
        let size = machine.sh(&format!("(du -sm {FOLDER} || true) | cut -f 1"))?;
        println!("{method:?}, a volume of {size} MiB, {}", machine.sh("restic version")?);
        let row = |name: &str, digits: usize, value: &dyn Fn(&Round) -> f64| {
            let later = Summary::shown(rounds.iter().map(value), digits);
            println!("  {name}: first {:.digits$}, then {later}", value(&first));
        };
        let mebibytes = |bytes: u64| bytes as f64 / f64::from(1 << 20);
        row("paused or stopped, s", 2, &|round| round.down_seconds);
        row("whole backup, s", 1, &|round| round.total_seconds);
        row("changed, MiB", 0, &|round| mebibytes(round.changed_bytes));
        row("read, MiB", 0, &|round| mebibytes(round.read_bytes));
        row("written, MiB", 0, &|round| mebibytes(round.written_bytes));
        row("uploaded, MiB", 0, &|round| mebibytes(round.uploaded_bytes));
        Ok(())
    }
}

impl<'m> Server<'m> {
    fn new(machine: Machine<'m>, storage: &'m Minio) -> anyhow::Result<Server<'m>> {
        let (files, keys) = (machine.0.lib_dir(), storage.env_file());
        let restic = format!(
            "set -a\n{keys}RESTIC_REPOSITORY={}\nRESTIC_PASSWORD_FILE=/var/lib/password\nRESTIC_CACHE_DIR=/var/lib/cache\n",
            storage.restic_url("by-hand")
        );
        fs::write(files.join("restic.env"), restic)?;
        fs::write(files.join("s3.env"), keys)?;
        fs::write(files.join("password"), "benchmark")?;
        machine.0.import_busybox(IMAGE)?;
        Ok(Server { machine, storage })
    }

    /// The options and the command that `docker run` and `skep service create` have in common.
    fn container() -> String {
        let paths = HOST_PATHS.into_iter().filter(|path| Path::new(path).exists());
        let mounts: String =
            paths.map(|path| format!("--mount type=bind,src={path},dst={path},ro ")).collect();
        format!(
            "--stop-signal INT --mount src=data,dst=/data {mounts}{LOGIN} {IMAGE} sh -c '{SERVER}'"
        )
    }

    fn create_database(&self, mebibytes: u64) -> anyhow::Result<()> {
        self.machine.sh(&format!(
            "skep service create --quiet --no-resolve-image --name db --sticky --update-monitor 1ms \
             --stop-grace-period 10m {}",
            Server::container()
        ))?;
        self.wait_for("select 1")?;
        self.exec(&format!("pgbench -q -i -I dtGvp -s {} 2>&1", mebibytes / SCALE_MEBIBYTES))?;
        self.wait_for("checkpoint")?;
        self.machine.sh(&format!(
            "touch {FOLDER}/load && skep backup repository add {ACCESS} {} && . ./restic.env && restic init",
            self.storage.restic_url("skep")
        ))?;
        Ok(())
    }

    /// Runs a program of PostgreSQL in the container.
    fn exec(&self, line: &str) -> anyhow::Result<String> {
        let programs = "$(ls -d /usr/lib/postgresql/*/bin | tail -n 1)";
        self.machine.sh(&format!("docker exec $(docker ps --quiet) {programs}/{line}"))
    }

    /// The first answer to a query.
    fn wait_for(&self, query: &str) -> anyhow::Result<String> {
        let ask = || self.exec(&format!("psql -Atc \"{query}\""));
        Ok(until_blocking("the database", START_TIMEOUT, ask)?)
    }

    fn logged_bytes(&self) -> anyhow::Result<u64> {
        Ok(self.wait_for("select pg_current_wal_lsn() - '0/0'")?.parse()?)
    }

    fn back_up(&self, method: Method, logged: &mut u64) -> anyhow::Result<Round> {
        let machine = self.machine;
        let (stored_before, logged_now) = (self.stored_bytes(method)?, self.logged_bytes()?);
        let began = Instant::now();
        let (down_seconds, [read_bytes, written_bytes]) = if method == Method::ByHand {
            let counters = machine.sh(&format!(
                "skep service scale --quiet db=0 > /dev/null; . ./restic.env; cd {FOLDER}/.. && \
                 restic backup --quiet _data && cat /proc/$$/io && skep service scale --detach db=1"
            ))?;
            self.wait_for("select 1")?;
            (began.elapsed().as_secs_f64(), read_and_written(&counters)?)
        } else {
            // A process takes over the counters of each child that has ended, such as restic.
            let counters = || read_and_written(&machine.sh("cat /proc/$(pgrep -x skepd)/io")?);
            let before = counters()?;
            machine.sh("skep backup run --quiet data")?;
            let after = counters()?;
            let down_seconds = newest_run(machine)?.downtime_millis as f64 / 1000.0;
            (down_seconds, [after[0] - before[0], after[1] - before[1]])
        };
        Ok(Round {
            down_seconds,
            total_seconds: began.elapsed().as_secs_f64(),
            changed_bytes: logged_now - std::mem::replace(logged, logged_now),
            read_bytes,
            written_bytes,
            uploaded_bytes: self.stored_bytes(method)?.saturating_sub(stored_before),
        })
    }

    fn stored_bytes(&self, method: Method) -> anyhow::Result<u64> {
        let bucket = if method == Method::ByHand { "by-hand" } else { "skep" };
        let folder = self.storage.bucket_folder(bucket);
        Ok(self.machine.sh(&format!("du -sb '{}' | cut -f 1", folder.display()))?.parse()?)
    }

    /// Simulates the loss of the server: kills it and deletes its volumes, which also frees disk
    /// space for the next machine.
    fn lose(&self) -> anyhow::Result<()> {
        self.machine.0.kill()?;
        Ok(fs::remove_dir_all(self.machine.0.lib_dir().join("docker/volumes"))?)
    }

    /// Does what the manual says for a new machine, until the database has its rows.
    fn restore(&self, method: Method, skepd: &Path) -> anyhow::Result<Option<HostProcess>> {
        let machine = self.machine;
        let mut daemon = None;
        if method == Method::ByHand {
            machine.sh(&format!(
                "docker volume create data && . ./restic.env && \
                 restic restore --quiet latest --target {FOLDER}/.. && docker run --detach {}",
                Server::container()
            ))?;
        } else {
            daemon = Some(machine.start_skepd(skepd)?);
            until_blocking("skepd to answer", START_TIMEOUT, || machine.sh("skep status"))?;
            machine.sh(&format!(
                "skep backup restore --new-machines --advertise-addr {} --repository {} {ACCESS}",
                machine.0.addr(),
                self.storage.restic_url("skep")
            ))?;
            // The restore is refused until the engine has joined.
            let restore = || machine.sh("skep volume restore --all --yes --quiet --detach");
            until_blocking("the restore", START_TIMEOUT, restore)?;
        }
        let rows: u64 = self.wait_for("select count(*) from pgbench_history")?.parse()?;
        ensure!(rows > 0, "the restored database has none of the writes");
        Ok(daemon)
    }
}

/// Parses the bytes that a process has read and written from the text of `/proc/PID/io`.
fn read_and_written(counters: &str) -> anyhow::Result<[u64; 2]> {
    let field = |name: &str| -> anyhow::Result<u64> {
        let value = counters.lines().find_map(|line| line.strip_prefix(name));
        Ok(value.context("the kernel does not count I/O")?.trim().parse()?)
    };
    Ok([field("rchar:")?, field("write_bytes:")?])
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
