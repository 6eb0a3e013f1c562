//! RabbitMQ, MariaDB, PHP and Node go from Compose to Skep and back, and keep all their data.

use std::{fs, slice};

use skep_testkit::requirements::{missing_programs, skipped};

use super::reboot;
use crate::docker::machines::machine::{Machine, eventually};

pub const PROGRAMS: [&str; 7] =
    ["rabbitmq-server", "mariadbd", "php", "node", "docker-compose", "docker-registry", "restic"];
const COMPOSE: &str = "cd shop && env -u DOCKER_HOST docker-compose --progress quiet";
const SKEP: &str = "cd shop && skep";

/// The programs of this machine in one layer. The images differ only in their `VOLUME`.
pub const PACK: &str = r#"set -e; mkdir root; cd root
    programs="$(which php node mariadb mariadbd mariadb-dump mariadb-install-db my_print_defaults resolveip)"
    modules="$(echo /usr/lib/php/2*/{mysqlnd,mysqli}.so /usr/lib/erlang/{erts-*/bin/*,lib/*/priv/lib/*.so})"
    libraries=$({ ldd $programs $modules 2> /dev/null || true; } | grep -oP '(=> |^\t)\K/\S+' | sort -u)
    cp --parents --dereference $programs $modules $libraries .
    for folder in /usr/lib/{erlang,rabbitmq} /usr/share/{mysql,mariadb,nodejs,zoneinfo/UTC}; do
        [ ! -e $folder ] || cp --parents --archive --no-clobber $folder . || true
    done
    mkdir -p bin etc tmp html run/mysqld var/log/rabbitmq var/lib/{mysql,rabbitmq}
    chmod 1777 tmp run/mysqld; cp /bin/busybox bin/
    for name in $(/bin/busybox --list); do [ -e bin/$name ] || ln -s busybox bin/$name; done
    ln -s /usr/lib/erlang/bin/erl bin/
    printf '%s\n' root:x:0:0::/:/bin/sh www-data:x:33:33::/:/bin/sh mysql:x:999:999::/:/bin/sh > etc/passwd
    printf '%s\n' root:x:0: www-data:x:33: mysql:x:999: > etc/group
    chown 33:33 html
    tar -c . | docker import -c 'ENV LANG=C.UTF-8' \
        -c "ENV PATH=/bin:/usr/bin:/usr/sbin:/usr/lib/rabbitmq/bin:$(dirname $(which node))" - programs
    cd ..; rm -r root"#;
const IMAGES: [(&str, &str); 4] =
    [("queue", "/var/lib/rabbitmq"), ("db", "/var/lib/mysql"), ("blog", "/html"), ("api", "/data")];

const PROJECT: &str = r#"
x-all: &all
  restart: always
  init: true
  labels: { skep.volume-backup: stop }
  deploy: { endpoint_mode: dnsrr }
services:
  queue:
    <<: *all
    image: 127.0.0.1:5000/queue:1
    command: rabbitmq-server
    environment: { HOME: /var/lib/rabbitmq }
  db:
    <<: *all
    image: 127.0.0.1:5000/db:1
    command:
      - sh
      - -ec
      - |
        [ -d /var/lib/mysql/mysql ] || mariadb-install-db --user=mysql --datadir=/var/lib/mysql --force
        exec mariadbd --user=mysql --datadir=/var/lib/mysql --skip-grant-tables --skip-name-resolve
    environment: { PATH: '/usr/sbin:/usr/bin:/bin' }
    volumes: [./mysql:/var/lib/mysql]
  blog:
    <<: *all
    image: 127.0.0.1:5000/blog:1
    user: www-data
    command: php -d extension=mysqlnd -d extension=mysqli -S 0.0.0.0:8080 /code/blog.php
    volumes: ['./code:/code:ro']
    depends_on: [db]
  api:
    <<: *all
    image: 127.0.0.1:5000/api:1
    command: node /code/api.js
    volumes: ['./code:/code:ro', api:/data]
volumes: { api: {} }
"#;
/// Each server stores the query of a request, and answers with all that it has. Until the database
/// is ready, the blog must answer with an error, which PHP does only if it does not display it.
const BLOG: &str = r#"<?php
ini_set('display_errors', '0');
$db = new mysqli('db');
$db->query('create database if not exists blog');
$db->query('create table if not exists blog.posts (title varchar(20) primary key)');
if ($title = $_SERVER['QUERY_STRING'] ?? '') {
    $db->query("replace into blog.posts values ('$title')");
    is_dir('/html/uploads') || mkdir('/html/uploads');
    file_put_contents("/html/uploads/$title", 'picture');
}
foreach ($db->query('select title from blog.posts') as $post) {
    echo is_writable("/html/uploads/$post[title]") ? $post['title'] : 'no upload', "\n";
}"#;
const API: &str = r#"const fs = require('fs');
require('http').createServer((request, response) => {
  const name = request.url.split('?')[1];
  if (name) fs.writeFileSync(`/data/${name}`, '');
  response.end(fs.readdirSync('/data').join('\n'));
}).listen(8080);"#;

struct Shop<'m> {
    machine: &'m Machine,
    stored: Vec<&'static str>,
}

impl Shop<'_> {
    /// Runs a line in the container of a service, be it one of Compose or of Skep.
    fn inside(&self, service: &str, line: &str) -> Result<String, String> {
        let container = format!("$(docker ps --quiet --filter 'name=shop.{service}')");
        match self.machine.try_sh(&format!("unset DOCKER_HOST; docker exec {container} {line}")) {
            (0, printed) => Ok(printed),
            (_, printed) => Err(format!("{printed}\n{}", self.log(&container))),
        }
    }

    fn log(&self, container: &str) -> String {
        self.machine.try_sh(&format!("unset DOCKER_HOST; docker logs --tail 15 {container}")).1
    }

    /// Each application accepts the name of the step, and then shows those of all steps.
    fn check(&mut self, step: &'static str) {
        self.stored.push(step);
        self.stored.sort_unstable();
        let add = format!("rabbitmqctl --quiet add_vhost {step} > /dev/null");
        let list = "rabbitmqctl --silent list_vhosts | grep -vx /";
        let request = format!("wget -qO- 'http://127.0.0.1:8080/?{step}'");
        let queue = format!("sh -c '{add} && {list}'");
        for (service, line) in [("api", &request), ("blog", &request), ("queue", &queue)] {
            let shown = eventually(service, || self.inside(service, line));
            let mut shown = Vec::from_iter(shown.lines());
            shown.sort_unstable();
            assert_eq!(shown, self.stored, "{service} after the step {step}");
        }
    }

    fn publish(&self, release: u32) {
        for (name, volume) in IMAGES {
            self.machine.sh(&format!(
                "unset DOCKER_HOST; docker create --name base programs sh && docker commit -c 'VOLUME {volume}' \
                 -c 'ENV RELEASE={release}' base 127.0.0.1:5000/{name}:1 && docker rm base && \
                 docker push 127.0.0.1:5000/{name}:1"
            ));
        }
    }
}

fn set_up(machine: &Machine) {
    machine.start_skepd(&[]);
    machine.init();
    let config =
        "{version: 0.1, storage: {filesystem: {rootdirectory: data}}, http: {addr: ':5000'}}";
    machine
        .sh(&format!("echo \"{config}\" > config; mkdir -p shop/code; unset DOCKER_HOST; {PACK}"));
    for (path, text) in [("compose.yaml", PROJECT), ("code/blog.php", BLOG), ("code/api.js", API)] {
        fs::write(machine.host().lib_dir().join("shop").join(path), text).unwrap();
    }
    machine.sh("echo secret > password; skep backup repository add --password-file password /var/lib/backups");
    start_registry(machine);
}

fn start_registry(machine: &Machine) {
    machine.sh("docker-registry serve config > registry.log 2>&1 &");
    machine.sh_until("cat registry.log", "listening on");
}

async fn go_to_skep_and_back(options: &str) {
    if skipped(missing_programs("the test of real applications", &PROGRAMS)) {
        return;
    }
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    let skep = |words: &str| machine.sh(&format!("{SKEP} {words}"));
    set_up(machine);
    let mut shop = Shop { machine, stored: Vec::new() };
    shop.publish(1);
    machine.sh(&format!("{COMPOSE} up --detach"));
    shop.check("compose");

    let said = skep(&format!("up --adopt {options}"));
    println!("{said}");
    // A slow machine reports more progress.
    let lines =
        said.lines().filter(|line| !line.contains(": copying") && !line.contains(" out of "));
    assert!(!said.contains("Warning") && lines.count() <= 17, "{said}");
    shop.check("adoption");

    skep("restart --quiet");
    shop.check("restart");

    skep("backup run --quiet");
    shop.check("backup");

    let saved = skep("backup ls --format '{{.Name}}' | grep ^shop_ | sort --unique");
    assert_eq!(saved.lines().count(), IMAGES.len(), "{saved}");
    for name in saved.lines() {
        skep(&format!("volume restore --quiet --stop {name}"));
    }
    shop.stored.retain(|step| *step != "backup");
    shop.check("restore");

    reboot(slice::from_ref(machine));
    start_registry(machine);
    shop.check("reboot");

    // The name stays that of the old image on this machine, as after a push from elsewhere.
    machine.sh("unset DOCKER_HOST; docker tag 127.0.0.1:5000/api:1 old");
    shop.publish(2);
    machine.sh("unset DOCKER_HOST; docker tag old 127.0.0.1:5000/api:1");
    skep("up --quiet --pull always");
    shop.check("update");

    let said = skep("down --to-compose --yes");
    let warnings = Vec::from_iter(said.lines().filter(|line| line.starts_with("Warning")));
    let are_of_backups = warnings.iter().all(|line| line.contains("its backups would end"));
    assert!(!warnings.is_empty() && are_of_backups, "{said}");
    machine.sh(&format!("{COMPOSE} up --detach"));
    shop.check("return");
    assert_eq!(shop.inside("api", "sh -c 'echo $RELEASE'").unwrap(), "2");
}

#[tokio::test(flavor = "multi_thread")]
async fn real_applications_keep_their_data_with_copied_folders() {
    go_to_skep_and_back("").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn real_applications_keep_their_data_with_folders_in_place() {
    go_to_skep_and_back("--in-place").await;
}
