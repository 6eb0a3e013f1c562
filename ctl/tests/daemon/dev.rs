//! Tests the output of `skepd dev`.

use std::{
    io::{BufRead as _, BufReader},
    os::unix::net::UnixStream,
    process::{Command, Stdio},
    time::Duration,
};

use skep_testkit::wait::until_blocking;

use crate::daemon::skepd::{Daemon, programs, text};

#[test]
fn the_first_command_works_as_it_is_printed() {
    let daemon = Daemon::with_workers(1);
    let mut lines = daemon.said().iter().map(|line| line.trim());
    lines.find(|line| line.starts_with("export SKEP_SOCKET=")).unwrap();
    let command = lines.find(|line| !line.starts_with("export ")).unwrap();
    let shown = daemon.run(command);
    assert!(shown.status.success(), "{command}: {}", text(&shown));
    assert!(text(&shown).contains("worker-1"), "{command}: {}", text(&shown));
}

#[test]
fn no_command_panics_on_a_closed_pipe() {
    let daemon = Daemon::with_workers(1);
    for (command, code) in [
        ("skepd dev call-as-worker", 0),
        ("skepd dev remove nothing", 1),
        ("skepd --log-level nothing", 2),
        ("skepd --help", 0),
        ("skep node ls", 0),
        ("skep node rm nothing", 1),
        ("skep completion bash", 0),
    ] {
        // Descriptor 4 is a pipe whose only reader has been closed.
        let closed = "mkfifo pipe; exec 3<>pipe 4>pipe 3<&-; rm pipe";

        let ended = daemon.run(&format!("{closed}; {command} >&4 2>&4"));

        assert_eq!(ended.status.code(), Some(code), "{command}");
    }
}

#[test]
fn ctrl_c_prints_no_warning_and_no_stop_leaves_the_folder() {
    for (options, signal) in [
        ("--managers 1", "INT"),
        ("--managers 1", "HUP"),
        ("--managers 3 --workers 3 --demo", "INT"),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let log = folder.path().join("log");
        let mut process = Command::new(programs().join("skepd"))
            .env_clear()
            .env("TMPDIR", folder.path())
            .args(["dev", "--log-level", "warn,skepd=info"])
            .args(options.split(' '))
            .stdout(Stdio::piped())
            .stderr(std::fs::File::create(&log).unwrap())
            .spawn()
            .unwrap();
        let mut said = BufReader::new(process.stdout.take().unwrap()).lines().map_while(Result::ok);
        let is_up = said.any(|line| line.starts_with("Ctrl-C"));
        Command::new("sh")
            .args(["-c", &format!("kill -{signal} {}", process.id())])
            .status()
            .unwrap();
        let status = process.wait().unwrap();
        let log = std::fs::read_to_string(log).unwrap();
        assert!(is_up && status.success(), "{options}: {log}");
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 1, "only the log may stay");
        if signal == "HUP" {
            continue;
        }
        // On a busy machine, the start may warn of a slow disk.
        let (_, after_signal) = log.split_once("received a signal; stopping").unwrap();
        assert!(
            !after_signal.contains("WARN") && !after_signal.contains("ERROR"),
            "{options}: {log}"
        );
    }
}

#[test]
fn a_swarm_without_a_quorum_says_so_and_comes_back_from_its_disks() {
    let daemon = Daemon::dev(1, &["--managers", "3"]);
    for [command, expected] in [
        ["echo text | skep config create kept -", ""],
        ["skepd dev start", "each manager runs already"],
        ["skepd dev kill nobody", "name one of manager-1, manager-2, manager-3"],
        ["skepd dev kill manager-3", "Killed manager-3"],
        ["skepd dev kill manager-3", "manager-3 does not run"],
        ["skepd dev kill", "1 of 3 managers run, and a leader needs 2"],
        ["skepd dev add", "run 'skepd dev start'"],
        ["skepd dev kill manager-1; skepd dev kill manager-2", "0 of 3 managers run"],
        ["skepd dev start", "manager-3 has read its log from disk"],
        ["skep config ls", "kept"],
        ["skepd dev remove manager-1", "A join with its certificate is refused"],
        ["skep raft status", "2 (quorum 2), 1 removed permanently"],
        ["SKEP_SOCKET= skepd dev add", "SKEP_SOCKET names no simulated swarm"],
    ] {
        let printed = text(&daemon.run(command));
        assert!(printed.contains(expected), "{command}: {printed}\n{}", daemon.log());
    }
}

#[test]
fn the_managers_end_with_a_swarm_that_is_killed() {
    let mut daemon = Daemon::with_workers(0);
    assert!(UnixStream::connect(daemon.socket()).is_ok());
    daemon.kill();
    let has_ended = || match UnixStream::connect(daemon.socket()) {
        Ok(_) => Err("it accepts connections"),
        Err(_) => Ok(()),
    };
    until_blocking("the end of the manager", Duration::from_secs(60), has_ended).unwrap();
}
