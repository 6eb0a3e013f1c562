//! Autolock: a restarted manager waits for the unlock key, and the disk has no secret in plaintext.

use std::{fs, path::Path};

use skep_proto::{
    skep::{DaemonState, InitRequest, UnlockRequest},
    swarmkit::{Annotations, CreateSecretRequest, KeyRotation, SecretSpec},
};
use skep_testkit::skepd_process::{SETTLE_LIMIT, Skepd};
use tonic::Code;

use crate::managers::support::{create_surely, start, update_cluster, wait_for_log};

async fn unlock(manager: &Skepd, key: &str) -> Result<(), tonic::Status> {
    let request = UnlockRequest { unlock_key: key.to_owned() };
    manager.daemon_client().unlock(request).await.map(drop)
}

async fn restart_locked(manager: &mut Skepd) {
    manager.kill();
    manager.restart().await.unwrap();
    manager
        .wait_for("the manager to say that it is locked", SETTLE_LIMIT, async |manager| {
            let status = manager.status().await.map_err(|s| s.to_string())?;
            if status.state() == DaemonState::Locked { Ok(()) } else { Err(format!("{status:?}")) }
        })
        .await
        .unwrap();
}

#[tokio::test]
async fn a_locked_manager_waits_for_its_key_and_reports_it() {
    let mut manager = start("manager").await;
    let settings = InitRequest { autolock: true, ..Default::default() };
    let key = manager.init_with(settings).await.unwrap().unlock_key;
    assert!(key.starts_with("SWMKEY-1-"), "the unlock key is shown once");
    create_surely(&manager, "before").await;

    restart_locked(&mut manager).await;
    let status = manager.nodes().await.unwrap_err();
    assert!(status.message().contains("skep swarm unlock"), "{status}");
    let wrong = format!("SWMKEY-1-{}", "A".repeat(43));
    let status = unlock(&manager, &wrong).await.unwrap_err();
    assert_eq!(status.code(), Code::InvalidArgument, "{status}");
    unlock(&manager, &key).await.unwrap();
    create_surely(&manager, "after").await;
}

#[tokio::test]
async fn a_key_file_in_any_encoding_unlocks_a_manager() {
    let mut manager = start("manager").await;
    let settings = InitRequest { autolock: true, ..Default::default() };
    let key = manager.init_with(settings).await.unwrap().unlock_key;
    create_surely(&manager, "before").await;
    let file = manager.state_dir().with_file_name("unlock-key.txt");
    manager.options().arguments.extend(["--unlock-key-file".into(), file.clone().into()]);

    let text = format!("\u{FEFF}# of the swarm\r\n{key}\r\n");
    let wide: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for saved in [text.into_bytes(), wide] {
        fs::write(&file, saved).unwrap();
        manager.kill();
        manager.restart().await.unwrap();
        manager.wait_until_active().await.unwrap();
    }

    fs::write(&file, "SWMKEY-1").unwrap();
    restart_locked(&mut manager).await;
    wait_for_log(&manager, &["holds no unlock key"]).await;
    unlock(&manager, &key).await.unwrap();
    create_surely(&manager, "after").await;
}

#[tokio::test]
async fn a_rotated_unlock_key_replaces_the_old_one() {
    let mut manager = start("manager").await;
    let settings = InitRequest { autolock: true, ..Default::default() };
    let old = manager.init_with(settings).await.unwrap().unlock_key;
    update_cluster(&manager, |request| {
        request.rotation = Some(KeyRotation { manager_unlock_key: true, ..Default::default() });
    })
    .await;
    let new = manager.keys().await.unwrap().unlock_key;
    assert_ne!(old, new);
    wait_for_log(&manager, &["node key re-encrypted"]).await;
    restart_locked(&mut manager).await;
    unlock(&manager, &old).await.unwrap_err();
    unlock(&manager, &new).await.unwrap();
    create_surely(&manager, "after").await;
}

#[tokio::test]
async fn locking_a_cluster_later_leaves_no_plaintext_key() {
    let mut manager = start("manager").await;
    manager.init().await.unwrap();
    create_surely(&manager, "before").await;
    let autolock = |on: bool| {
        move |request: &mut skep_proto::swarmkit::UpdateClusterRequest| {
            let spec = request.spec.get_or_insert_default();
            spec.encryption_config.get_or_insert_default().auto_lock_managers = on;
        }
    };
    update_cluster(&manager, autolock(true)).await;
    // The key of the raft log was on the disk in plaintext, so it is replaced.
    wait_for_log(&manager, &["raft log key rotated"]).await;
    let key = manager.keys().await.unwrap().unlock_key;
    restart_locked(&mut manager).await;
    unlock(&manager, &key).await.unwrap();
    create_surely(&manager, "after").await;

    update_cluster(&manager, autolock(false)).await;
    manager
        .wait_for("the unlock key to be gone", SETTLE_LIMIT, async |manager| {
            let pem = fs::read_to_string(manager.state_dir().join("certificates/swarm-node.key"));
            let pem = pem.map_err(|error| error.to_string())?;
            if pem.contains("ENCRYPTED") { Err("the key is sealed".to_owned()) } else { Ok(()) }
        })
        .await
        .unwrap();
    manager.kill();
    manager.restart().await.unwrap();
    create_surely(&manager, "unlocked").await;
}

/// All files in a folder that contain these bytes.
fn files_with(folder: &Path, needle: &[u8]) -> Vec<String> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files_with(&path, needle));
        } else if fs::read(&path).unwrap().windows(needle.len()).any(|window| window == needle) {
            found.push(path.display().to_string());
        }
    }
    found
}

#[tokio::test]
async fn the_disk_has_no_secret_in_plaintext() {
    const PAYLOAD: &str = "the-payload-that-nobody-may-find";
    let mut manager = start("manager").await;
    let settings = InitRequest { autolock: true, snapshot_interval: 50, ..Default::default() };
    let keys = manager.init_with(settings).await.unwrap();
    let spec = SecretSpec {
        annotations: Some(Annotations { name: "secret".into(), ..Default::default() }),
        data: PAYLOAD.into(),
        ..Default::default()
    };
    let request = CreateSecretRequest { spec: Some(spec) };
    manager.control_client().create_secret(request).await.unwrap();
    // Enough entries for a snapshot, so that both the log and a snapshot contain the secret.
    for number in 0..120 {
        create_surely(&manager, &format!("config-{number}")).await;
    }
    manager.stop().await.unwrap();
    let folder = manager.state_dir();
    assert!(fs::read_dir(folder.join("raft")).unwrap().count() > 1, "there is a raft log");
    let secret_of = |token: &str| token.rsplit('-').next().unwrap().to_owned();
    let needles = [
        PAYLOAD.to_owned(),
        secret_of(&keys.worker_join_token),
        secret_of(&keys.manager_join_token),
        secret_of(&keys.unlock_key),
        "BEGIN PRIVATE KEY".to_owned(),
        "BEGIN EC PRIVATE KEY".to_owned(),
    ];
    for needle in needles {
        assert_eq!(files_with(&folder, needle.as_bytes()), Vec::<String>::new(), "{needle}");
    }
}
