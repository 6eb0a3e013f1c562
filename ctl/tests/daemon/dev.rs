//! What `skepd dev` prints.

use std::{
    io::{BufRead as _, BufReader},
    process::{Command, Stdio},
};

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
fn ctrl_c_prints_no_warning() {
    for options in ["--managers 1", "--managers 3 --workers 3 --demo"] {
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
        Command::new("sh").args(["-c", &format!("kill -INT {}", process.id())]).status().unwrap();
        let status = process.wait().unwrap();
        let log = std::fs::read_to_string(log).unwrap();
        assert!(is_up && status.success(), "{options}: {log}");
        // On a busy machine, the start may warn of a slow disk.
        let (_, after_signal) = log.split_once("received a signal; stopping").unwrap();
        assert!(
            !after_signal.contains("WARN") && !after_signal.contains("ERROR"),
            "{options}: {log}"
        );
    }
}
