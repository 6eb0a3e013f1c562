//! Other programs on the same Docker: Traefik, Docker Compose and updaters.

use crate::docker::machines::{
    compose::holders::Home,
    machine::{IMAGE, Machine},
    shop,
};

pub const ADOPT: &str = "skep up --adopt --in-place --quiet";
pub const STARTS: &str = "docker inspect --format '{{.Id}} {{.State.StartedAt}}' $(docker ps -q)";
const SOCKET: &str = "/var/run/docker.sock:/var/run/docker.sock";

/// Checks that an adoption is refused with this text, and stops no container. Returns the commands
/// and values that follow the text in quotes.
#[track_caller]
pub fn refusal(home: &Home, line: &str, text: &str) -> Vec<String> {
    let before = home.sh(STARTS);
    let (code, said) = home.0.try_sh(&home.line(line));

    let after = home.sh(STARTS);
    assert!(code == 1 && before.lines().all(|start| after.contains(start)), "{code}: {said}");
    let (_, rest) = said.split_once(text).unwrap_or_else(|| panic!("{said}"));
    let quoted = rest.lines().next().unwrap_or_default().split('\'').skip(1).step_by(2);
    quoted.map(str::to_owned).collect()
}

async fn home_with_traefik() -> Option<Home> {
    shop::install(Machine::start(1).await?)?.into_iter().next().map(Home::on)
}

/// Returns the user's own Traefik, with a further option.
fn traefik(option: &str) -> String {
    format!(
        "
  traefik:
    <<: *all
    ports: ['80:80']
    volumes: ['{SOCKET}', '/var/lib/traefik:/traefik:ro']
    command:
      - /traefik
      - --entrypoints.web.address=:80
      - --providers.providersThrottleDuration=100ms
      - --global.checkNewVersion=false
      - --api.insecure
      - {option}"
    )
}

/// Returns a service that answers with its key on a port.
fn site(key: &str, port: u16, more: &str) -> String {
    let command = format!("echo site {key} > /dev/shm/index.html; httpd -f -p {port} -h /dev/shm");
    format!("\n  {key}: {{<<: *all, command: [sh, -c, '{command}'], {more}}}")
}

fn port_label(service: &str, port: u16) -> String {
    format!("labels: [traefik.http.services.{service}.loadbalancer.server.port={port}]")
}

#[track_caller]
fn wait_for_site(home: &Home, host: &str, key: &str) {
    let visit =
        format!("busybox timeout 3 busybox wget -Y off -qO - --header 'Host: {host}' 127.0.0.1");
    home.until(&visit, &format!("site {key}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn traefik_routes_as_before_and_compose_leaves_the_tasks_alone() {
    let Some(home) = &home_with_traefik().await else { return };
    let guest = format!("network_mode: 'service:vpn', {}", port_label("guest", 81));
    let services = [
        traefik("--providers.docker"),
        site("wiki.v2", 80, &port_label("wiki", 80)),
        site("vpn", 80, &port_label("vpn", 80)),
        site("guest", 81, &guest),
    ];
    home.save(&services.concat());
    // Traefik's built-in rule names a site after its service and its project.
    let wait_for_sites = || {
        for key in ["wiki.v2", "vpn", "guest"] {
            wait_for_site(home, &format!("{}-home", key.replace('.', "-")), key);
        }
    };
    home.sh("docker compose up -d");
    wait_for_sites();

    home.sh(ADOPT);
    wait_for_sites();
    let labels = "{{.Label \"com.docker.compose.service\"}}.{{.Label \"com.docker.compose.container-number\"}}";
    assert_eq!(home.sh(&format!("docker ps -f name=wiki --format '{labels}'")), "wiki.v2.1");
    // Of a holder and its real container, Traefik sees one.
    let hidden = home.sh("docker ps -f label=traefik.enable=false --format '{{.Names}}' | sort");
    let is_real = Vec::from_iter(hidden.lines().map(|name| name.ends_with(".app")));
    assert_eq!(is_real, [false, true], "{hidden}");

    let before = home.sh(STARTS);
    assert_eq!(home.sh("docker compose ps --all --quiet; docker compose ls --all --quiet"), "");
    home.sh("docker compose stop; docker compose down --remove-orphans");
    home.sh(&format!(
        "echo 'services: {{other: {{image: {IMAGE}, command: [sleep, \"0\"], network_mode: none}}}}' > other.yaml
         docker compose -f other.yaml up -d --remove-orphans; docker compose -f other.yaml down"
    ));
    home.sh(ADOPT);
    assert_eq!(home.sh(STARTS), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_default_rule_with_the_name_of_the_container_is_a_difference() {
    let Some(home) = &home_with_traefik().await else { return };
    let proxy = traefik("--providers.docker.defaultRule=Host(`{{ .ContainerName }}`)");
    let proxy = format!("{proxy}\n    labels: [traefik.enable=false]");
    let port = "traefik.http.services.wiki.loadbalancer.server.port=80";
    home.save(&(proxy.clone() + &site("wiki", 80, &format!("labels: [{port}]"))));
    home.sh("docker compose up -d");
    wait_for_site(home, "home-wiki-1", "wiki");

    refusal(home, ADOPT, "write its rule into the label traefik.http.routers.wiki.rule");
    let rule = "traefik.http.routers.wiki.rule=Host(`home-wiki-1`)";
    home.save(&(proxy + &site("wiki", 80, &format!("labels: [{port}, '{rule}']"))));
    home.sh(ADOPT);
    wait_for_site(home, "home-wiki-1", "wiki");
}

#[tokio::test(flavor = "multi_thread")]
async fn each_warning_comes_before_the_stop_and_only_a_difference_refuses() {
    let Some(home) = &Home::start().await else { return };
    // All of this is the same under Compose.
    let ordinary = "
  web: {<<: *all, command: sleep 9999 && true, environment: ['A=${UNSET}'], volumes: ['./empty:/empty:ro']}
  worker: {<<: *all, scale: 2, volumes: [shared:/shared]}";
    let save = |more: &str| home.save(&format!("{ordinary}{more}\nvolumes: {{shared: {{}}}}"));
    let adopt = "skep up --adopt --quiet";
    save("");
    home.sh("docker compose up -d");
    let said = home.sh(adopt);
    assert!(!said.contains("Warning") && said.contains("it ends before '&'"), "{said}");
    let blog = format!(
        "{{services: {{app: {{image: {IMAGE}, command: sleep 9999, stop_signal: KILL, volumes: [data:/data]}}}}, \
         volumes: {{data: {{name: home_shared, external: true}}}}}}"
    );
    let said = home.sh(&format!(
        "mkdir ../blog; cd ../blog; echo '{blog}' > compose.yaml; docker compose up -d; {adopt}; skep down"
    ));
    assert!(said.contains("Note: services blog_app and home_worker will both write"), "{said}");
    home.sh("skep down --to-compose --yes");

    // Only the leader gives the first warning, and only the translation the second.
    save("\n  db: {<<: *all, labels: [skep.stiky=true]}");
    home.sh("docker compose up -d");
    refusal(home, adopt, "Warning: service home_db: label skep.stiky is unknown");
    save("\n  db: {<<: *all, volumes: [./data:/data]}");
    home.sh("docker compose up -d; echo rows > data/file");
    refusal(home, &format!("{adopt} --data ./data/absent"), "this checkout has no ./data/absent");

    save("\n  db: {<<: *all, labels: [skep.stiky=true]}");
    home.sh("docker compose up -d");
    let said = home.sh(&format!("{adopt} --yes"));
    let (before, after) = said.split_once("Stopping").unwrap();
    assert!(before.contains("skep.stiky") && !after.contains("Warning"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_updater_is_a_difference_until_its_advice_is_followed() {
    let Some(home) = &Home::start().await else { return };
    let save = |labels: &str| {
        home.save(&format!(
            "
  web: {{<<: *all, labels: [{labels}]}}
  monitor: {{<<: *all, volumes: ['{SOCKET}'], labels: [{labels}]}}"
        ));
    };
    save("");
    home.sh(&format!(
        "docker compose up -d; docker run -d --name nightly --network none -v {SOCKET} \
         --label com.centurylinklabs.watchtower=true {IMAGE} sleep 9999"
    ));

    let advice = refusal(home, ADOPT, "nightly: it can replace the containers of monitor, web,");
    assert_eq!(advice[0], "skep.auto-update=true");
    save(&advice[..2].join(", "));
    home.sh(&format!("{}; {ADOPT}", advice[2]));
}
