//! A stack whose canaries are promoted and aborted as a whole.

use super::{RUNNING, succeeds};
use crate::daemon::skepd::{Daemon, text};

const FILE: &str = "
x-update: &update {monitor: 100ms, parallelism: 0}
x-deploy: &deploy
  replicas: 2
  labels: {skep.canary: '1', skep.drain_delay: 1s}
  update_config: *update
  rollback_config: *update
services:
  api: {image: $IMAGE, deploy: *deploy}
  web: {image: $IMAGE, deploy: *deploy}
  plain: {image: $IMAGE, deploy: {update_config: *update}}
";

#[test]
fn a_deployment_holds_until_it_is_promoted_or_aborted() {
    let daemon = Daemon::with_workers(2);
    daemon.write("compose.yaml", FILE);
    let deploy = |image: &str| {
        succeeds(&daemon, &format!("IMAGE={image} skep stack deploy --quiet -c compose.yaml shop"))
    };
    let running = |image: &str| succeeds(&daemon, RUNNING).matches(image).count();
    assert!(deploy("app:1").contains("did you mean skep.drain-delay?"));

    assert!(deploy("app:2").contains("Deployment 2 waits"));
    assert_eq!(running("app:2"), 3);
    assert!(text(&daemon.run("skep doctor")).contains("skep service promote shop_api"));
    for (line, expected) in [
        ("stack promote --dry-run shop", "app:1 -> app:2"),
        ("service promote --dry-run shop_api", "Would promote service shop_api"),
        ("service abort --dry-run shop_api", "app:2 -> app:1"),
        ("stack abort --dry-run shop", "Would roll back to deployment 1"),
    ] {
        let printed = text(&daemon.run(&format!("skep {line}")));
        assert!(printed.contains(expected), "{line}: {printed}");
    }
    assert_eq!(running("app:2"), 3);
    succeeds(&daemon, "skep stack abort --quiet shop");
    assert_eq!(running("app:1"), 5);

    deploy("app:3");
    succeeds(&daemon, "skep stack promote --quiet shop");
    assert_eq!(running("app:3"), 5);
    assert!(succeeds(&daemon, "skep stack status shop").contains("complete"));
    let events =
        succeeds(&daemon, "skep events --since 1h --until 0s --type service --type revision");
    assert!(
        events.contains("canary.new=canary step 1 of 1: starting")
            && events.contains("(name=shop_web, number=4)"),
        "{events}"
    );
}

#[test]
fn wrong_values_are_refused_with_the_right_form() {
    let daemon = Daemon::with_workers(1);
    for (options, expected) in [
        ("--sticky=maybe", "label skep.sticky: write true or false"),
        ("--drain-delay 20", "label skep.drain-delay: write a duration such as"),
        ("--canary 50%,10%", "ascending steps such as 10%,50%"),
        ("--canary 1 --canary-query up", "its limit in skep.canary.max"),
        ("--mode replicated-job --replicas 0 --cron @daily", "a job with 0 replicas runs nothing"),
        ("--cron @daily", "use the mode replicated-job"),
        ("--mode replicated-job --cron '0 25 * * *'", "write 0 to 23"),
        ("--mode replicated-job --cron '0 3'", "such as '0 3 * * *'"),
        ("--mode replicated-job --cron @daily --cron-time-zone Berlin", "such as Europe/Berlin"),
    ] {
        let refused = daemon.run(&format!("skep service create --detach {options} app:1"));
        assert!(
            refused.status.code() == Some(1) && text(&refused).contains(expected),
            "{options}: {}",
            text(&refused)
        );
    }
}
