//! Steps and `skep run` with simulated containers.

use std::time::Duration;

use skep_testkit::wait;

use super::{RUNNING, succeeds};
use crate::daemon::skepd::{Daemon, text};

const SERVICES: &str = "skep service ls --format '{{.Name}}'";

#[test]
fn a_failing_step_shows_its_output_and_changes_nothing() {
    const FILE: &str = "
x-deploy: &deploy {update_config: {monitor: 100ms}, rollback_config: {monitor: 100ms}}
services:
  worker: {image: 'app:$V', deploy: *deploy}
  web:
    image: app:$V
    deploy: *deploy
    pre_start:
      - {command: migrate, environment: {SKEP_SIM: 'run=100ms,log=10ms,exit=$EXIT'}}
";
    let daemon = Daemon::with_workers(2);
    daemon.write("compose.yaml", FILE);
    let deploy = |version: u8, exit: u8| {
        format!("V={version} EXIT={exit} skep stack deploy --quiet -c compose.yaml shop")
    };
    succeeds(&daemon, &deploy(1, 0));
    assert_eq!(succeeds(&daemon, &format!("{} --dry-run", deploy(1, 0))), "No changes.\n");
    succeeds(&daemon, "skep doctor");

    let failed = daemon.run(&deploy(2, 7));
    let said = text(&failed);
    assert_eq!(failed.status.code(), Some(3), "{said}");
    assert!(
        said.contains("Last output of shop_web-pre-start-1") && said.contains("  | "),
        "{said}"
    );
    let running = succeeds(&daemon, RUNNING);
    assert!(running.contains("shop_worker.1 app:1") && running.contains("shop_web.1 app:1"));

    succeeds(&daemon, &deploy(2, 0));
    let back = succeeds(&daemon, "skep stack rollback --quiet shop");
    assert!(back.contains("runs no pre_start step"), "{back}");
    assert_eq!(succeeds(&daemon, RUNNING).matches("app:1").count(), 2);
}

#[test]
fn a_run_returns_its_output_and_exit_code_and_leaves_nothing() {
    let daemon = Daemon::with_workers(2);
    daemon
        .write("compose.yaml", "name: shop\nservices: {web: {image: app, deploy: {replicas: 0}}}");
    succeeds(&daemon, "skep stack deploy --quiet -c compose.yaml shop");
    let failed = daemon.run("skep run -e SKEP_SIM=run=100ms,log=10ms,exit=7 web >out");
    assert_eq!(failed.status.code(), Some(7), "{}", text(&failed));
    assert_ne!(succeeds(&daemon, "cat out"), "");
    succeeds(&daemon, "skep run -e SKEP_SIM=run=10ms shop_web");

    for (command, code, expected) in [
        ("skep run -e SKEP_SIM=fail=prepare web", 125, "the task has failed"),
        ("echo | skep run -it web", 2, "not a terminal"),
        ("skep run nothing", 125, "no such service"),
    ] {
        let refused = daemon.run(command);
        assert_eq!(refused.status.code(), Some(code), "{}", text(&refused));
        assert!(text(&refused).contains(expected), "{}", text(&refused));
    }
    assert_eq!(succeeds(&daemon, SERVICES), "shop_web\n");
}

#[test]
fn a_run_says_why_it_waits_and_ends_at_a_signal() {
    let daemon = Daemon::with_workers(1);
    succeeds(&daemon, "skep service create -d --name web --constraint node.labels.a==b app");
    let said = std::thread::scope(|scope| {
        let run = scope.spawn(|| daemon.run("skep run web >said 2>&1 & echo $! >pid; wait $!"));
        let said = wait::until_blocking("the cause", Duration::from_secs(30), || {
            let said = text(&daemon.run("test -s pid && cat said"));
            if said.contains("Waiting for a node: no suitable node") { Ok(()) } else { Err(said) }
        });
        succeeds(&daemon, "kill $(cat pid)");
        assert_eq!(run.join().unwrap().status.code(), Some(143));
        said
    });
    said.unwrap();
    assert_eq!(succeeds(&daemon, SERVICES), "web\n");
}
