//! `skep backup` with a repository in a folder, and stock restic. Volumes need engines, so these
//! tests save only the swarm's state.

use skep_testkit::requirements::{missing_programs, skipped};

use crate::daemon::skepd::{Daemon, text};

/// The output of a script that must end with this exit code.
#[track_caller]
fn run(daemon: &Daemon, script: &str, code: i32) -> String {
    let output = daemon.run(script);
    assert_eq!(output.status.code(), Some(code), "$ {script}\n{}", text(&output));
    text(&output)
}

#[track_caller]
fn prints(daemon: &Daemon, script: &str, code: i32, expected: &[&str]) {
    let printed = run(daemon, script, code);
    for part in expected {
        assert!(printed.contains(part), "$ {script}\nshould print {part:?}, and prints\n{printed}");
    }
    assert!(!printed.contains("sesame"), "$ {script}\nprints the password\n{printed}");
}

/// A manager with the file `password`, as an editor on Windows saves it.
fn start() -> Daemon {
    let daemon = Daemon::init();
    daemon.write("password", "\u{FEFF}\"open\" #sesame\r\n");
    daemon
}

#[test]
fn a_repository_is_added_used_and_removed() {
    if skipped(missing_programs("backups in a repository", &["restic"])) {
        return;
    }
    let daemon = start();
    let add = "skep backup repository add --password-file password $PWD/repository";
    let rebuild = "skep backup restore --new-machines --repository /";
    prints(&daemon, add, 0, &["Initialized the repository", rebuild, "mounted", "backed up as"]);
    prints(&daemon, add, 1, &["--replace"]);
    let wrong =
        "echo wrong | skep backup repository add --replace --password-file - $PWD/repository";
    prints(&daemon, wrong, 1, &["password"]);

    let saved = run(&daemon, "skep backup run --quiet --swarm", 0);
    let id = saved.split_whitespace().last().unwrap();
    prints(&daemon, "skep backup ls", 0, &[id, "swarm state"]);
    let stock = "restic --no-cache --no-lock -r repository --password-file password snapshots";
    prints(&daemon, stock, 0, &[id]);
    prints(&daemon, "skep backup check --quiet --all", 0, &["check: read all data"]);
    prints(&daemon, "skep backup prune --quiet", 0, &["cleanup: removed"]);
    let status = "skep backup status --format '{{.Name}}={{.Status}}'";
    prints(&daemon, status, 0, &["check=ok", "cleanup=ok"]);
    let inspect = "skep backup repository inspect -f '{{.Settings.Schedule}} {{.Host}}'";
    prints(&daemon, inspect, 0, &["@hourly skep-"]);

    // The hourly backup may have begun.
    let remove = "skep backup cancel; skep backup repository rm";
    prints(&daemon, remove, 0, &["Its backups stay there"]);
    run(&daemon, "skep backup ls", 1);
}

#[test]
fn a_swarm_is_rebuilt_from_a_repository_that_two_swarms_share() {
    if skipped(missing_programs("backups in a repository", &["restic"])) {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let repository = folder.path().display();
    let add = format!("skep backup repository add --quiet --password-file password '{repository}'");
    let access = format!("--repository '{repository}' --password-file password");

    let lost = start();
    run(&lost, "echo hello | skep config create greeting -", 0);
    run(&lost, "skep node update --label-add disk=ssd self", 0);
    let file = "# A remark.\nservices: {web: {image: app, deploy: {replicas: 0}}}\n";
    lost.write("compose.yaml", file);
    run(&lost, "skep stack deploy --quiet --resolve-image never -c compose.yaml shop", 0);
    let added = run(&lost, &add, 0);
    let id = added.split_whitespace().last().unwrap();
    drop(lost);

    let daemon = start();
    prints(&daemon, &add, 0, &["Opened the repository"]);
    run(&daemon, "skep swarm leave --force", 0);
    prints(&daemon, &format!("skep --socket nowhere backup ls {access}"), 0, &[id, "SWARM"]);
    let restore = format!("skep backup restore --new-machines {access}");
    prints(&daemon, &restore, 1, &["several swarms", "--id"]);

    let printed = run(&daemon, &format!("{restore} --id {id}"), 0);
    for part in ["Removed 1 node", "skep swarm join --token", "--label-add", "disk=ssd"] {
        assert!(printed.contains(part) && !printed.contains("Warning"), "{printed}");
    }
    let configs = run(&daemon, "skep config ls --format '{{.Name}}'", 0);
    assert_eq!(configs, "greeting\nshop.deployment-1\n");
    assert_eq!(run(&daemon, "skep stack files shop", 0), file);
    assert_eq!(run(&daemon, "skep node ls --quiet", 0).lines().count(), 1);
    // Its own backups from before the restore, and none of the other swarm.
    prints(&daemon, "skep backup ls --quiet", 0, &[id]);
}
