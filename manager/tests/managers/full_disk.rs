//! A manager whose disk is full cannot join, and leaves no member behind that the quorum would
//! count. One that has room for its log goes on without room for a snapshot.

use std::cell::Cell;

use rand::Rng as _;
use skep_proto::skep::{GetRaftStatusRequest, InitRequest, JoinRequest};
use skep_testkit::{
    skepd_process::{SETTLE_LIMIT, Skepd, SkepdOptions},
    writers::create_config,
};

use crate::managers::support::{create, create_surely, skepd, start};

/// Too small for an empty log.
const NO_LOG_BYTES: u64 = 50_000;
/// Enough for a log, but not for a snapshot with the configs.
const NO_SNAPSHOT_BYTES: u64 = 800_000;
/// Size of a config. The data is random, so that compression has no effect.
const CONFIG_BYTES: usize = 400_000;
const SNAPSHOT_ENTRIES: u64 = 10;
/// So large that everything else in a log or snapshot is small beside it.
const SNAPSHOT_BYTES_MIN: u64 = 1 << 20;

async fn create_large(manager: &Skepd, name: &str, bytes: usize) -> Result<(), String> {
    let mut data = vec![0; bytes];
    rand::rng().fill_bytes(&mut data);
    let created = create_config(&manager.control_client(), name, data).await;
    created.map_err(|status| status.to_string())
}

#[tokio::test]
async fn a_manager_with_a_full_disk_cannot_join_and_leaves_no_member() {
    let first = start("manager-1").await;
    let settings = InitRequest { snapshot_interval: SNAPSHOT_ENTRIES, ..Default::default() };
    let token = first.init_with(settings).await.unwrap().manager_join_token;
    let second = start("manager-2").await;
    second.join(&first, &token).await.unwrap();
    for number in 0..3 {
        create_large(&first, &format!("large-{number}"), CONFIG_BYTES).await.unwrap();
    }
    for number in 0..2 * SNAPSHOT_ENTRIES {
        create(&first, &format!("small-{number}")).await.unwrap();
    }

    for limit in [NO_LOG_BYTES, NO_SNAPSHOT_BYTES] {
        let mut options = SkepdOptions::new(skepd(), "full-disk");
        options.file_bytes_max = Some(limit);
        let full = Skepd::start(options).await.unwrap();
        let request = JoinRequest {
            remote_addrs: vec![first.addr().to_string()],
            token: token.clone(),
            ..JoinRequest::default()
        };
        let refused = full.daemon_client().join(request).await;
        first.wait_until_ready(2, 2).await.unwrap();
        let refused = refused.unwrap_err();
        assert!(refused.message().contains("File too large"), "{refused}");
    }
}

#[tokio::test]
async fn a_manager_goes_on_when_its_next_snapshot_does_not_fit() {
    let mut manager = start("manager").await;
    let settings = InitRequest { snapshot_interval: SNAPSHOT_ENTRIES, ..Default::default() };
    manager.init_with(settings).await.unwrap();
    let written = Cell::new(0);
    let write = async |manager: &Skepd| {
        written.set(written.get() + 1);
        create_large(manager, &format!("config-{}", written.get()), CONFIG_BYTES / 4).await
    };
    // The next snapshot is due when the log has grown by half of the last one. So it is larger than
    // that one, and the log is not.
    let short_log = async |manager: &Skepd| {
        write(manager).await?;
        let status = manager.raft_client().get_raft_status(GetRaftStatusRequest {}).await;
        let status = status.map_err(|status| status.to_string())?.into_inner();
        let is_short = status.log_bytes < status.snapshot_bytes / 2;
        if is_short && status.snapshot_bytes > SNAPSHOT_BYTES_MIN {
            Ok(status.snapshot_bytes)
        } else {
            Err(format!("{status:?}"))
        }
    };
    let room = manager.wait_for("a large snapshot", SETTLE_LIMIT, short_log).await.unwrap();

    manager.kill();
    manager.options().file_bytes_max = Some(room);
    manager.restart().await.unwrap();
    manager
        .wait_for("a snapshot that does not fit", SETTLE_LIMIT, async |manager| {
            write(manager).await?;
            let log = manager.log();
            if log.contains("make room on the disk") { Ok(()) } else { Err(log) }
        })
        .await
        .unwrap();
    create_surely(&manager, "after").await;
}
