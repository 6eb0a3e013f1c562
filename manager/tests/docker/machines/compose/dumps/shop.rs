//! A project with one database, on a machine with a repository.

use std::fs;

use skep_objects::backups::databases::Database;
use skep_testkit::requirements::{missing_programs, skipped};

use super::images::Image;
use crate::docker::machines::machine::{IMAGE, Machine};

pub const ROOT_PASSWORD: &str = "MYSQL_ROOT_PASSWORD: swordfish";
pub const RESTORE: &str = "skep volume restore --quiet --yes --stop shop_data";

pub struct Shop {
    machines: Vec<Machine>,
    pub image: Image,
    /// The value of `POSTGRES_PASSWORD`.
    pub postgres_password: &'static str,
    /// The value of `MYSQL_PASSWORD`.
    pub mysql_password: &'static str,
}

impl Shop {
    /// The init script creates the table `seed`, and runs `more_init`.
    pub async fn start(image: Image, more_init: &str) -> Option<Shop> {
        let programs = ["restic", "pg_lsclusters", "mariadbd"];
        if skipped(missing_programs("dumps of databases", &programs)) {
            return None;
        }
        let shop = Shop {
            machines: Machine::start(1).await?,
            image,
            postgres_password: "swordfish",
            mysql_password: "app",
        };
        let machine = shop.machine();
        image.import(machine)?;
        machine.start_skepd(&[]);
        machine.init();
        machine.sh("echo secret > password; skep backup repository add --password-file password /var/lib/backups");

        shop.write("init.sql", &format!("create table seed (id int); {more_init}"));
        Some(shop)
    }

    pub fn machine(&self) -> &Machine {
        &self.machines[0]
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.machine().host().lib_dir().join(name), text).unwrap();
        self.machine().sh(&format!("chmod 644 {name}"));
    }

    /// `variables` are further entries of the environment, and `labels` those of the labels.
    pub fn write_file(&self, variables: &str, labels: &str) {
        let (kind, path, check) = match self.image {
            Image::Postgres | Image::NewPostgres | Image::Timescale => {
                ("postgres", "postgresql/data", "pg_isready -h 127.0.0.1")
            }
            Image::MariaDb => (
                "mariadb",
                "mysql",
                "mariadb --defaults-extra-file=/var/lib/mysql/.my-healthcheck.cnf -Ne 'select @@skip_networking' | grep 0",
            ),
            Image::MySql => ("mysql", "mysql", "mysql -h 127.0.0.1 -u app -papp -e 'do 0'"),
        };
        let Shop { postgres_password, mysql_password, .. } = self;
        let file = format!(
            "name: shop
services:
  web: {{ image: {IMAGE}, command: sleep 9999, stop_signal: KILL, restart: always }}
  db:
    image: {}
    restart: always
    environment: {{ POSTGRES_USER: admin, POSTGRES_PASSWORD: {postgres_password:?}, POSTGRES_DB: shop,
      MYSQL_DATABASE: shop, MYSQL_USER: app, MYSQL_PASSWORD: {mysql_password:?}, {variables} }}
    volumes: [data:/var/lib/{path}, ./init.sql:/docker-entrypoint-initdb.d/init.sql:ro]
    healthcheck: {{ test: \"{check}\", interval: 1s, retries: 60 }}
    labels: {{ skep.volume-backup: {kind}, skep.volume-backup.schedule: '@yearly', {labels} }}
volumes: {{ data: {{}} }}",
            self.image.name()
        );
        self.write("compose.yaml", &file);
    }

    pub fn deploy(&self, variables: &str) {
        self.write_file(variables, "");
        self.up();
    }

    pub fn up(&self) {
        self.machine().sh("skep up --quiet --pull never --wait 4m");
    }

    /// Runs SQL with the login that the dump has.
    pub fn sql(&self, sql: &str) -> String {
        let call = if self.image.is_postgres() {
            Database::Postgres.command("client -v ON_ERROR_STOP=1 -d shop")
        } else {
            Database::MySql.command("client --comments --binary-mode shop")
        };
        self.write("client.sh", &call);
        self.write("input.sql", sql);
        self.machine().sh(r#"skep exec -i shop_db sh -c "$(cat client.sh)" < input.sql"#)
    }

    /// Runs SQL as the application's user, over the network.
    pub fn sql_of_application(&self, sql: &str) -> String {
        let client = match self.image {
            Image::Postgres | Image::NewPostgres | Image::Timescale => {
                "PGPASSWORD=app psql -At -h $(hostname -i | cut -d\" \" -f1) -U app shop -c"
            }
            Image::MariaDb => "MYSQL_PWD=app mariadb -h 127.0.0.1 -u app shop -Ne",
            Image::MySql => "MYSQL_PWD=app mysql -h 127.0.0.1 -u app shop -Ne",
        };
        self.machine().sh(&format!("skep exec shop_db sh -c '{client} \"{sql}\"'"))
    }

    /// Makes a backup, and writes its dump to a file. Leaves out the lines that differ between two
    /// dumps of the same database: random keys, and the salt of the password that the image sets.
    pub fn back_up_to(&self, file: &str) {
        self.machine().sh(&format!(
            r"set -e; skep backup run --quiet shop_data; skep volume restore --quiet shop_data > {file}
              sed -i '/^\\\(un\)\?restrict /d; /^CREATE USER IF NOT EXISTS .root.@/d' {file}"
        ));
    }

    /// Restores the newest backup, and returns what the command has printed.
    pub fn restore(&self, options: &str) -> String {
        let printed = self.machine().sh(&format!("{RESTORE} {options}"));
        self.wait_until_healthy();
        printed
    }

    pub fn wait_until_healthy(&self) {
        self.machine().sh_until("env -u DOCKER_HOST docker ps --filter name=shop_db", "(healthy)");
    }

    pub fn verdict(&self) -> String {
        let status = "skep backup status --format '{{.Name}}={{.Status}}'";
        self.machine().sh(&format!("{status} | sed -n s/^shop_data=//p"))
    }
}
