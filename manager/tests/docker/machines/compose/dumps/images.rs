//! Images of real databases, with entrypoints that behave as the official ones.

use std::{fs, path::Path};

use skep_testkit::packages;
use tokio::task::block_in_place;

use crate::docker::machines::machine::Machine;

/// Where the programs of conda-forge expect their files.
const PREFIX: &str = "/opt/database";

/// Needs `programs`, `modules`, `folders`, `prefix`, `settings` and `image`. As in MySQL's official
/// image, no locale is set.
const PACK: &str = r#"set -e; unset DOCKER_HOST; mkdir root; cd root
    libraries=$({ ldd $programs $modules 2> /dev/null || true; } | grep -oP '(=> |^\t)\K/\S+' | sort -u)
    cp --parents --dereference --recursive $programs $modules $(realpath -s $libraries) $folders .
    mkdir -p bin etc opt tmp run/mysqld var/lib/mysql; chmod 1777 tmp run/mysqld; cp /bin/busybox bin/
    for name in $(/bin/busybox --list); do [ -e bin/$name ] || ln -s busybox bin/$name; done
    ln -s $prefix opt/database; install ../start bin/; chmod -R a+rX .
    printf '%s\n' root:x:0:0::/:/bin/sh db:x:999:999::/:/bin/sh > etc/passwd
    printf '%s\n' root:x:0: db:x:999: > etc/group
    tar -c . | docker import -c 'ENTRYPOINT ["/bin/start"]' -c "$settings" \
        -c "ENV PATH=/bin:/opt/database/bin:/usr/sbin PGDATA=/var/lib/postgresql/data" - $image
    cd ..; rm -r root"#;

const POSTGRES_PROGRAMS: &str =
    "{initdb,postgres,pg_ctl,psql,pg_isready,pg_dump,pg_dumpall,createdb,dropdb}";
const POSTGRES_MODULES: &str = "{plpgsql,dict_snowball,unaccent,pg_trgm,utf8_and_iso8859_1}.so";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Image {
    /// The version of this machine's distribution.
    Postgres,
    /// A later major version.
    NewPostgres,
    MariaDb,
    MySql,
}

impl Image {
    pub fn name(self) -> String {
        format!("127.0.0.1:1/{self:?}:1").to_lowercase()
    }

    pub fn is_postgres(self) -> bool {
        matches!(self, Image::Postgres | Image::NewPostgres)
    }

    /// Gives the machine the image. Returns `None` if its programs cannot be installed.
    pub fn import(self, machine: &Machine) -> Option<()> {
        let files = match self {
            Image::Postgres => format!(
                "prefix=$(ls -d /usr/lib/postgresql/* | tail -n 1)
                 programs=$(echo $prefix/bin/{POSTGRES_PROGRAMS}) modules=$(echo $prefix/lib/{POSTGRES_MODULES})
                 folders='/usr/share/postgresql /usr/share/zoneinfo/UTC'"
            ),
            Image::NewPostgres => format!(
                "prefix={}
                 programs=$(echo $prefix/bin/{POSTGRES_PROGRAMS}) modules=$(echo $prefix/lib/{POSTGRES_MODULES})
                 folders=$prefix/share",
                install("postgresql-18", &["postgresql=18"])?
            ),
            Image::MariaDb => "prefix=/usr folders=/usr/share/mysql programs=$(which mariadbd mariadb \
                 mariadb-dump mariadb-install-db my_print_defaults resolveip)"
                .to_owned(),
            Image::MySql => format!(
                "prefix={}; programs=$(echo $prefix/bin/{{mysqld,mysql,mysqldump}})
                 modules=$(echo $prefix/lib/plugin/component_reference_cache.so) folders=$prefix/share/mysql",
                install("mysql-8.4", &["mysql-server=8.4", "mysql-client=8.4"])?
            ),
        };

        let (start, settings) = if self.is_postgres() {
            (include_str!("start-postgres.sh"), "STOPSIGNAL SIGINT")
        } else {
            (include_str!("start-mysql.sh"), "STOPSIGNAL SIGTERM")
        };
        fs::write(machine.host().lib_dir().join("start"), start).unwrap();
        machine.sh(&format!("{files}\nimage={} settings='{settings}'\n{PACK}", self.name()));
        Some(())
    }
}

fn install(name: &str, packages: &[&str]) -> Option<String> {
    let all = Path::new(env!("CARGO_TARGET_TMPDIR")).join("clients");
    let folder = block_in_place(|| packages::conda_packages(&all, name, PREFIX, packages))?;
    Some(folder.display().to_string())
}
