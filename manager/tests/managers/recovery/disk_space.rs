//! A file system runs full under a daemon: after space is freed, all acknowledged writes are there.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::Path,
};

use rand::Rng as _;
use skep_proto::{
    skep::{DaemonState, InitRequest},
    swarmkit::KeyRotation,
};
use skep_testkit::{
    skepd_process::{SETTLE_LIMIT, Skepd, SkepdOptions},
    writers::create_config,
};

use super::{mounts::Mount, start_through, unlock, wait_for_state};
use crate::managers::support::{create_surely, names, skepd, update_cluster};

/// Size of a config. The data is random, so that compression has no effect.
const CONFIG_BYTES: usize = 10_000;
/// Space for a log that has grown a few times.
const TWO_MEBIBYTES: &str = r#"mount -t tmpfs -o size=2m,mode=700 skep "$2""#;

fn fill(path: &Path) {
    let mut file = File::create(path).unwrap();
    let full = loop {
        if let Err(error) = file.write_all(&[0; 4096]) {
            break error;
        }
    };
    assert_eq!(full.kind(), io::ErrorKind::StorageFull);
}

/// "Disk full or failed", and the log line "cannot re-encrypt the node's key".
#[tokio::test]
async fn a_full_disk_loses_no_acknowledged_write_and_keeps_the_unlock_key() {
    let folder = tempfile::tempdir().unwrap();
    let Some(disk) = Mount::new(TWO_MEBIBYTES, folder.path()) else { return };
    let mut options = SkepdOptions::new(skepd(), "manager");
    options.arguments = vec!["--state-dir".into(), folder.path().join("state").into()];
    start_through(&mut options, &disk.enter());
    let mut manager = Skepd::start(options).await.unwrap();
    let settings = InitRequest { autolock: true, ..Default::default() };
    let old = manager.init_with(settings).await.unwrap().unlock_key;
    create_surely(&manager, "before").await;
    let ballast = disk.path(&folder.path().join("ballast"));
    fill(&ballast);

    update_cluster(&manager, |request| {
        request.rotation = Some(KeyRotation { manager_unlock_key: true, ..Default::default() });
    })
    .await;
    let new = manager.keys().await.unwrap().unlock_key;
    manager
        .wait_for("a word on the key", SETTLE_LIMIT, async |manager| {
            let log = manager.log();
            let line = log.lines().find(|line| line.contains("cannot re-encrypt the node's key"));
            match line {
                Some(line) if line.contains("No space left on device") => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await
        .unwrap();

    let mut acknowledged = vec!["before".to_owned()];
    let refused = loop {
        let name = format!("config-{}", acknowledged.len());
        let mut data = vec![0; CONFIG_BYTES];
        rand::rng().fill_bytes(&mut data);
        match create_config(&manager.control_client(), &name, data).await {
            Ok(()) => acknowledged.push(name),
            Err(status) => break status,
        }
    };
    let error = wait_for_state(&manager, DaemonState::Error).await;
    assert!(error.contains("raft/log: No space left on device"), "{error}; {refused}");

    manager.stop().await.unwrap();
    fs::remove_file(ballast).unwrap();
    manager.restart().await.unwrap();
    wait_for_state(&manager, DaemonState::Locked).await;
    unlock(&manager, &new).await.unwrap_err();
    unlock(&manager, &old).await.unwrap();
    create_surely(&manager, "after").await;
    let held = names(&manager).await;
    assert!(acknowledged.iter().all(|name| held.contains(name)), "{acknowledged:?} {held:?}");
}

#[tokio::test]
async fn a_manager_uses_its_reserve_and_continues_when_there_is_room_again() {
    let folder = tempfile::tempdir().unwrap();
    let mount = r#"mount -t tmpfs -o size=96m,mode=700 skep "$2""#;
    let Some(disk) = Mount::new(mount, folder.path()) else { return };
    let mut options = SkepdOptions::new(skepd(), "manager");
    options.arguments = vec!["--state-dir".into(), folder.path().join("state").into()];
    start_through(&mut options, &disk.enter());
    let manager = Skepd::start(options).await.unwrap();
    manager.init_with(InitRequest { autolock: true, ..Default::default() }).await.unwrap();
    create_surely(&manager, "before").await;
    let ballast = disk.path(&folder.path().join("ballast"));
    fill(&ballast);

    let mut acknowledged = vec!["before".to_owned()];
    let mut write_until_refused = async |round: usize| loop {
        let name = format!("config-{round}-{}", acknowledged.len());
        let mut data = vec![0; 10 * CONFIG_BYTES];
        rand::rng().fill_bytes(&mut data);
        if create_config(&manager.control_client(), &name, data).await.is_err() {
            break;
        }
        acknowledged.push(name);
    };
    write_until_refused(0).await;
    create_surely(&manager, "with-the-reserve").await;
    for round in 1.. {
        write_until_refused(round).await;
        let settled = manager.wait_for("a start or an error", SETTLE_LIMIT, async |manager| {
            match manager.status().await.map_err(|status| status.to_string())?.state() {
                DaemonState::Pending => Err("pending".to_owned()),
                state => Ok(state),
            }
        });
        if settled.await.unwrap() == DaemonState::Error {
            break;
        }
    }

    fs::remove_file(ballast).unwrap();
    wait_for_state(&manager, DaemonState::Active).await;
    create_surely(&manager, "after").await;
    let held = names(&manager).await;
    assert!(acknowledged.iter().all(|name| held.contains(name)), "{acknowledged:?} {held:?}");
}
