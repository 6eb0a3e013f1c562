//! Containers that are no tasks, beside the data of one, on real engines.

use super::holders::Home;
use crate::docker::machines::machine::IMAGE;

const DATABASE: &str = "\n  db: {<<: *all, container_name: store, volumes: ['./data:/data']}";
const FINDINGS: &str = "skep doctor 2> /dev/null | grep -c foreign-writer || true";

/// Runs the commands that `skep doctor` prints for the container, and waits until it is content.
fn follow_advice(home: &Home, name: &str) {
    home.sh(&format!("(skep doctor || true) | grep -o 'docker [a-z]* .*{name}$' | sh -e"));
    home.until(&format!("echo $({FINDINGS}) findings"), "0 findings");
    let state = "{{.State.Status}} {{.HostConfig.RestartPolicy.Name}}";
    assert_eq!(home.sh(&format!("docker inspect -f '{state}' {name}")), "exited no");
    assert_eq!(home.sh("skep ps --format '{{.Verdict}}'"), "running");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_compose_starts_is_left_alone_and_named_by_each_command() {
    let Some(home) = Home::start().await else { return };
    home.save(&format!("{DATABASE}\nnetworks: {{default: {{name: shared, external: true}}}}"));
    home.sh("skep network create --attachable shared; mkdir data; docker compose up --detach");
    home.sh("skep up --quiet --adopt --in-place --yes");

    home.sh("docker compose up --detach");

    for command in ["doctor", "ps", "up --quiet", "service explain home_db"] {
        home.until(&format!("skep {command} 2>&1 || true"), "container store on ");
    }
    home.0.refuses("skep doctor", 4, "Use 'skep up' from now on");
    assert_eq!(home.sh("docker inspect -f '{{.State.Status}}' store"), "running");
    follow_advice(&home, "store");
}

#[tokio::test(flavor = "multi_thread")]
async fn another_container_is_a_problem_only_when_it_writes_to_the_data() {
    let Some(home) = Home::start().await else { return };
    home.save("\n  db: {<<: *all, command: [sh, -c, 'while sleep .1; do date > /data/file; done'], volumes: ['./data:/data']}");
    home.sh("mkdir data; docker compose up --detach");
    home.sh("skep up --quiet --adopt --in-place --yes");
    let run = |name: &str, mount: &str, script: &str| {
        let options = format!("--detach --stop-signal KILL --name {name} --volume {mount}");
        home.sh(&format!("docker run {options} {IMAGE} sh -c 'while sleep .1; do {script}; done'"));
    };

    run("backup", "$PWD/data:/data", "tar -cf /tmp/backup.tar /data");
    run("beside", "$PWD:/project", "date > /project/notes");
    run("writer", "$PWD:/project", "date > /project/data/other");

    // The first two have run for longer by then.
    home.until("skep doctor || true", "container writer on ");
    assert_eq!(home.sh(FINDINGS), "1");
    follow_advice(&home, "writer");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_service_is_not_started_beside_its_copy() {
    let Some(home) = Home::start().await else { return };
    home.save(&format!("{DATABASE}\nnetworks: {{default: {{name: shared, external: true}}}}"));
    home.sh("skep network create --attachable shared; mkdir data; docker compose up --detach");
    home.sh("skep up --quiet --adopt --in-place --yes; skep stop --quiet");

    home.sh("docker compose up --detach");

    home.until("skep doctor || true", "container store on ");
    for verb in ["start", "restart", "up"] {
        home.0.refuses(&home.line(&format!("skep {verb}")), 1, "run 'docker compose down' there");
    }
    assert_eq!(home.sh("docker ps --format '{{.Names}}'"), "store");
    home.sh("docker compose down");
    home.until(&format!("echo $({FINDINGS}) findings"), "0 findings");
    home.sh("skep start --quiet");
    assert_eq!(home.sh("skep ps --format '{{.Verdict}}'"), "running");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_that_a_compose_file_shares_with_another_program_is_only_a_warning() {
    let Some(home) = Home::start().await else { return };
    home.save(DATABASE);
    home.sh("mkdir data ../media; docker compose up --detach");
    home.sh("skep up --quiet --adopt --in-place --yes");

    let command = "[sh, -c, \"while sleep .1; do date > /data/new; done\"]";
    home.sh(&format!(
        "cd ../media; docker commit $(docker create {IMAGE} true) ftp
         echo 'services: {{ftp: {{image: ftp, network_mode: none, stop_signal: KILL, command: {command}, volumes: [../home/data:/data]}}}}' > compose.yaml
         docker compose up --detach"
    ));

    home.until("skep doctor | tr -s ' '", "warning foreign-writer: container media-ftp-1 on ");
    assert!(!home.sh("skep up --quiet 2>&1").contains("has a problem"));
}
