//! `docker stack deploy` beside the deployments of `skep`.

use skep_testkit::requirements::{missing, skipped};

use super::succeeds;
use crate::daemon::skepd::Daemon;

const FILE: &str = "
services:
  db:
    image: app:$V
    labels: {skep.sim: start=1s}
    deploy: {update_config: {monitor: 100ms}, labels: {$LABELS}}
  web: {image: 'app:$V', depends_on: [db], deploy: {update_config: {monitor: 100ms}}}
";
const DEPLOY: &str = "stack deploy --detach=true --resolve-image never -c compose.yaml shop";
const IMAGES: &str = "skep service ls --format '{{.Image}}'";

/// Docker's CLI with the daemon's socket.
pub fn command(daemon: &Daemon) -> String {
    let exported = |line: &String| line.trim().strip_prefix("export ").map(str::to_owned);
    let host = daemon.said().iter().filter_map(exported).find(|e| e.starts_with("DOCKER_HOST="));
    format!("{} docker", host.unwrap())
}

/// A daemon with the first version of the stack, whose database has these labels.
fn deployed(labels: &str) -> Option<Daemon> {
    if skipped(missing("Docker's command line", &["docker"])) {
        return None;
    }
    let daemon = Daemon::with_workers(1);
    daemon.write("compose.yaml", &FILE.replace("$LABELS", labels));
    succeeds(&daemon, "V=1 skep stack deploy -q -c compose.yaml shop");
    Some(daemon)
}

#[test]
fn it_waits_for_a_running_deployment() {
    let Some(daemon) = deployed("") else { return };
    succeeds(&daemon, &format!("V=2 skep {DEPLOY} && V=3 {} {DEPLOY}", command(&daemon)));
    succeeds(&daemon, "skep stack status --follow shop");
    assert_eq!(succeeds(&daemon, IMAGES), "app:3\napp:3\n");
}

#[test]
fn it_ends_a_deployment_whose_canary_holds_without_data() {
    let labels = "skep.canary: '1', skep.canary.query: up, skep.canary.min: '1'";
    let Some(daemon) = deployed(labels) else { return };
    let held = succeeds(&daemon, "V=2 skep stack deploy -c compose.yaml shop");
    assert!(held.contains("Deployment 2 waits") && held.contains("has no data"), "{held}");
    succeeds(&daemon, &format!("V=3 {} {DEPLOY}", command(&daemon)));
    let history = succeeds(&daemon, "skep stack history shop");
    assert!(!history.contains("started"), "{history}");
    assert_eq!(succeeds(&daemon, IMAGES), "app:3\napp:3\n");
}

#[test]
fn it_leaves_an_autoscaled_service_stopped_and_scaling_starts_that() {
    let Some(daemon) = deployed("skep.autoscale.max: '3', skep.autoscale.cpu: '1'") else { return };
    let docker = command(&daemon);
    let replicas = "skep service inspect -f '{{.Spec.Mode.Replicated.Replicas}}' shop_db";
    succeeds(&daemon, &format!("{docker} service scale -d shop_db=0 && V=2 {docker} {DEPLOY}"));
    assert_eq!(succeeds(&daemon, replicas), "0\n");
    succeeds(&daemon, &format!("{docker} service scale -d shop_db=1"));
    assert_eq!(succeeds(&daemon, replicas), "1\n");
}
