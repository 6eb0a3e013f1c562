//! A paused backup costs no request behind a proxy that follows the engine's health checks.

use std::path::Path;

use skep_testkit::{
    packages,
    requirements::{missing_programs, skipped},
};
use tokio::task::block_in_place;

use super::write;
use crate::docker::machines::machine::{IMAGE, Machine};

const BACKUPS: usize = 20;
/// Appends the status of each answer to a file.
const REQUESTS: &str = "while :; do curl --silent --noproxy '*' --max-time 10 --output /dev/null \
    --write-out '%{http_code}\\n' --header 'Host: vault.test' http://127.0.0.1/; sleep 0.05; done";

#[tokio::test(flavor = "multi_thread")]
async fn paused_backups_fail_no_request_behind_traefiks_docker_provider() {
    if skipped(missing_programs("paused backups behind Traefik", &["restic", "curl"])) {
        return;
    }
    let Some(machines) = Machine::start(1).await else { return };
    let all = Path::new(env!("CARGO_TARGET_TMPDIR")).join("clients");
    let Some(traefik) = block_in_place(|| packages::traefik(&all)) else { return };
    let machine = &machines[0];
    machine.start_skepd(&[]);
    machine.init();
    machine.sh("echo secret > password; skep backup repository add --password-file password /var/lib/backups");

    // The provider reads all containers again whenever the health of one changes, as that of the
    // wiki does after each of its pauses.
    let site = |name: &str, interval: &str| {
        format!(
            "  {name}:
    image: {IMAGE}
    command: sh -c 'echo {name} > /data/index.html; exec httpd -f -h /data'
    stop_signal: KILL
    volumes: [{name}:/data]
    healthcheck: {{ test: 'true', interval: {interval}, start_period: 20s, start_interval: 1s }}
    labels:
      traefik.http.routers.{name}.rule: Host(`{name}.test`)
      traefik.http.services.{name}.loadbalancer.server.port: 80"
        )
    };
    let file = format!(
        "services:
  proxy:
    image: {IMAGE}
    command: [/traefik, --providers.docker, '--entrypoints.web.address=:80']
    ports: [{{ target: 80, published: 80, mode: host }}]
    volumes: [/var/run/docker.sock:/var/run/docker.sock:ro, {}:/traefik:ro]
{}
{}
volumes: {{ wiki: {{}}, vault: {{}} }}",
        traefik.display(),
        site("wiki", "1s"),
        site("vault", "1m")
    );
    write(machine, "compose.yaml", &file);
    machine.sh("skep up --quiet -p shop --pull never --wait 3m");
    machine.sh_until(
        "curl --silent --noproxy '*' --header 'Host: vault.test' http://127.0.0.1/",
        "vault",
    );
    let containers = machine.engine_docker(&["ps", "--quiet"]).unwrap();

    write(machine, "requests.sh", REQUESTS);
    machine.sh("setsid bash requests.sh > answers 2>&1 < /dev/null &");
    for _ in 0..BACKUPS {
        let printed = machine.sh("skep backup run --quiet shop_vault shop_wiki");
        assert_eq!(printed.matches("with a pause of").count(), 2, "{printed}");
    }

    assert_eq!(machine.sh("sort --unique answers"), "200");
    assert!(machine.sh("wc --lines < answers").parse::<usize>().unwrap() > BACKUPS);
    assert_eq!(machine.engine_docker(&["ps", "--quiet"]).unwrap(), containers);
}
