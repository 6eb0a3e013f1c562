//! Backups of real databases that need one label: with a pause under writes, and as dumps.

use std::fs;

use skep_testkit::requirements::{missing_programs, skipped};

use super::{applications, image};
use crate::docker::machines::machine::{IMAGE, Machine, eventually};

/// The number of paused backups of each database.
const ROUNDS_VARIABLE: &str = "SKEP_TEST_PAUSES";
const ENGINE: &str = "env -u DOCKER_HOST docker";

/// A database, and the shell commands that work with it in its container.
struct Database {
    service: &'static str,
    /// Runs the SQL in `$1`.
    query: &'static str,
    /// SQL that reads the whole table, also by its index.
    check: &'static str,
}

const POSTGRES: Database = Database {
    service: "image: 127.0.0.1:1/programs:1
    command: start-postgres
    stop_signal: SIGINT
    volumes: [data:/var/lib/postgresql/data]",
    query: r#"psql -h 127.0.0.1 -qAt -v ON_ERROR_STOP=1 -c "$1""#,
    check: "vacuum analyze orders",
};
const MARIADB: Database = Database {
    service: "image: programs
    command:
      - sh
      - -ec
      - |
        [ -d /var/lib/mysql/mysql ] || mariadb-install-db --user=mysql --datadir=/var/lib/mysql --force
        echo \"alter user root@localhost identified by '$$(cat /run/secrets/root)';\" > /tmp/init
        echo 'create database if not exists shop;' >> /tmp/init
        exec mariadbd --user=mysql --datadir=/var/lib/mysql --init-file=/tmp/init
    environment: { PATH: '/usr/sbin:/usr/bin:/bin', MARIADB_ROOT_PASSWORD_FILE: /run/secrets/root }
    secrets: [root]
    volumes: [data:/var/lib/mysql]",
    query: r#"mariadb -h 127.0.0.1 -u root -pswordfish -N shop -e "$1""#,
    check: "check table orders extended",
};

struct Scene<'m> {
    machine: &'m Machine,
    database: Database,
}

impl Scene<'_> {
    fn start(machine: &Machine, database: Database) -> Scene<'_> {
        machine.start_skepd(&[]);
        machine.init();
        machine.sh("echo secret > password; skep backup repository add --password-file password /var/lib/backups");
        machine.sh("printf swordfish > root.txt");
        fs::write(machine.host().lib_dir().join("query"), database.query).unwrap();
        Scene { machine, database }
    }

    fn deploy(&self, mode: &str) {
        let file = format!(
            "services:
  db:
    {}
    restart: always
    configs: [query]
    healthcheck: {{ test: [CMD, sh, /query, select 1], interval: 1s }}
    labels: {{ skep.volume-backup: {mode} }}
volumes: {{ data: {{}} }}
configs: {{ query: {{ file: query }} }}
secrets: {{ root: {{ file: root.txt }} }}",
            self.database.service
        );
        fs::write(self.machine.host().lib_dir().join("compose.yaml"), file).unwrap();
        self.machine.sh("skep up --quiet -p shop --pull never --wait 2m");
    }

    fn query(&self, sql: &str) -> String {
        let line = format!("skep exec shop_db sh /query \"{sql}\"");
        eventually(sql, || match self.machine.try_sh(&line) {
            (0, printed) => Ok(printed),
            (_, printed) => Err(printed),
        })
    }

    /// The last row that the database has acknowledged.
    fn acknowledged(&self) -> u64 {
        self.machine.sh("skep exec shop_db tail -n 1 /tmp/acknowledged").parse().unwrap()
    }

    fn back_up_under_writes_and_restore(&self) {
        let machine = self.machine;
        self.deploy("pause");
        self.query("create table orders (id int primary key, note text)");
        let container = machine.sh(&format!("{ENGINE} ps --quiet"));
        let write = "for id in $(seq 1000000); do sh /query \"insert into orders values ($id, repeat(md5(concat($id)), 50))\" \
                     && echo $id >> /tmp/acknowledged || echo $id >> /tmp/failed; done";
        machine.sh(&format!("{ENGINE} exec --detach {container} sh -c '{write}'"));
        machine.sh_until("skep exec shop_db cat /tmp/acknowledged", "1");

        let rounds = std::env::var(ROUNDS_VARIABLE).map_or(2, |count| count.parse().unwrap());
        let mut backups = Vec::new();
        for _ in 0..rounds {
            let (rows, said) =
                (self.acknowledged(), machine.sh("skep backup run --quiet shop_data"));
            println!("{said}");
            let id = said
                .split_once("backed up as ")
                .and_then(|(_, rest)| rest.split_once(", with a pause"));
            backups.push((id.unwrap_or_else(|| panic!("{said}")).0.to_owned(), rows));
        }
        assert_eq!(machine.sh(&format!("{ENGINE} ps --quiet")), container);
        machine.sh("skep exec shop_db test ! -e /tmp/failed");
        assert_eq!(machine.sh(&format!("{ENGINE} volume ls -q | grep -c skep-transfer")), "1");

        for (id, rows) in backups {
            machine.sh(&format!("skep volume restore --quiet --stop --id {id} shop_data"));
            let checked = self.query(self.database.check);
            assert!(checked.is_empty() || checked.ends_with("OK"), "{checked}");
            let whole =
                format!("select count(*) from orders where id <= {rows} and length(note) = 1600");
            assert_eq!(self.query(&whole), rows.to_string());
        }
    }

    fn dump_drill_and_restore(&self, mode: &str) {
        self.deploy(mode);
        let rows = self.query("select count(*) from orders");
        self.machine.sh("skep backup run --quiet shop_data");
        let said = self.machine.sh("skep backup drill --quiet shop_db");
        assert!(said.contains(&format!("it has all {rows} rows of the dump's 1 tables")), "{said}");
        self.query("delete from orders");
        self.machine.sh("skep volume restore --quiet --stop shop_data");
        assert_eq!(self.query("select count(*) from orders"), rows);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn postgres_is_saved_with_a_pause_and_as_a_dump() {
    if skipped(missing_programs(
        "backups of PostgreSQL",
        &[&image::PROGRAMS[..], &["restic"]].concat(),
    )) {
        return;
    }
    let Some(machines) = Machine::start(1).await else { return };
    image::import(&machines);
    let scene = Scene::start(&machines[0], POSTGRES);
    scene.back_up_under_writes_and_restore();
    scene.dump_drill_and_restore("postgres");
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_is_saved_with_a_pause_and_as_a_dump() {
    if skipped(missing_programs("backups of MariaDB", &applications::PROGRAMS)) {
        return;
    }
    let Some(machines) = Machine::start(1).await else { return };
    machines[0].sh(&format!("unset DOCKER_HOST; {}", applications::PACK));
    let scene = Scene::start(&machines[0], MARIADB);
    scene.back_up_under_writes_and_restore();
    scene.dump_drill_and_restore("mariadb");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_task_stays_paused_after_the_limit_or_the_death_of_skepd() {
    if skipped(missing_programs("paused backups", &["restic"])) {
        return;
    }
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    machine.start_skepd(&[]);
    machine.init();
    machine.sh("echo secret > password; skep backup repository add --password-file password /var/lib/backups");
    machine.sh("echo rows > table");
    let busy = "echo rows > /data/table; exec sleep 9999";
    machine.sh(&format!(
        "skep service create --quiet --no-resolve-image --name db --mount src=data,dst=/data --mount type=bind,src=/var/lib/table,dst=/table --stop-signal KILL \
         --volume-backup pause --volume-backup-max-downtime 1s {IMAGE} sh -c '{busy}'"
    ));
    let container = machine.sh(&format!("{ENGINE} ps --quiet"));
    let is_paused = format!("{ENGINE} inspect --format '{{{{.State.Paused}}}}' {container}");
    // A single file is copied during the pause. A lease keeps it from being opened, as a disk that
    // hangs would.
    let lease = "import fcntl, os, signal, time\nsignal.signal(signal.SIGIO, signal.SIG_IGN)\n\
                 fcntl.fcntl(os.open('table', os.O_RDWR), fcntl.F_SETLEASE, fcntl.F_WRLCK)\n\
                 print('taken', flush=True)\ntime.sleep(300)";
    fs::write(machine.host().lib_dir().join("lease.py"), lease).unwrap();
    let hang = || {
        machine.sh(": > lease.log; python3 lease.py >> lease.log 2>&1 & echo $! > lease.pid");
        machine.sh_until("cat lease.log", "taken");
    };
    let end_hang = "kill $(cat lease.pid)";

    hang();
    machine.refuses("skep backup run --quiet data", 1, "need a longer pause than 1s");
    assert_eq!(machine.sh(&is_paused), "false");

    machine.sh(end_hang);
    machine.sh("skep service update --quiet --volume-backup-max-downtime 1m db");
    for by_unit in [true, false] {
        hang();
        machine.sh("skep backup run --detach data");
        machine.sh_until(&is_paused, "true");
        machine.kill_skepd();
        machine.sh(end_hang);
        if by_unit {
            machine.sh("skepd resume-tasks");
            assert_eq!(machine.sh(&is_paused), "false");
        }
        machine.start_skepd(&[]);
        machine.sh_until(&is_paused, "false");
        machine.sh_until("skep backup run --quiet data", "backed up as");
    }
    assert_eq!(machine.sh(&format!("{ENGINE} ps --quiet")), container);

    machine.sh(&format!("{ENGINE} pause {container}"));
    machine.sh("skep backup run --quiet data");
    let said = machine.sh_until("skep doctor", "db.1 is paused");
    let advice = said.lines().find(|line| line.contains("docker unpause")).unwrap();
    machine.sh(&format!("unset DOCKER_HOST; {}", &advice[advice.find("docker").unwrap()..]));
    machine.sh_until("skep doctor | grep -c task-paused", "0");
}
