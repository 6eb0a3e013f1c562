//! Backups of PostgreSQL in a repository on a real S3 server.

mod advice;
mod drills;
mod faults;
mod host_paths;
mod mounts;
mod pauses;
mod proxy;
mod rebuild;
mod released;
mod workers;

use serde_json::{Value, json};
use skep_testkit::{
    minio::Minio,
    requirements::{missing_programs, skipped},
};
use tokio::task::block_in_place;

use crate::docker::machines::machine::{IMAGE, Machine};

const ACCESS: &str = "--password-file password --env-file s3.env";
/// With the default schedule, a run at the full hour would get into the way of a test.
const PAUSED: &str = "--volume-backup pause --label skep.volume-backup.schedule=@yearly";
pub const BUCKET: &str = "backups";
const DATA: &str = "/var/lib/postgresql/data";
/// PostgreSQL starts only if a restore has kept the owner and the mode of the volume's folder.
const SERVER: &str = r#"PATH=/bin:$(ls -d /usr/lib/postgresql/*/bin | tail -n 1)
    run="/usr/bin/setpriv --reuid=65534 --regid=65534 --clear-groups"
    test -f $PGDATA/PG_VERSION || { chown 65534 $PGDATA && $run initdb --no-sync -A trust; }
    exec $run postgres -h "" -k /dev/shm"#;
pub const LOGIN: &str = "-h /dev/shm -U nobody";

pub fn is_skipped() -> bool {
    skipped(missing_programs("backups of a database", &["minio", "restic", "pg_lsclusters"]))
}

/// Starts the S3 server in the network of a machine.
pub fn start_storage(machine: &Machine) -> Minio {
    block_in_place(|| Minio::start(machine.host().network())).unwrap()
}

pub fn write(machine: &Machine, name: &str, content: &str) {
    std::fs::write(machine.host().lib_dir().join(name), content).unwrap();
}

/// Gives a machine the files of [`ACCESS`], and `restic.env` for restic by hand.
fn write_access(machine: &Machine, storage: &Minio) {
    let (keys, url) = (storage.env_file(), storage.restic_url(BUCKET));
    write(machine, "password", "correct horse\n");
    write(machine, "s3.env", &keys);
    let restic = "RESTIC_PASSWORD_FILE=/var/lib/password RESTIC_CACHE_DIR=/var/lib/cache";
    write(machine, "restic.env", &format!("set -a\n{keys}RESTIC_REPOSITORY={url} {restic}\n"));
}

fn add_repository(manager: &Machine, storage: &Minio) {
    write_access(manager, storage);
    let url = storage.restic_url(BUCKET);
    let printed = manager.sh(&format!("skep backup repository add {ACCESS} {url}"));
    assert!(printed.contains("Initialized") && !printed.contains("Warning"), "{printed}");
}

/// The service `db` of a Compose file.
pub fn database_service() -> Value {
    let mounts = super::host_paths().map(|path| format!("{path}:{path}:ro"));
    json!({
        "image": IMAGE,
        "command": ["/bin/sh", "-c", SERVER.replace('$', "$$")],
        "environment": { "PGDATA": DATA },
        "stop_signal": "SIGINT",
        "volumes": Vec::from_iter(mounts.chain([format!("data:{DATA}")])),
        "deploy": { "labels": { "skep.volume-backup": "stop" } },
    })
}

/// The folder with `psql`, which is the same on the machine and in the database's container.
pub fn postgres_programs(machine: &Machine) -> String {
    machine.sh("ls -d /usr/lib/postgresql/*/bin | tail -n 1")
}

/// A running PostgreSQL with the table `rows`.
struct Database<'m> {
    machine: &'m Machine,
    /// Runs a program in its container.
    exec: &'static str,
    programs: String,
}

impl<'m> Database<'m> {
    fn of_stack(manager: &'m Machine) -> Database<'m> {
        Database::new(manager, "skep exec shop_db")
    }

    fn new(machine: &'m Machine, exec: &'static str) -> Database<'m> {
        Database { machine, exec, programs: postgres_programs(machine) }
    }

    fn line(&self, query: &str) -> String {
        format!("{} {}/psql {LOGIN} -d postgres -qAtc \"{query}\"", self.exec, self.programs)
    }

    fn create_table(&self) {
        let create =
            self.line("create table if not exists rows (id uuid default gen_random_uuid())");
        self.machine.sh_until(&format!("{create} && echo created"), "created");
    }

    /// Adds random rows, and returns the new [digest](Self::digest).
    fn insert(&self, count: u32) -> String {
        let insert = format!("insert into rows select from generate_series(1, {count})");
        self.machine.sh(&self.line(&insert));
        self.digest()
    }

    /// Waits until it answers, and returns the number of its rows and their hash.
    fn digest(&self) -> String {
        let query =
            "select count(*), 'hash' || '=', md5(string_agg(id::text, '' order by id)) from rows";
        self.machine.sh_until(&self.line(query), "hash=")
    }
}
