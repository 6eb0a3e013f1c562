//! An image with this machine's nginx, PostgreSQL, Redis, SQLite and curl.

use std::{fs, path::Path};

use crate::docker::machines::machine::Machine;

pub const IMAGE: &str = "127.0.0.1:1/programs:1";
pub const PROGRAMS: [&str; 6] =
    ["nginx", "pg_lsclusters", "redis-server", "redis-cli", "sqlite3", "curl"];

/// Like the official image, it runs the init scripts only for a new database.
const START_POSTGRES: &str = r#"#!/bin/sh -e
if [ "$(id -u)" = 0 ]; then
    chown -R postgres "$PGDATA" && chmod 700 "$PGDATA"
    exec start-stop-daemon --start --chuid postgres --pidfile /none --startas "$0"
fi
if ! [ -s "$PGDATA/PG_VERSION" ]; then
    initdb --no-sync --auth trust --locale C
    echo host all all all trust >> "$PGDATA/pg_hba.conf"
    for script in /docker-entrypoint-initdb.d/*.sql; do
        [ ! -e "$script" ] || postgres --single postgres < "$script"
    done
fi
exec postgres -h 0.0.0.0 -k /tmp
"#;

const PACK: &str = r#"set -e; mkdir root; cd root; postgres=$(ls -d /usr/lib/postgresql/* | tail -n 1)
    programs="$(which nginx redis-server redis-cli sqlite3 curl) $(echo $postgres/bin/{initdb,postgres,psql,pg_isready,pg_dump,pg_dumpall})"
    modules=$(echo $postgres/lib/{plpgsql,dict_snowball,amcheck}.so)
    libraries=$(ldd $programs $modules | grep -oP '(=> |^\t)\K/\S+' | sort -u)
    cp --parents --dereference --recursive $programs $modules $libraries /usr/share/postgresql .
    mkdir -p bin etc tmp run var/{log,lib}/nginx var/lib/postgresql/data usr/share/{nginx/html,zoneinfo}
    chmod 1777 tmp; cp /bin/busybox bin/
    for name in $(/bin/busybox --list); do [ -e bin/$name ] || ln -s busybox bin/$name; done
    ln -s $postgres/bin/{initdb,postgres,psql,pg_isready,pg_dump,pg_dumpall} bin/
    printf '%s\n' root:x:0:0::/:/bin/sh postgres:x:70:70::/:/bin/sh nobody:x:99:99::/:/bin/sh > etc/passwd
    printf '%s\n' root:x:0: postgres:x:70: nogroup:x:99: > etc/group
    echo 'from the image' > usr/share/nginx/html/default.html
    install ../start-postgres bin/
    tar -cf ../programs.tar .; cd ..; rm -r root"#;

/// Gives each machine the image.
pub fn import(machines: &[Machine]) {
    let folder = machines[0].host().lib_dir();
    fs::write(folder.join("start-postgres"), START_POSTGRES).unwrap();
    machines[0].sh(PACK);
    let archive = folder.join("programs.tar");
    machines.iter().for_each(|machine| import_archive(machine, &archive));
    fs::remove_file(archive).unwrap();
}

fn import_archive(machine: &Machine, archive: &Path) {
    let variables =
        "ENV PATH=/bin:/usr/bin:/usr/sbin PGUSER=postgres PGDATA=/var/lib/postgresql/data";
    machine.engine_docker(&["import", "-c", variables, archive.to_str().unwrap(), IMAGE]).unwrap();
}
