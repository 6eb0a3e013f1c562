//! State folders of released versions can be opened completely.

use skep_proto::skep::DaemonState;
use skep_testkit::{
    described::{Described, differences},
    skepd_process::{SETTLE_LIMIT, Skepd},
};

use super::released::{Release, json_values, releases};
use crate::managers::support::{create_surely, start};

/// The recorded commands, and the fields that may differ: relative times, node states, which a new leader has to learn, and
/// the size of the manager's machine.
const RECORDED: &[(&str, &[&str], &[&str])] = &[
    ("config.json", &["config", "ls"], &["CreatedAt", "UpdatedAt"]),
    ("config.inspect.json", &["config", "inspect"], &[]),
    ("secret.json", &["secret", "ls"], &["CreatedAt", "UpdatedAt"]),
    ("secret.inspect.json", &["secret", "inspect"], &[]),
    ("network.json", &["network", "ls"], &[]),
    ("network.inspect.json", &["network", "inspect"], &[]),
    ("service.json", &["service", "ls"], &[]),
    ("service.inspect.json", &["service", "inspect"], &[]),
    ("node.json", &["node", "ls"], &["Status", "EngineVersion"]),
    (
        "node.inspect.json",
        &["node", "inspect"],
        &[
            "Version",
            "UpdatedAt",
            "Status",
            "ManagerStatus",
            "EngineVersion",
            "MemoryBytes",
            "NanoCPUs",
        ],
    ),
    ("tasks.json", &["task", "ls"], &["CurrentState", "Error"]),
];

/// Starts this version with the state folder of a released one.
async fn open(release: &Release, kind: &str) -> Skepd {
    let mut manager = start("manager-1").await;
    manager.kill();
    release.unpack_state(kind, &manager.state_dir());
    manager.restart().await.unwrap();
    manager
}

/// The old `skep` must print the same as when the folder was recorded.
fn compare(release: &Release, kind: &str, manager: &Skepd) {
    let mut found = Vec::new();
    for (file, command, changing) in RECORDED {
        let text = match command {
            [object, "inspect"] => {
                let ids = release.skep(manager, &[object, "ls", "--quiet"]);
                let ids: Vec<&str> = ids.split_whitespace().collect();
                release.skep(manager, &[*command, &ids].concat())
            }
            _ => release.skep(manager, &[*command, &["--format", "json"]].concat()),
        };
        let described = |text: &str| {
            let mut described = Described::default();
            described.add_json(file, &json_values(text).into());
            described.without(changing)
        };
        let recorded = described(&release.recorded(kind, file));
        found.extend(differences(&recorded, &described(&text), &[]));
    }
    assert!(found.is_empty(), "{} differences:\n{}", found.len(), found.join("\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_state_folder_of_a_released_version_can_be_opened() {
    for release in releases() {
        let manager = open(&release, "open").await;
        manager.wait_until_active().await.unwrap();
        compare(&release, "open", &manager);
        create_surely(&manager, "written-by-the-new-version").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_locked_state_folder_of_a_released_version_can_be_unlocked() {
    for release in releases() {
        let manager = open(&release, "locked").await;
        let locked = async |manager: &Skepd| match manager.status().await {
            Ok(status) if status.state() == DaemonState::Locked => Ok(()),
            other => Err(format!("{other:?}")),
        };
        manager.wait_for("the manager to be locked", SETTLE_LIMIT, locked).await.unwrap();
        let key = release.recorded("locked", "unlock-key.txt");
        release.skep_with_input(&manager, &["swarm", "unlock"], &key);
        manager.wait_until_active().await.unwrap();
        compare(&release, "locked", &manager);
        create_surely(&manager, "written-by-the-new-version").await;
    }
}
