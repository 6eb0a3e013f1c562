//! Transcripts of `skep backup`.

use std::os::unix::fs::PermissionsExt as _;

use crate::support::{FakeDaemon, World, transcript};

/// The warning about a backup without a passphrase.
const OPEN: &str = "! Warning: the backup is not sealed: anyone who can read it controls the swarm and reads its secrets; use \
    --passphrase-file\n";

/// A daemon with a config, and the path of a file beside its socket.
fn daemon(file: &str) -> (FakeDaemon, String) {
    let daemon = FakeDaemon::start(World::active());
    daemon.skep_with_input(&["config", "create", "greeting", "-"], "hello");
    let path = daemon.socket().with_file_name(file).to_str().unwrap().to_owned();
    (daemon, path)
}

#[test]
fn a_backup_is_written_inspected_and_verified() {
    let (daemon, path) = daemon("swarm.backup");
    let shown = daemon.skep(&["backup", "create", &path]);
    let (first, rest) = shown.split_once('\n').unwrap();
    let what = "1 node, 0 services and 0 tasks at 2026-01-02T15:04:05Z";
    assert!(first.starts_with(&format!("{path}: {what}, ")), "{shown}");
    assert_eq!(rest, OPEN);
    assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(
        daemon.skep(&["backup", "create", &path]),
        format!(
            "! Error: backup {path}: the file exists; choose another name, or replace it with --force\nexit 1\n"
        )
    );

    // Without a daemon.
    let offline = |arguments: &[&str]| {
        transcript(std::path::Path::new("/nowhere"), &[&["backup"], arguments].concat(), "")
    };
    assert_eq!(offline(&["verify", &path]), format!("Complete: {what}\n"));
    let shown = offline(&["inspect", &path]);
    for line in ["Created at:     2026-01-02T15:04:05Z\n", "Log index:      40 (term 2)\n"] {
        assert!(shown.contains(line), "{shown}");
    }
    assert_eq!(offline(&["inspect", "--format", "{{.Objects.config}}", &path]), "1\n");
    let mut damaged = std::fs::read(&path).unwrap();
    damaged.pop();
    std::fs::write(&path, damaged).unwrap();
    for command in ["inspect", "verify", "restore"] {
        let shown = daemon.skep(&["backup", command, &path]);
        let expected = format!(
            "! Error: cannot use backup {path}: incomplete: the file ends in block 2; use another backup\nexit 1\n"
        );
        assert_eq!(shown, expected, "{command}");
    }
}

#[test]
fn a_sealed_backup_goes_through_pipes() {
    let (daemon, _) = daemon("");
    let passphrase = daemon.file("passphrase", "open sesame\n");
    let sealed = ["--passphrase-file", &passphrase, "-"];
    let output = std::process::Command::new(env!("CARGO_BIN_EXE_skep"))
        .args(["backup", "create"])
        .args(sealed)
        .env("SKEP_SOCKET", daemon.socket())
        .output()
        .unwrap();
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    let run = |arguments: &[&str]| daemon.skep_with_input(arguments, &output.stdout);
    let shown = run(&[&["backup", "verify"], &sealed[..]].concat());
    assert!(shown.starts_with("Complete: 1 node"), "{shown}");
    assert_eq!(
        run(&["backup", "verify", "-"]),
        "! Error: cannot use backup from standard input: the backup is sealed; set --passphrase-file\nexit 1\n"
    );
}

#[test]
fn single_objects_are_restored_by_name() {
    let (daemon, path) = daemon("swarm.backup");
    daemon.skep_with_input(&["secret", "create", "key", "-"], "hunter2");
    daemon.skep(&[
        "service",
        "create",
        "--detach",
        "--no-resolve-image",
        "--name",
        "web",
        "--secret",
        "key",
        "nginx",
    ]);
    daemon.skep(&["backup", "create", &path]);
    let restore = |words: &[&str]| daemon.skep(&[&["backup", "restore"], words, &[&path]].concat());
    assert_eq!(restore(&["--only", "service/web"]), "service/web: unchanged\n");
    assert_eq!(
        restore(&["--only", "config/greeting"]),
        "config/greeting: exists; labels updated\n"
    );

    for command in [["service", "rm", "web"], ["secret", "rm", "key"], ["config", "rm", "greeting"]]
    {
        daemon.skep(&command);
    }
    assert_eq!(
        restore(&["--only", "service/web"]),
        "! Error: service/web needs what the swarm does not have: secret/key; restore it too with --with-missing\nexit 1\n"
    );
    assert_eq!(
        restore(&["--only", "secret/key", "--only", "config/greeting", "--dry-run"]),
        "secret/key: would be created\nconfig/greeting: would be created\n"
    );
    assert_eq!(
        restore(&["--only", "service/web", "--with-missing"]),
        "secret/key: created\nservice/web: created\n"
    );
    assert_eq!(daemon.world().secrets[0].spec.as_ref().unwrap().data, "hunter2");
    daemon.skep(&["config", "rm", "greeting"]);
    daemon.skep_with_input(&["config", "create", "greeting", "-"], "good evening");
    assert_eq!(
        restore(&["--only", "config/greeting"]),
        "! Error: config greeting exists with other data, which cannot be replaced; remove it first with 'skep config rm'\n\
         exit 1\n"
    );
    assert_eq!(
        restore(&["--only", "config/other"]),
        "! Error: the backup has no config other; 'skep backup inspect' shows what it has\nexit 1\n"
    );
}
