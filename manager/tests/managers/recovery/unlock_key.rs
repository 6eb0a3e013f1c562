//! Unlock keys that are rotated while a manager is down.

use skep_proto::{
    skep::{DaemonState, InitRequest},
    swarmkit::KeyRotation,
};
use skep_testkit::skepd_process::SETTLE_LIMIT;

use super::{unlock, wait_for_state};
use crate::managers::support::{create_surely, names, start, update_cluster};

/// "A manager is locked", after a rotation.
#[tokio::test]
async fn a_manager_that_missed_a_key_rotation_needs_the_old_key_once() {
    let first = start("manager-1").await;
    let settings = InitRequest { autolock: true, ..Default::default() };
    let keys = first.init_with(settings).await.unwrap();
    let mut away = start("manager-2").await;
    away.join(&first, &keys.manager_join_token).await.unwrap();
    let third = start("manager-3").await;
    third.join(&first, &keys.manager_join_token).await.unwrap();

    away.kill();
    update_cluster(&first, |request| {
        request.rotation = Some(KeyRotation { manager_unlock_key: true, ..Default::default() });
    })
    .await;
    create_surely(&first, "meanwhile").await;
    let old = keys.unlock_key;
    let new = first.keys().await.unwrap().unlock_key;

    away.restart().await.unwrap();
    wait_for_state(&away, DaemonState::Locked).await;
    let refused = unlock(&away, &new).await.unwrap_err();
    assert!(refused.message().contains("invalid key provided"), "{refused}");
    unlock(&away, &old).await.unwrap();
    away.wait_until_active().await.unwrap();
    assert_eq!(names(&away).await, ["meanwhile".to_owned()].into());

    away.wait_for("the key to follow the cluster's", SETTLE_LIMIT, async |away| {
        let follows = away.log().contains("node key re-encrypted");
        follows.then_some(()).ok_or("it does not")
    })
    .await
    .unwrap();
    away.kill();
    away.restart().await.unwrap();
    wait_for_state(&away, DaemonState::Locked).await;
    unlock(&away, &old).await.unwrap_err();
    unlock(&away, &new).await.unwrap();
    away.wait_until_active().await.unwrap();
}
