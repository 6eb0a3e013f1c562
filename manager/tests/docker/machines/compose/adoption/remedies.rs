//! Tests that everything an adoption or the return to Compose cannot preserve is reported before
//! any container stops, and that the advice works exactly as printed.

use std::fs;

use crate::docker::machines::{
    machine::{IMAGE, Machine},
    volumes::form_swarm,
};

const ADOPT: &str = "skep up --adopt --quiet";

/// A project in a folder of its name, on a machine that is a swarm of its own.
struct Project<'m> {
    machine: &'m Machine,
    name: &'static str,
}

impl<'m> Project<'m> {
    /// Starts a service `web` with these further fields under Compose. `rest` follows the services.
    fn start(machine: &'m Machine, name: &'static str, fields: &str, rest: &str) -> Project<'m> {
        let project = Project { machine, name };
        machine.sh(&format!("mkdir -p {name}"));
        project.save(fields, rest);
        project.sh("docker compose up -d");
        project
    }

    fn save(&self, fields: &str, rest: &str) {
        let file = format!(
            "x-all: &all
  image: {IMAGE}
  command: httpd -f -h /bin
  stop_signal: KILL
  restart: always
  deploy: {{update_config: {{monitor: 100ms}}}}
services:
  web: {{<<: *all, {fields}}}
{rest}"
        );
        let path = self.machine.host().lib_dir().join(self.name).join("compose.yaml");
        fs::write(path, file).unwrap();
    }

    fn line(&self, line: &str) -> String {
        let line = line.replace("docker compose", "docker-compose --progress quiet");
        format!(
            "cd {}; unset DOCKER_HOST; export SKEP_RESOLVE_IMAGE=never; set -e; {line}",
            self.name
        )
    }

    #[track_caller]
    fn sh(&self, line: &str) -> String {
        self.machine.sh(&self.line(line))
    }

    /// Checks that a command is refused with this text, and stops no container. Returns the
    /// commands that follow the text in quotes.
    #[track_caller]
    fn refuses(&self, line: &str, text: &str) -> Vec<String> {
        let starts = "docker inspect --format '{{.State.StartedAt}}' $(docker ps --quiet)";
        let before = self.sh(starts);
        let (code, said) = self.machine.try_sh(&self.line(line));

        assert_eq!((code, self.sh(starts)), (1, before), "{said}");
        let (_, rest) = said.split_once(text).unwrap_or_else(|| panic!("{said}"));
        let quoted = rest.lines().next().unwrap_or_default().split('\'').skip(1).step_by(2);
        quoted.map(str::to_owned).collect()
    }
}

async fn machine() -> Option<Machine> {
    let machines = Machine::start(1).await?;
    form_swarm(&machines);
    machines.into_iter().next()
}

#[tokio::test(flavor = "multi_thread")]
async fn files_outside_volumes_are_never_deleted() {
    let Some(machine) = &machine().await else { return };
    let write = "sh -c 'mkdir -p /var/lib/app /var/log; echo rows | tee /var/lib/app/db /var/log/app; chown 33 /var/lib/app/db'";
    let listed = "outside its volumes, in /var/lib/app;";

    let kept = Project::start(machine, "kept", "", "");
    kept.sh(&format!("docker compose exec -T web {write}"));
    let advice = kept.refuses(ADOPT, listed);
    kept.save("volumes: [./app:/var/lib/app]", "");
    kept.sh(&format!("{}; {}; {ADOPT}", advice[0], advice[1]));
    assert_eq!(kept.sh("skep exec web stat -c '%u %s' /var/lib/app/db"), "33 5");

    let accepted = Project::start(machine, "accepted", "", "");
    accepted.sh(&format!("docker compose exec -T web {write}"));
    let saved = |said: String| {
        let image = said.split_once("is in the image ").unwrap().1.lines().next().unwrap();
        accepted.sh(&format!("docker run --rm --network none {image} cat /var/lib/app/db"))
    };
    assert_eq!(saved(accepted.sh(&format!("{ADOPT} --yes"))), "rows");

    accepted.sh(&format!("skep exec web {write}"));
    accepted.refuses("skep down --to-compose", listed);
    assert_eq!(saved(accepted.sh("skep down --to-compose --yes")), "rows");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shared_network_is_replaced_without_a_restart_of_the_neighbour() {
    let Some(machine) = &machine().await else { return };
    let own = "networks: {front: {name: front, ipam: {config: [subnet: 172.29.0.0/24]}}}";
    let proxy = Project::start(machine, "proxy", "networks: [front]", own);
    let external = "networks: {front: {name: front, external: true}}";
    let fields = "networks: {front: {aliases: [site], ipv4_address: 172.29.0.3}}";
    let site = Project::start(machine, "site", fields, external);
    let reaches = |name: &str| {
        let request =
            format!("docker exec proxy-web-1 wget -qO /dev/null {name}/sh && echo reached");
        machine.sh_until(&proxy.line(&request), "reached");
    };

    proxy.refuses(ADOPT, "container site-web-1 uses it too");
    let addresses =
        "docker inspect -f '{{.NetworkSettings.Networks.front.IPAddress}}' {proxy,site}-web-1";
    let before = site.sh(addresses);
    let said = machine.try_sh(&site.line(ADOPT)).1;
    let commands = Vec::from_iter(said.lines().filter(|line| line.starts_with("  ")));
    site.sh(&commands.join("\n"));
    assert_eq!(site.sh(addresses), before, "a proxy may remember them");
    reaches("site");
    site.sh("docker restart proxy-web-1; docker compose up -d --force-recreate");
    reaches("site");
    reaches("172.29.0.3");
    site.sh(ADOPT);
    reaches("site");
    reaches("site-web-1");
    reaches("172.29.0.3");

    proxy.save("networks: [front]", external);
    proxy.sh(ADOPT);
    site.sh("skep down --to-compose");
    proxy.sh("skep down --to-compose");
    reaches("site");
    reaches("172.29.0.3");
    assert_eq!(site.sh("docker network inspect -f '{{.Driver}}' front"), "bridge");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_advice_for_other_settings_than_those_of_the_files_works() {
    let Some(machine) = &machine().await else { return };
    let fields = "volumes: [./data:/data], environment: ['TOKEN=${TOKEN:-none}']";
    let shop = Project::start(machine, "shop", fields, "  worker: *all");
    let preview = format!("{ADOPT} --dry-run");

    shop.sh("TOKEN=secret docker compose up -d");
    let advice = shop.refuses(ADOPT, "web: these variables would change: TOKEN;");
    let said = machine.try_sh(&shop.line(&preview)).1;
    assert!(said.contains("would change: TOKEN;") && !said.contains("secret"), "{said}");
    shop.sh(&advice[0]);

    shop.sh("docker compose stop worker");
    shop.sh(&shop.refuses(ADOPT, "worker: it does not run, and would start")[0]);

    shop.sh("docker compose up -d --scale worker=2");
    let advice = shop.refuses(ADOPT, "worker: it has 2 containers, and would get 1");
    shop.save(fields, &format!("  worker: {{<<: *all, {}}}", advice[0]));

    // The tag means another image now, and no registry has the old one.
    shop.sh(&format!("docker commit -c 'ENV NEW=1' shop-web-1 {IMAGE}"));
    let advice = shop.refuses(ADOPT, "web: it would get another image");
    shop.sh(&format!("{}; sed -i 's|image: .*|{}|' compose.yaml", advice[0], advice[1]));

    shop.sh("mkdir ../clone; cp compose.yaml ../clone");
    let advice =
        shop.refuses(&format!("cd ../clone; {ADOPT} -p shop"), "and would get /var/lib/clone/data");
    shop.sh(&format!("cd ../clone; {}; {ADOPT}", advice[0]));
    assert_eq!(shop.sh("skep exec web sh -c 'echo ${NEW:-old}'"), "old");

    let back = "skep down --to-compose";
    shop.sh("skep env set TOKEN=stored");
    shop.sh("skep up --quiet; sed -i s/TOKEN=/OTHER=/ compose.yaml");
    shop.sh(&shop.refuses(back, "web: these variables would change: OTHER, TOKEN")[0]);
    shop.refuses(back, "would lack the stored TOKEN");
    shop.sh(&format!("echo TOKEN=stored > .env; {back}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn users_of_the_folders_and_names_are_named_and_a_local_port_stays_open() {
    let Some(machine) = &machine().await else { return };
    let fields = "volumes: [./data:/data], ports: ['127.0.0.1:8080:80']";
    let shop = Project::start(machine, "shop", fields, "");
    shop.sh(&format!(
        "docker run -d --name files --network none -v $PWD/data:/data {IMAGE} sleep 9999"
    ));

    // Another stack of the same folder would be a second writer.
    let second = "skep up --quiet --in-place -p second";
    assert_eq!(shop.refuses(second, "shop-web-1: it writes to"), ["skep up --adopt -p shop"]);
    assert_eq!(shop.refuses(second, "files: it writes to"), ["docker stop files"]);

    shop.refuses(ADOPT, "files: it shares /var/lib/shop/data with the project, which would get a copy; add --in-place");
    let with_cron = format!(
        "mkdir -p cron; echo '@daily root docker exec shop-web-1 dump' > cron/dump
         unshare --mount sh -c 'mount --bind cron /etc/systemd/system; {ADOPT} --in-place'"
    );
    shop.refuses(&with_cron, "/dump: it uses the container shop-web-1");

    let visit = "busybox wget -Y off -qO /dev/null 127.0.0.1:8080/sh";
    shop.sh(&format!("{ADOPT} --in-place --yes; {visit}; skep down --to-compose --yes"));
    machine.sh_until(&format!("{visit} && echo answers"), "answers");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_way_back_checks_the_room_and_fills_a_mount_point() {
    let Some(machine) = &machine().await else { return };
    machine.sh("mkdir -p shop/data && mount -t tmpfs -o size=40m disk shop/data");
    let shop = Project::start(machine, "shop", "volumes: [./data:/data]", "");
    shop.sh(&format!("echo old > data/deleted; {ADOPT}"));

    shop.sh("skep exec web sh -c 'rm /data/deleted; head -c 50000000 /dev/zero > /data/file'");
    shop.refuses("skep down --to-compose", "on the disk of /var/lib/shop/data, which has room for");
    shop.sh("skep exec web sh -c 'echo new > /data/file'; skep down --to-compose");

    assert_eq!(
        shop.sh("docker compose exec -T web sh -c 'ls -A /data; cat /data/file'"),
        "file\nnew"
    );
    assert_eq!(machine.sh("cat shop.before-skep-*/data/deleted"), "old");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_built_image_moves_with_its_service_although_its_source_has_changed() {
    let Some(machine) = &machine().await else { return };
    machine.host().install_buildx().unwrap();
    let dockerfile =
        |release| format!("printf 'FROM {IMAGE}\\nENV RELEASE={release}' > Dockerfile");
    machine.sh(&format!("mkdir shop; cd shop; {}", dockerfile(1)));
    let shop = Project::start(machine, "shop", "image: shop-web, build: .", "");

    shop.sh(&format!("{}; {ADOPT}", dockerfile(2)));
    assert_eq!(shop.sh("skep exec web sh -c 'echo $RELEASE'"), "1");

    shop.sh(&format!(
        "skep up --quiet; {}; docker compose build; skep down --to-compose",
        dockerfile(3)
    ));
    assert_eq!(shop.sh("docker compose exec -T web sh -c 'echo $RELEASE'"), "2");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_compose_has_left_behind_is_no_obstacle() {
    let Some(machine) = &machine().await else { return };
    let with_run = Project::start(machine, "run", "", "");
    with_run.sh(&format!("docker compose run -T web true; {ADOPT}"));

    let only_network = Project::start(machine, "network", "", "");
    only_network.sh(&format!("docker compose rm --stop --force; {ADOPT}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn single_files_stay_writable_and_monitoring_services_keep_their_mounts() {
    let Some(machine) = &machine().await else { return };
    machine.sh("mkdir shop; echo old > shop/db.json; mount --make-rshared /var/lib");
    let mounts = "volumes: [./db.json:/app/db.json, '/var/lib/docker/containers:/logs:ro']";
    let shop = Project::start(machine, "shop", mounts, "");

    shop.sh(&format!(
        "{ADOPT} --wait 1m; skep exec web sh -c 'ls /logs/* && echo new > /app/db.json'"
    ));
    shop.sh("skep down --to-compose");

    assert_eq!(shop.sh("cat db.json"), "new");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_would_fail_or_go_stale_later_is_refused_first() {
    let Some(machine) = &machine().await else { return };
    let certbot = "  certbot: {<<: *all, profiles: [tools], volumes: [./certs:/certs]}";
    let shop = Project::start(machine, "shop", "volumes: ['./certs:/certs:ro']", certbot);
    let back = "skep down --to-compose";

    shop.sh("docker compose up -d --scale web=2");
    assert!(shop.sh(back).contains("nothing changes"));
    assert_eq!(shop.sh("docker ps --quiet | wc -l; docker compose up -d"), "2");

    shop.refuses(
        ADOPT,
        "certbot: it writes to /var/lib/shop/certs, but the other services would get a copy",
    );
    shop.sh(&format!("{ADOPT} --in-place; docker create --name shop-web-1 {IMAGE} true"));
    let advice = shop.refuses(back, "Compose needs the name shop-web-1");
    shop.sh(&format!("{}; {back}", advice[0]));
}
