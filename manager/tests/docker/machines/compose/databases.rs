//! Backups of real databases that need one label: with a pause under writes, and as dumps.

use std::fs;

use skep_testkit::requirements::{missing_programs, skipped};

use super::{applications, image};
use crate::docker::machines::machine::{Machine, eventually};

/// The number of paused backups of each database. For 100, run
/// `SKEP_TEST_PAUSES=100 cargo test --workspace --test processes is_saved_with_a_pause`.
const ROUNDS_VARIABLE: &str = "SKEP_TEST_PAUSES";
const ENGINE: &str = "env -u DOCKER_HOST docker";

/// A database, and the shell commands that work with it in its container.
struct Database {
    service: &'static str,
    /// Runs the SQL in `$1`.
    query: &'static str,
    /// SQL for 1,600 characters of text.
    note: &'static str,
    /// SQL for the database's own check of the table and its index. Its output ends with `ok`.
    check: &'static str,
}

const POSTGRES: Database = Database {
    service: "image: 127.0.0.1:1/programs:1
    command: start-postgres
    stop_signal: SIGINT
    volumes: [data:/var/lib/postgresql/data]",
    query: r#"psql -h 127.0.0.1 -qAt -v ON_ERROR_STOP=1 -c "$1""#,
    note: "repeat(md5(concat($id)), 50)",
    check: "create extension amcheck; select bt_index_check('orders_pkey', true); \
            select coalesce(min(msg), 'ok') from verify_heapam('orders')",
};
const SQLITE: Database = Database {
    service: "image: 127.0.0.1:1/programs:1
    command: [sh, -c, 'sqlite3 /data/shop.db \"pragma journal_mode=wal\" && exec sleep 99999']
    stop_signal: SIGKILL
    volumes: [data:/data]",
    query: r#"sqlite3 -bail -cmd '.timeout 60000' /data/shop.db "$1""#,
    note: "hex(randomblob(800))",
    check: "pragma integrity_check",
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
    note: "repeat(md5(concat($id)), 50)",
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
    labels: {{ skep.volume-backup: {mode}, skep.volume-backup.schedule: '@yearly' }}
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
        let write = format!(
            "for id in $(seq 1000000); do sh /query \"insert into orders values ($id, {})\" \
             && echo $id >> /tmp/acknowledged || echo $id >> /tmp/failed; done",
            self.database.note
        );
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
            machine.sh(&format!("skep volume restore --quiet --yes --stop --id {id} shop_data"));
            let checked = self.query(self.database.check);
            assert!(checked.to_lowercase().ends_with("ok"), "{checked}");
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
        assert!(said.contains(&format!("it has all {rows} rows of the dump's 1 table")), "{said}");
        self.query("delete from orders");
        self.machine.sh("skep volume restore --quiet --yes --stop shop_data");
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
async fn sqlite_is_saved_with_a_pause() {
    let programs = [&image::PROGRAMS[..], &["restic"]].concat();
    if skipped(missing_programs("backups of SQLite", &programs)) {
        return;
    }
    let Some(machines) = Machine::start(1).await else { return };
    image::import(&machines);
    Scene::start(&machines[0], SQLITE).back_up_under_writes_and_restore();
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
