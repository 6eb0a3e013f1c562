//! Transcripts of `skep doctor`.

use skep_proto::skep::{
    DaemonState, DiagnoseResponse, DiagnosisAction, DiagnosisFinding, DiagnosisObject,
    DiagnosisSeverity,
};

use crate::support::{FakeDaemon, World, transcript};

fn finding(id: &str, severity: DiagnosisSeverity, what: &str, advice: &str) -> DiagnosisFinding {
    DiagnosisFinding {
        id: id.into(),
        severity: severity.into(),
        what: what.into(),
        advice: advice.into(),
        ..Default::default()
    }
}

#[test]
fn findings_are_printed_with_what_to_do_and_only_problems_count() {
    let down = DiagnosisFinding {
        actions: vec![DiagnosisAction {
            shell_line: "skep node rm node2".into(),
            ..Default::default()
        }],
        objects: vec![DiagnosisObject { id: "node2".into(), ..Default::default() }],
        ..finding("node-down", DiagnosisSeverity::Warning, "1 node is not ready: w", "Start it.")
    };
    let clocks = finding("clock-difference", DiagnosisSeverity::Fine, "the clocks agree", "");
    let mut world = World::active();
    world.diagnosis = DiagnoseResponse { findings: vec![down, clocks], ..Default::default() };
    let daemon = FakeDaemon::start(world);
    let expected = "\
warning    node-down: 1 node is not ready: w
           Start it.
             skep node rm node2
           objects: node2
fine       clock-difference: the clocks agree
";
    assert_eq!(daemon.skep(&["doctor"]), expected);

    let disk = finding("disk-space", DiagnosisSeverity::Problem, "only 1 MiB free", "Free some.");
    daemon.world().diagnosis.findings.insert(0, disk);
    assert_eq!(
        daemon.skep(&["doctor", "--format", "{{.Severity}} {{.ID}}"]),
        "problem disk-space\nwarning node-down\nfine clock-difference\n! Error: 1 problem found\nexit 4\n"
    );
}

#[test]
fn a_daemon_that_is_too_old_is_refused_but_shows_its_state() {
    let daemon = FakeDaemon::start(World::active());
    daemon.world().status.version = "0.6.0".into();

    let said = daemon.skep(&["node", "ls"]);
    assert!(said.starts_with("! Error: the daemon runs Skep 0.6, but "), "{said}");
    assert!(said.ends_with("upgrade them and start them\nexit 1\n"), "{said}");
    let said = daemon.skep(&["doctor"]);
    assert!(said.starts_with("problem    unsupported-version: the daemon runs"), "{said}");

    for command in ["status", "version"] {
        let said = daemon.skep(&[command]);
        assert!(said.contains("0.6.0") && !said.contains("exit"), "{said}");
    }
}

#[test]
fn a_locked_daemon_and_none_at_all_are_problems() {
    let daemon = FakeDaemon::start(World::in_state(DaemonState::Locked));
    let said = daemon.skep(&["doctor"]);
    let expected = "problem    daemon-state: the daemon is locked\n           This manager is locked; use 'skep swarm unlock'.\n";
    assert!(said.starts_with(expected) && said.ends_with("exit 4\n"), "{said}");

    let folder = tempfile::tempdir().unwrap();
    let without_engine = ["doctor", "--docker-socket", "/nowhere/docker.sock"];
    let said = transcript(&folder.path().join("control.sock"), &without_engine, "");
    assert!(said.starts_with("problem    no-daemon: cannot reach a daemon at "), "{said}");
    assert!(said.contains("socket not found") && said.ends_with("exit 4\n"), "{said}");
}
