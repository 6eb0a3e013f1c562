//! What `skep down --to-compose` does with shared networks, scheduled jobs and stored variables.

use std::fs;

use tokio::task::block_in_place;

use crate::docker::machines::{
    machine::{IMAGE, Machine},
    volumes::form_swarm,
};

const BACK: &str = "skep down --to-compose";
const SHARED: &str = "networks: {default: {name: proxy, external: true}}";

/// Writes the file of a project. Its services can use the fields in `all`.
fn save(machine: &Machine, project: &str, rest: &str) {
    let file = format!(
        "x-all: &all
  image: {IMAGE}
  command: httpd -f -h /bin
  stop_signal: KILL
  restart: unless-stopped
  deploy: {{endpoint_mode: dnsrr, update_config: {{monitor: 100ms}}}}
{rest}"
    );
    let folder = machine.host().lib_dir().join(project);
    fs::create_dir_all(&folder).unwrap();
    fs::write(folder.join("compose.yaml"), file).unwrap();
}

fn line(project: &str, line: &str) -> String {
    let line = line.replace("docker compose", "docker-compose --progress quiet");
    format!("cd {project}; unset DOCKER_HOST; export SKEP_RESOLVE_IMAGE=never; set -e; {line}")
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_way_back_returns_a_shared_network_to_a_bridge_also_after_a_failure() {
    let pool = "--default-address-pool=base=172.30.0.0/22,size=24";
    let Some(machines) = Machine::start_with(&[&[pool]]).await else { return };
    let machine = &machines[0];
    let sh = |project, text: &str| machine.sh(&line(project, text));
    let driver = || sh(".", "docker network inspect -f '{{.Driver}}' proxy");
    let reaches = |name: &str| {
        let request = format!("docker exec edge-traefik-1 wget -qO /dev/null {name}/sh && echo ok");
        machine.sh_until(&line(".", &request), "ok");
    };
    form_swarm(&machines);
    machine.sh("skep network create --attachable proxy");
    for project in ["wiki", "shop"] {
        save(machine, project, &format!("services: {{{project}: *all}}\n{SHARED}"));
        sh(project, "skep up --quiet");
    }
    let services = "services:
  traefik: {<<: *all, ports: ['8080:80'], networks: {default: {aliases: [door]}}}
  idle: {<<: *all, networks: {default: {aliases: [spare]}}}";
    save(machine, "edge", &format!("{services}\n{SHARED}"));
    sh("edge", "docker compose up -d; docker compose stop idle");
    let states = "docker inspect -f '{{.State.Status}} {{.State.StartedAt}}' edge-{traefik,idle}-1";
    let before = sh(".", states);

    assert!(sh("shop", BACK).contains("proxy stays a network of the swarm, because service wiki"));
    let said = sh("wiki", &format!("{BACK} --dry-run"));
    assert!(said.contains("proxy becomes a bridge") && said.contains("edge-idle-1"), "{said}");
    assert_eq!(driver(), "overlay");

    // The engine has no subnet left for the bridge, so the command fails when the network is gone.
    sh(".", "for n in 1 2 3 4; do docker network create --label filler filler-$n || true; done");
    machine.refuses(&line("wiki", BACK), 1, "repeat the command\n");
    sh(".", "docker network prune --force --filter label=filler");
    sh("wiki", BACK);

    assert_eq!((driver(), sh(".", states)), ("bridge".into(), before));
    ["wiki", "shop", "door"].into_iter().for_each(reaches);
    machine.sh("busybox wget -qO /dev/null 127.0.0.1:8080/sh");

    machine.sh("skep swarm leave --force");
    machine.stop_skepd();
    let host = machine.host();
    block_in_place(|| host.stop().and_then(|()| host.kill()).and_then(|()| host.start())).unwrap();
    ["wiki", "shop", "door"].into_iter().for_each(reaches);
    sh("edge", "docker compose start idle");
    reaches("spare");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_overlay_network_stays_for_a_container_of_another_machine() {
    let Some(machines) = Machine::start(2).await else { return };
    let [manager, worker] = &machines[..] else { unreachable!() };
    form_swarm(&machines);
    manager.sh("skep network create --attachable proxy");
    save(manager, "wiki", &format!("services: {{wiki: *all}}\n{SHARED}"));
    manager.sh(&line("wiki", "skep up --quiet"));
    let run =
        format!("docker run -d --name far --network proxy --stop-signal KILL {IMAGE} sleep 999");
    worker.sh(&line(".", &run));

    let said = manager.sh(&line("wiki", BACK));

    assert!(said.contains("because a container on another machine uses it"), "{said}");
    worker.sh_until(&line(".", "docker exec far wget -qO /dev/null wiki/sh && echo ok"), "ok");
}

#[tokio::test(flavor = "multi_thread")]
async fn scheduled_jobs_and_stopped_services_do_not_start() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    let sh = |text: &str| machine.sh(&line("shop", text));
    let states = || sh("docker compose ps --all --format '{{.Service}} {{.State}}' | sort | xargs");
    form_swarm(&machines);
    let services = format!(
        "services:
  cache: *all
  setup: {{image: {IMAGE}, command: sh -c 'sleep 1; touch /sent/ready', restart: 'no', volumes: &sent [/var/lib/sent:/sent]}}
  web:
    <<: *all
    command: sh -c 'mv /sent/ready /sent/web; exec sleep 9999'
    volumes: *sent
    depends_on: {{cache: {{condition: service_started}}, setup: {{condition: service_completed_successfully}}}}
    labels: {{skep.auto-update: 'true', skep.auto-update.any-version: 'true'}}
  invoices:
    image: {IMAGE}
    command: touch /sent/invoices
    volumes: *sent
    deploy: {{mode: replicated-job, restart_policy: {{condition: none}}}}
    labels: {{skep.cron: '0 3 29 2 *', skep.cron.suspend: 'true'}}"
    );
    save(machine, "shop", &services);
    sh("mkdir ../sent; skep up --quiet; skep stop --quiet cache; rm ../sent/web");

    for listed in ["invoices: its schedule would end", "web: it would no longer get new images"] {
        machine.refuses(&line("shop", BACK), 1, listed);
    }
    let said = sh(&format!("{BACK} --yes"));

    assert!(said.ends_with("do not start: cache, invoices"), "{said}");
    assert_eq!(states(), "cache created invoices created setup exited web running");
    // Compose has kept the order of the others.
    machine.sh_until("ls sent | xargs echo only", "only web");

    // After `skep down`, only the file shows the schedule.
    sh("docker compose down; skep up --quiet; skep down");
    sh(&format!("{BACK} --yes"));
    assert_eq!(states(), "cache running invoices created setup exited web running");
    sh("test ! -e ../sent/invoices; docker compose run --rm invoices; test -e ../sent/invoices");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_advice_for_stored_variables_gives_compose_each_value_unchanged() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    form_swarm(&machines);
    let values = [
        "it's \"quoted\"",
        "$HOME ${HOME} $$ $(id) `id` \\$x $",
        "-----BEGIN-----\nline\r\n\ttab \\n \\0101\n",
        " spaces # no comment ",
        "ends with \\",
        "\\\"%s ünï\u{1b}",
        "",
    ];
    let names = Vec::from_iter((0..values.len()).map(|number| format!("V{number}")));
    let uses = Vec::from_iter(names.iter().map(|name| format!("{name}: '${{{name}?}}'")));
    let print = format!("sh -c 'printf \"[%s]\" \"$URL\" \"${}\"'", names.join("\" \"$"));

    // The second file lacks its last line feed, and refers to a stored variable.
    for (project, env_file, url) in
        [("shop", None, ""), ("wiki", Some("URL=db/${V4}"), "db/ends with \\")]
    {
        let sh = |text: &str| machine.sh(&line(project, text));
        let variables = format!("URL: '${{URL:-}}', {}", uses.join(", "));
        save(
            machine,
            project,
            &format!("services: {{web: {{<<: *all, environment: {{{variables}}}}}}}"),
        );
        if let Some(text) = env_file {
            fs::write(machine.host().lib_dir().join(project).join(".env"), text).unwrap();
        }
        for (name, value) in names.iter().zip(values) {
            machine.skep(&["env", "set", "-p", project, &format!("{name}={value}")]).unwrap();
        }
        sh("skep up --quiet");

        let said = machine.try_sh(&line(project, BACK)).1;
        let advice = said.lines().find_map(|it| it.split_once("; run '")?.1.strip_suffix('\''));
        sh(advice.unwrap_or_else(|| panic!("{said}")));
        sh(&format!("{BACK}; docker compose up -d --force-recreate"));

        let expected = String::from_iter([url].iter().chain(&values).map(|it| format!("[{it}]")));
        assert_eq!(sh(&format!("docker compose exec -T web {print}")), expected);
    }
    assert_eq!(machine.sh("stat -c %a shop/.env"), "600");
    machine.refuses("skep env ls -p shop --format env", 2, "add --show-values");
}
