//! Images of real databases, with entrypoints that behave as the official ones.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use skep_testkit::{command::run, packages};
use tokio::task::block_in_place;

use crate::docker::machines::machine::Machine;

/// Where the programs of conda-forge expect their files.
const PREFIX: &str = "/opt/database";

/// Needs `programs`, `modules`, `folders`, `prefix`, `settings` and `image`. If the files are those
/// of another system, `system` is its folder. As in MySQL's official image, no locale is set.
const PACK: &str = r#"set -e; unset DOCKER_HOST; mkdir root; cd root; root=$PWD
    libraries=$({ ldd $programs $modules 2> /dev/null || true; } | grep -oP '(=> |^\t)\K/\S+' | sort -u)
    for file in $programs $modules $(realpath -s $libraries) $folders; do
        (cd "${system-}/"; cp --parents --dereference --recursive ".${file#"${system-}"}" $root)
    done
    [ -z "${system-}" ] || ln -s usr/lib usr/lib64 .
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
    /// PostgreSQL with TimescaleDB, both of Debian's unstable suite.
    Timescale,
    MariaDb,
    MySql,
}

impl Image {
    pub fn name(self) -> String {
        format!("127.0.0.1:1/{self:?}:1").to_lowercase()
    }

    pub fn is_postgres(self) -> bool {
        matches!(self, Image::Postgres | Image::NewPostgres | Image::Timescale)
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
            Image::Timescale => format!(
                r#"system={}; prefix=/usr/lib/postgresql/18 shared=$system/usr/lib/$(uname -m)-linux-gnu
                 ldd() {{ for file; do $shared/ld-linux*.so.? --library-path $shared --list $file; done | grep -o "=> $system[^ ]*"; }}
                 programs=$(echo $system$prefix/bin/{POSTGRES_PROGRAMS})
                 modules=$(echo $system$prefix/lib/{{plpgsql,dict_snowball,timescaledb*}}.so)
                 folders=$(echo $system/usr/lib*/ld-linux* $shared/ld-linux* /usr/share/postgresql /usr/share/zoneinfo/UTC)"#,
                install_timescaledb()?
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

fn all_packages() -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join("clients")
}

/// Neither Debian 12 nor conda-forge has the extension, and it needs the C library of its suite.
fn install_timescaledb() -> Option<String> {
    let unpack = |folder: &Path| {
        let mut unpack =
            Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.ci/unpack-unstable"));
        run(unpack.arg("--with-dependencies").arg(folder).arg("postgresql-18-timescaledb"))
            .map(drop)
    };
    let folder = block_in_place(|| packages::installed(&all_packages(), "timescaledb", unpack))?;
    Some(folder.display().to_string())
}

fn install(name: &str, packages: &[&str]) -> Option<String> {
    let all = all_packages();
    let folder = block_in_place(|| packages::conda_packages(&all, name, PREFIX, packages))?;
    Some(folder.display().to_string())
}
