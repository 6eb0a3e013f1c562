//! Stacks on real managers with simulated workers.

mod canaries;
mod daily;
mod docker_client;
mod failures;
mod managers;
mod one_offs;
mod projects;
mod released;

use std::time::Duration;

use skep_testkit::{
    requirements::{missing, skipped},
    wait,
};

use crate::daemon::skepd::{Daemon, text};

/// Three services that start at once and are watched for a moment. `IMAGE` is the image of the
/// first two.
const THREE: &str = "
x-deploy: &deploy
  replicas: 2
  update_config: {order: start-first, monitor: 200ms, parallelism: 0}
services:
  front: {image: $IMAGE, deploy: *deploy}
  middle: {image: $IMAGE, deploy: *deploy}
  back: {image: $LAST, deploy: *deploy}
";

/// A command that lists the running tasks, as `NAME IMAGE` lines.
const RUNNING: &str =
    "skep stack ps --filter desired-state=running --format '{{.Name}} {{.Image}}' shop";

fn succeeds(daemon: &Daemon, command: &str) -> String {
    let output = daemon.run(command);
    assert!(output.status.success(), "$ {command}\n{}", text(&output));
    text(&output)
}

#[test]
fn a_stack_whose_third_service_fails_goes_back_as_a_whole() {
    let daemon = Daemon::with_workers(2);
    daemon.write("compose.yaml", THREE);
    let deploy = |image: &str, last: &str| {
        format!("IMAGE={image} LAST={last} skep stack deploy --quiet -c compose.yaml shop")
    };
    succeeds(&daemon, &deploy("app:1", "app:1"));
    let before = succeeds(&daemon, RUNNING);
    assert_eq!(before.matches("app:1").count(), 6, "{before}");

    let failed = daemon.run(&deploy("app:2", "sim:fail"));
    let said = text(&failed);
    assert_eq!(failed.status.code(), Some(3), "{said}");
    for part in ["service shop_back: update paused", "'skep stack rollback shop' goes back"] {
        assert!(said.contains(part), "{said}");
    }

    succeeds(&daemon, "skep stack rollback --quiet shop");
    assert_eq!(succeeds(&daemon, RUNNING), before);
    let again = succeeds(&daemon, &format!("{} --dry-run", deploy("app:1", "app:1")));
    assert_eq!(again, "No changes.\n");
    succeeds(&daemon, "skep stack rm shop");
    assert_eq!(succeeds(&daemon, "skep config ls -q; skep network ls -q --filter name=shop"), "");
}

#[test]
fn a_changed_secret_reaches_its_services_while_they_run() {
    const FILE: &str = "
x-service: &service
  image: app:1
  secrets: [key]
  labels: {skep.sim: stop=300ms}
  deploy: {update_config: {order: start-first, monitor: 200ms}}
services: {one: *service, two: *service}
secrets: {key: {environment: KEY}}
";
    let daemon = Daemon::with_workers(2);
    daemon.write("compose.yaml", FILE);
    succeeds(&daemon, "KEY=first skep stack deploy --quiet -c compose.yaml shop");
    let changed = succeeds(&daemon, "KEY=second skep stack deploy --quiet -c compose.yaml shop");
    assert!(changed.starts_with("Creating secret shop_key-"), "{changed}");
    assert!(!changed.contains("second"), "{changed}");

    for service in ["shop_one", "shop_two"] {
        let secrets = "{{range .Spec.TaskTemplate.ContainerSpec.Secrets}}{{.SecretName}}{{end}}";
        let secret = succeeds(&daemon, &format!("skep service inspect -f '{secrets}' {service}"));
        assert!(secret.starts_with("shop_key-"), "{secret}");
        // The old task ends after the new one runs.
        let inspect = format!(
            "skep task inspect -f '{{{{.Status.State}}}} {{{{.Status.Timestamp}}}}' $(skep service ps -q {service})"
        );
        let states = wait::until_blocking("the old task to stop", Duration::from_secs(30), || {
            let states = succeeds(&daemon, &inspect);
            if states.contains("shutdown") { Ok(states) } else { Err(states) }
        })
        .unwrap();
        let at = |state: &str| {
            let line = states.lines().find_map(|line| line.strip_prefix(state));
            line.unwrap_or_else(|| panic!("no task is {state}: {states}")).trim().to_owned()
        };
        assert!(at("running") < at("shutdown"), "{states}");
    }

    // Deploying the first content again reuses the earlier secret.
    let back = succeeds(&daemon, "KEY=first skep stack deploy --quiet -c compose.yaml shop");
    assert_eq!(back, "Updating service shop_one\nUpdating service shop_two\n");
}

#[test]
fn docker_and_skep_go_on_with_each_others_stacks() {
    if skipped(missing("Docker's command line", &["docker"])) {
        return;
    }
    const FILE: &str = "
services:
  web:
    image: app:${VERSION:-1}
    configs: [motd]
    secrets: [key]
    deploy: {replicas: 2, update_config: {monitor: 200ms}}
configs: {motd: {file: ./motd}}
secrets: {key: {file: ./key}}
";
    let daemon = Daemon::with_workers(1);
    let docker = format!("{} stack", docker_client::command(&daemon));
    for (name, content) in [("compose.yaml", FILE), ("motd", "hello"), ("key", "secret")] {
        daemon.write(name, content);
    }
    succeeds(&daemon, &format!("{docker} deploy --detach=true -c compose.yaml shop"));
    daemon.write("key", "other");
    let changed = text(&daemon.run("skep stack deploy --dry-run -c compose.yaml shop"));
    assert!(changed.contains("\n~ secret shop_key: new content"), "{changed}");
    daemon.write("key", "secret");
    let unchanged = succeeds(&daemon, "skep stack deploy --dry-run -c compose.yaml shop");
    assert_eq!(unchanged, "No changes.\n");
    let updated = succeeds(&daemon, "VERSION=2 skep stack deploy --quiet -c compose.yaml shop");
    assert_eq!(updated, "Updating service shop_web\n");
    let tasks = "skep stack ps -f desired-state=running --format '{{.Image}}' shop";
    assert_eq!(succeeds(&daemon, tasks), "app:2\napp:2\n");
    // A rollback can return to the state that Docker had deployed.
    succeeds(&daemon, "skep stack rollback --quiet shop");
    assert_eq!(succeeds(&daemon, tasks), "app:1\napp:1\n");
    succeeds(&daemon, &format!("VERSION=3 {docker} deploy --detach=true -c compose.yaml shop"));
    let image = "skep service inspect -f '{{.Spec.TaskTemplate.ContainerSpec.Image}}' shop_web";
    assert_eq!(succeeds(&daemon, image), "app:3\n");
    // Docker's client does not wait until the tasks have left the network.
    wait::until_blocking("the stack to go", Duration::from_secs(30), || {
        let removed = daemon.run(&format!("{docker} rm shop"));
        if removed.status.success() { Ok(()) } else { Err(text(&removed)) }
    })
    .unwrap();
    assert_eq!(succeeds(&daemon, "skep config ls -q; skep secret ls -q; skep stack ls -q"), "");
}

#[test]
fn status_shows_a_detached_deployment_and_cancel_ends_it() {
    const FILE: &str = "
services:
  a: {image: app:1, deploy: {placement: {constraints: [node.labels.disk==ssd]}}}
  b: {image: app:1, depends_on: [a]}
";
    let daemon = Daemon::with_workers(1);
    daemon.write("compose.yaml", FILE);
    let started = succeeds(&daemon, "skep stack deploy --detach -c compose.yaml shop");
    assert_eq!(started, "Creating network shop_default\nCreating service shop_a\n");
    wait::until_blocking("the cause", Duration::from_secs(30), || {
        let status = succeeds(&daemon, "skep stack status shop");
        let parts = ["Deployment 1 (file): started", "no suitable node", "waits for shop_a"];
        if parts.iter().all(|part| status.contains(part)) { Ok(()) } else { Err(status) }
    })
    .unwrap();
    let timed_out = daemon.run("skep stack deploy --quiet --wait 100ms -c compose.yaml shop");
    assert_eq!(timed_out.status.code(), Some(3));
    assert!(text(&timed_out).contains("deployment 1 continues"), "{}", text(&timed_out));
    assert_eq!(succeeds(&daemon, "skep stack cancel shop"), "Cancelled deployment 1\n");
    assert_eq!(daemon.run("skep stack status --follow shop").status.code(), Some(3));

    let failed =
        text(&daemon.run("skep stack deploy -q --progress-deadline 1s -c compose.yaml shop"));
    assert!(failed.contains("no progress for 1s: service shop_a"), "{failed}");
}
