//! `skep docker-context` with Docker's command line, and a configuration folder of its own.

use skep_testkit::requirements::{missing_programs, skipped};

use crate::daemon::skepd::{Daemon, text};

#[test]
fn docker_uses_skep_until_the_previous_context_is_restored() {
    if skipped(missing_programs("tests of Docker contexts", &["docker"])) {
        return;
    }
    let daemon = Daemon::init();
    let config = tempfile::tempdir().unwrap();
    let config = config.path().display();
    let run = |line: &str| {
        daemon.run(&format!("unset DOCKER_HOST SUDO_UID; export DOCKER_CONFIG={config}; {line}"))
    };
    let succeed = |line: &str| {
        let output = run(line);
        assert!(output.status.success(), "{line}: {}", text(&output));
        text(&output)
    };
    let current = || succeed("docker context inspect --format '{{.Name}}'");
    let nowhere = format!("unix://{config}/missing.sock");
    succeed(&format!(
        "docker context create other --docker host={nowhere} && docker context use other"
    ));

    assert!(!run(&format!("skep docker-context enable --host {nowhere}")).status.success());
    assert_eq!(current(), "other\n");
    succeed("skep docker-context enable && skep docker-context enable");
    assert_eq!(succeed("docker node ls --format '{{.Hostname}}'"), "manager-1\n");
    succeed("skep docker-context disable && skep docker-context disable");
    assert_eq!(current(), "other\n");

    // The user's own context of that name is left alone.
    succeed(&format!(
        "docker context create skep --docker host={nowhere} && docker context use skep"
    ));
    assert!(text(&run("skep docker-context enable")).contains("with another address"));
    succeed("skep docker-context disable");
    assert_eq!(current(), "skep\n");
}
