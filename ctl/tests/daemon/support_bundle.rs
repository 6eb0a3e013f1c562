//! `skep support-bundle` of a real swarm with secrets in every place where one can be.

use std::{collections::BTreeMap, fs, os::unix::fs::PermissionsExt as _, path::Path};

use skep_testkit::wait::until_blocking;

use crate::daemon::skepd::{Daemon, text};

/// Stands in every place where a secret can be.
const MARKER: &str = "hunter2-marker";
/// Timeout for the task to fail, on a busy machine.
const FAILURE_MAX: std::time::Duration = std::time::Duration::from_secs(30);

/// All files below a folder, with their names in it.
fn files(folder: &Path) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap().to_owned();
        if path.is_dir() {
            found.extend(files(&path).into_iter().map(|(n, text)| (format!("{name}/{n}"), text)));
        } else {
            found.insert(name, fs::read_to_string(path).unwrap());
        }
    }
    found
}

#[test]
fn a_bundle_has_everything_but_secrets() {
    let daemon = Daemon::with_workers(1);
    let run = |command: &str| {
        let output = daemon.run(command);
        assert!(output.status.success(), "{command}: {}", text(&output));
        text(&output)
    };
    daemon.write("payload", MARKER);
    run("skep secret create --label a=hunter2-marker password payload");
    run("skep config create --label a=hunter2-marker settings payload");
    run("skep network create --driver overlay --label a=hunter2-marker --opt a=hunter2-marker net");
    run(&[
        "skep service create --quiet --detach --name web --secret password --config settings",
        "--env PASSWORD=hunter2-marker --label a=hunter2-marker --container-label a=hunter2-marker",
        "--log-driver splunk --log-opt splunk-token=hunter2-marker",
        "--mount type=volume,source=data,target=/data,volume-opt=o=password=hunter2-marker",
        "--health-cmd 'check --password hunter2-marker' --network name=net,driver-opt=a=hunter2-marker",
        "nginx:1.27 serve --password hunter2-marker",
    ]
    .join(" "));
    until_blocking("the task to run", FAILURE_MAX, || {
        let replicas = run("skep service ls --format '{{.Replicas}}'");
        if replicas == "1/1\n" { Ok(()) } else { Err(replicas) }
    })
    .unwrap();
    let token = run("skep swarm join-token -q worker");

    let said = run("skep support-bundle bundle.tar.gz");
    assert!(said.starts_with("bundle.tar.gz is written."), "{said}");
    assert!(!daemon.run("skep support-bundle bundle.tar.gz").status.success(), "it is there");
    run("tar -xzf bundle.tar.gz");
    let folder = daemon.folder();
    let mode = fs::metadata(folder.join("bundle.tar.gz")).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);

    let unpacked = files(&folder.join("skep-support"));
    for (name, text) in &unpacked {
        assert!(!text.contains(MARKER), "{name}: {text}");
        assert!(!text.contains(token.trim()), "{name} has a join token");
    }
    let index = &unpacked["README.txt"];
    assert!(!index.contains("missing"), "{index}");
    let has = |end: &str, part: &str| {
        let found = unpacked.iter().find(|(name, _)| name.ends_with(end));
        let (_, text) = found.unwrap_or_else(|| panic!("{end} is not in {index}"));
        assert!(text.contains(part), "{end}: {text}");
    };
    has("doctor.txt", "quorum-margin");
    has("report.json", "\"commit_index\"");
    has("metrics.txt", "skep_raft_term");
    has("log.txt", "");
    has("services.json", "PASSWORD=<removed>");
    has("services.json", "nginx:1.27");
    has("tasks.json", "running");
    has("events.json", "\"Action\":\"create\"");
    has("machine.json", "Linux");

    run("skep support-bundle --with-environment open.tar.gz");
    let shown = run("tar -xzOf open.tar.gz skep-support/objects/services.json");
    assert!(shown.contains("PASSWORD=hunter2-marker"), "{shown}");
}
