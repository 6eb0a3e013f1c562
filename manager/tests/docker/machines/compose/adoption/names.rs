//! Scripts that name the containers of Compose, through Skep's socket.

use skep_testkit::released::release;

use super::programs::{ADOPT, STARTS, refusal};
use crate::docker::machines::{
    compose::holders::Home,
    machine::{IMAGE, Machine, SKEP_SOCKET},
    volumes::wait_for_reports,
};
use crate::docker::services::command::program;

const SERVICES: &str = "
  db: {<<: *all, container_name: postgres, environment: [ROWS=rows], command: [sh, -c, 'echo ready; sleep 9999']}
  web: {<<: *all, scale: 2}";

/// Makes `docker` in a line use Skep's socket.
fn through_skep(line: &str) -> String {
    format!("export DOCKER_HOST=unix://{SKEP_SOCKET}; {line}")
}

#[tokio::test(flavor = "multi_thread")]
async fn exec_logs_and_cp_find_a_task_by_the_name_of_its_container() {
    let Some(home) = &Home::start().await else { return };
    let sh = |line: &str| home.sh(&through_skep(line));
    let fails = |line: &str, text| home.0.refuses(&home.line(&through_skep(line)), 1, text);
    home.save(SERVICES);
    home.sh("docker compose up -d; mkdir cron; echo '@daily root /var/lib/home/dump' > cron/dump");
    home.sh(
        "printf '#!/bin/sh\\ndocker exec postgres env | grep ROWS | gzip' > dump; chmod +x dump",
    );

    let adopt = format!("unshare --mount sh -c 'mount --bind cron /etc/systemd/system; {ADOPT}'");
    let variable = format!("DOCKER_HOST=unix://{SKEP_SOCKET}");
    refusal(home, &adopt, &format!("give it {variable}"));
    let said = home.sh(&format!("sed -i '1a export {variable}' dump; {adopt}"));
    assert!(said.contains(&format!("give each script that uses them {variable}")), "{said}");

    assert_eq!(home.sh("./dump | gunzip"), "ROWS=rows");
    assert_eq!(sh("docker logs postgres"), "ready");
    assert_eq!(sh("docker cp -q dump postgres:/a; docker cp -q postgres:/a b; cmp dump b"), "");
    assert!(sh("docker inspect --format '{{.Name}}' home-web-2").starts_with("/home_web.2."));
    fails("docker exec home-web-3 true", "No such container");
    fails("docker exec web true", "No such container");
    fails("docker restart postgres", "postgres is the task home_db.1");

    // Only a stopped container of the same project gives way to the task.
    let rows = "docker exec postgres sh -c 'echo $ROWS'";
    let other = |project: &str| {
        home.sh(&format!(
            "docker rm -f postgres; docker create --name postgres --network none -e ROWS=other \
             --label com.docker.compose.project={project} {IMAGE} sleep 9999"
        ))
    };
    other("blog");
    fails(rows, "is not running");
    other("home");
    assert_eq!(sh(rows), "rows");
    assert_eq!(sh(&format!("docker start postgres > /dev/null; {rows}")), "other");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_reaches_a_task_by_its_name_only_with_the_rights_for_it() {
    let Some(home) = &Home::start().await else { return };
    home.save("\n  db: {<<: *all, container_name: db}");
    home.sh("skep up --quiet");
    let exec_as = |user: &str, grant: &str| {
        home.sh(&format!(
            "skep user create {user}; skep user grant {user} {grant}; mkdir {user}
             echo '{{\"HttpHeaders\": {{\"Authorization\": \"Bearer '$(skep user token {user} 2> /dev/null)'\"}}}}' > {user}/config.json"
        ));
        home.0.try_sh(&home.line(&through_skep(&format!("docker --config {user} exec db echo in"))))
    };

    assert_eq!(exec_as("ann", "debugger --stack home"), (0, "in".into()));
    let (code, said) = exec_as("bob", "viewer --stack home");
    assert!(code == 1 && !said.contains("No such container"), "{said}");
    let (code, said) = exec_as("eve", "debugger --stack blog");
    assert!(code == 1 && said.contains("No such container"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_project_of_the_previous_release_gets_names_and_labels_without_a_restart() {
    let Some(release) = release("c0604c8a") else { return };
    let Some(mut machines) = Machine::start(1).await else { return };
    let home = &Home(machines.remove(0));
    home.0.start_release(&release);
    home.0.init();
    wait_for_reports(&home.0);
    home.0.sh("mkdir home");
    home.save(SERVICES);
    home.sh("skep up --quiet");
    let before = home.sh(STARTS);

    // This program's adoption knows that the older manager would drop the labels.
    let socket = "/var/run/docker.sock:/var/run/docker.sock";
    home.sh(&format!(
        "mkdir ../blog; cd ../blog
         echo 'services: {{logs: {{image: {IMAGE}, command: sleep 9999, stop_signal: KILL, volumes: [\"{socket}\"]}}}}' > compose.yaml
         docker compose up -d"
    ));
    let adopt = format!("cd ../blog; {} up --adopt", program().display());
    refusal(home, &adopt, "first upgrade all managers");
    home.sh("cd ../blog; docker compose down");

    home.0.stop_skepd();
    home.0.start_skepd(&[]);
    wait_for_reports(&home.0);
    let rows = through_skep("docker exec postgres sh -c 'echo $ROWS'");
    home.until(&rows, "rows");
    home.sh(&format!("skep up --quiet; {} up --quiet", release.skep_program().display()));
    assert_eq!((home.sh(STARTS), home.sh(&rows)), (before, "rows".into()));

    home.sh("skep restart db");
    let labelled = home.sh("docker ps -f label=com.docker.compose.service --format '{{.Names}}'");
    assert!(labelled.starts_with("home_db.1.") && labelled.lines().count() == 1, "{labelled}");
}
