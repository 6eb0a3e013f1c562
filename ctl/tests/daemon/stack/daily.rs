//! The daily commands of Compose, in the folder of a project.

use super::succeeds;
use crate::daemon::skepd::{Daemon, text};

const PROJECT: &str = "
name: shop
services:
  web:
    image: app:${WEB:-1}
    depends_on: [db]
    deploy: {replicas: 2, update_config: {monitor: 100ms}}
  db:
    image: data:${DB:-1}
    volumes: [data:/data]
    deploy: {update_config: {monitor: 100ms}}
volumes: {data: }
";
const IMAGES: &str = "skep ps --format '{{.Service}} {{.Image}}'";

fn deployed() -> Daemon {
    let daemon = Daemon::with_workers(2);
    daemon.write("compose.yaml", PROJECT);
    succeeds(&daemon, "skep up -d --wait -q");
    daemon
}

fn tasks(daemon: &Daemon, key: &str) -> String {
    succeeds(daemon, &format!("skep service ps -q -f desired-state=running shop_{key}"))
}

#[test]
fn services_are_stopped_started_and_restarted_in_the_order_of_their_dependencies() {
    let daemon = deployed();
    let (web, db) = (tasks(&daemon, "web"), tasks(&daemon, "db"));
    assert_eq!(succeeds(&daemon, "skep restart -q web"), "web\n");
    assert_ne!(tasks(&daemon, "web"), web);
    assert_eq!(tasks(&daemon, "db"), db);

    succeeds(&daemon, "skep service scale -q shop_web=3");
    assert_eq!(succeeds(&daemon, "skep stop -q"), "web\ndb\n");
    assert_eq!(tasks(&daemon, "web") + &tasks(&daemon, "db"), "");
    assert_eq!(succeeds(&daemon, "cd / && skep -p shop start -q"), "db\nweb\n");
    assert_eq!(tasks(&daemon, "web").lines().count(), 3);

    let db = tasks(&daemon, "db");
    let unknown = text(&daemon.run("skep stop db wbe"));
    assert!(unknown.contains("has no service wbe; it has db, web"), "{unknown}");
    assert_eq!(tasks(&daemon, "db"), db);
}

#[test]
fn the_watch_of_one_started_service_delays_no_other() {
    let daemon = deployed();
    succeeds(&daemon, "skep stop -q && skep service update -d --update-monitor 1h shop_db");
    daemon.write(
        "start",
        "skep start --wait 60s > progress 2>&1 & trap \"kill $!\" EXIT
         until grep -q 'service shop_web converged' progress; do kill -0 $! || exit; sleep 0.1; done",
    );

    let progress = succeeds(&daemon, "sh start && cat progress");

    assert!(progress.contains("shop_db: verify: waiting 3600 seconds"), "{progress}");
}

#[test]
fn a_service_that_runs_once_and_succeeds_does_not_fail_start() {
    let daemon = Daemon::with_workers(1);
    daemon.write("compose.yaml", "name: shop\nservices: {once: {image: 'sim:job', restart: 'no'}}");
    succeeds(&daemon, "skep up -q && skep stop -q");

    assert_eq!(succeeds(&daemon, "skep start -q"), "once\n");

    assert!(!text(&daemon.run("skep ps")).contains("lacks tasks"));
}

#[test]
fn start_runs_a_service_whose_task_has_ended_and_leaves_running_ones_alone() {
    let daemon = Daemon::with_workers(1);
    daemon.write(
        "compose.yaml",
        "name: shop
services:
  web: {image: app, deploy: {update_config: {monitor: 100ms}}}
  once: {image: 'sim:run', command: run=100ms exit=1, restart: 'no'}",
    );
    succeeds(&daemon, "skep up -d -q");
    let await_failures = |count: usize| {
        let failures = "skep service ps --format '{{.CurrentState}}' shop_once | grep -c Failed";
        let wait = format!("until [ $({failures}) = {count} ]; do sleep 0.1; done");
        daemon.write("wait", &wait);
        succeeds(&daemon, "timeout 60 sh wait");
    };
    await_failures(1);
    let web = tasks(&daemon, "web");
    succeeds(&daemon, "skep start -d");
    await_failures(2);
    assert_eq!(tasks(&daemon, "web"), web);
}

#[test]
fn a_restart_that_would_reach_only_a_canary_is_refused() {
    let daemon = Daemon::with_workers(1);
    let labelled = PROJECT.replace("depends_on: [db]", "labels: {skep.canary: '1'}");
    daemon.write("compose.yaml", &labelled);
    succeeds(&daemon, "skep up -q && WEB=2 skep up -q");
    let web = tasks(&daemon, "web");
    let refused = text(&daemon.run("skep restart web"));
    assert!(refused.contains("shop_web has a canary"), "{refused}");
    assert_eq!(tasks(&daemon, "web"), web);
}

#[test]
fn ps_and_logs_show_the_project() {
    let daemon = deployed();
    let rows = succeeds(&daemon, "skep ps --format '{{.Service}};{{.Status}};{{.Backup}}'");
    assert_eq!(rows, "db;running (1/1);none\nweb;running (2/2);\n");
    for name in ["shop_db", "shop_web"] {
        let followed = format!("timeout 60 skep logs -f 2> /dev/null | grep -om1 ^{name}");
        assert_eq!(succeeds(&daemon, &followed).trim(), name);
    }
    let of_web = succeeds(&daemon, "skep logs web");
    assert!(
        !of_web.is_empty() && of_web.lines().all(|line| line.starts_with("shop_web")),
        "{of_web}"
    );
}

#[test]
fn after_a_failed_release_ps_shows_the_image_that_still_runs() {
    let daemon = deployed();
    daemon.write("compose.yaml", &PROJECT.replace("app:${WEB:-1}", "sim:fail"));
    assert!(succeeds(&daemon, "skep up -d").contains("continues in the background"));
    daemon.run("skep stack status --follow shop");
    let shown = succeeds(&daemon, "skep ps");
    assert!(shown.contains("sim:fail (2 still run app:1)"), "{shown}");
    assert!(shown.contains("'skep service explain shop_web'"), "{shown}");
}

#[test]
fn the_options_of_a_second_copy_fit_each_command_and_never_reach_the_first() {
    let daemon = deployed();
    let file =
        "services: {web: {image: 'app:2', ports: [{target: 80, published: 81, mode: host}]}}";
    daemon.write("staging.yaml", file);
    daemon.write("staging.env", "COMPOSE_PROJECT_NAME=staging");
    let skep = "skep -f staging.yaml --env-file staging.env --profile tools";
    succeeds(&daemon, &format!("{skep} up -q"));
    assert_eq!(succeeds(&daemon, &format!("{skep} ps --format {{{{.Ports}}}}")), "*:81->80/tcp\n");
    for (command, expected) in [
        ("exec web.1 true", "staging_web.1"),
        ("exec db true", "project staging has no deployed service db"),
        ("run --rm db", "project staging has no deployed service db"),
    ] {
        let said = text(&daemon.run(&format!("{skep} {command}")));
        assert!(said.contains(expected), "{command}: {said}");
    }
}

#[test]
fn up_with_a_service_leaves_the_others_as_they_are() {
    let daemon = deployed();
    let dry_run = text(&daemon.run("WEB=2 skep up --dry-run"));
    assert!(dry_run.contains("Summary:\n  web: image app:1 -> app:2\n\n"), "{dry_run}");
    for (command, images) in [
        ("WEB=2 DB=2 skep up -q --no-deps web", "db data:1\nweb app:2\n"),
        ("WEB=3 DB=2 COMPOSE_REMOVE_ORPHANS=1 skep up -q db", "db data:2\nweb app:2\n"),
        ("WEB=3 DB=3 skep up -q web", "db data:3\nweb app:3\n"),
    ] {
        let said = succeeds(&daemon, command);
        assert!(!said.contains("Warning"), "{said}");
        assert_eq!(succeeds(&daemon, IMAGES), images);
    }
    let changes = succeeds(&daemon, "skep stack history --format '{{.Changes}}' shop");
    assert!(
        changes.contains("\ndb: image data:1 -> data:2\nweb: image app:1 -> app:2\n"),
        "{changes}"
    );
}

#[test]
fn the_output_of_a_crash_is_shown_while_the_deployment_runs() {
    let daemon = Daemon::with_workers(1);
    daemon.write("compose.yaml", "name: shop\nservices: {web: {image: 'sim:crash'}}");
    let watch = "mkfifo said; skep up > said 2>&1 & grep -q 'line 1' said; \
                 skep stack history --format '{{.Status}}' shop; kill $!; true";
    let status = succeeds(&daemon, watch);
    assert!(status.starts_with("started"), "{status}");
}

#[test]
fn an_empty_file_or_pipe_is_refused_as_empty() {
    let daemon = Daemon::with_workers(1);
    daemon.write("nothing", "");
    let root = succeeds(&daemon, "skep swarm ca");
    for command in [
        "secret create key nothing",
        "config create settings -",
        "certificate import -",
        "swarm ca --rotate --ca-cert nothing --ca-key nothing",
        "backup verify nothing",
        "image push --name web --archive -",
        "up -f nothing",
        "dashboard --tls-cert nothing --tls-key nothing --password-file nothing",
    ] {
        let refused = daemon.run(&format!("skep {command} < nothing"));
        let said = text(&refused);
        assert!(!refused.status.success() && said.contains(" is empty"), "{command}: {said}");
    }
    assert_eq!(succeeds(&daemon, "skep swarm ca"), root);
}

#[test]
fn stop_changes_nothing_while_a_global_service_would_stay() {
    let daemon = Daemon::with_workers(1);
    daemon.write(
        "compose.yaml",
        "name: shop
services:
  web: {image: app, deploy: {update_config: {monitor: 100ms}}}
  agent: {image: app, deploy: {mode: global, update_config: {monitor: 100ms}}}",
    );
    succeeds(&daemon, "skep up -q");
    let before = tasks(&daemon, "web");

    let refused = daemon.run("skep stop");

    assert!(!refused.status.success());
    assert_eq!(tasks(&daemon, "web"), before);

    let error = text(&refused);
    let advice = error.split('\'').find(|part| part.starts_with("skep stop")).expect(&error);
    succeeds(&daemon, advice);
    assert_eq!(tasks(&daemon, "web"), "");
    assert_ne!(tasks(&daemon, "agent"), "");
}
