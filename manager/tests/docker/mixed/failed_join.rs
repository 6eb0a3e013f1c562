//! Stock managers admit a Skep manager that has no space for their snapshot.

use rand::Rng as _;
use skep_proto::skep::JoinRequest;
use skep_testkit::{
    skepd_process::{SETTLE_LIMIT, Skepd},
    wait,
    writers::create_config,
};

use super::members::managers;
use crate::docker::stock::{compact_log, control, join_token, manager_addr, stock_swarm};

/// Maximum file size of the new manager: enough for its log, but not for the snapshot.
const FILE_BYTES_MAX: u64 = 800_000;
/// Size of a config that makes the snapshot too large. The data is random, so that compression has
/// no effect.
const CONFIG_BYTES: usize = 400_000;

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_join_leaves_no_member_in_a_stock_swarm() {
    let Some(mut swarm) = stock_swarm(2, 0).await else { return };
    let mut options = swarm.skepd_options("full-disk");
    options.file_bytes_max = Some(FILE_BYTES_MAX);
    let stock = swarm.engine(0);
    for number in 0..3 {
        let mut data = vec![0; CONFIG_BYTES];
        rand::rng().fill_bytes(&mut data);
        create_config(&control(stock), &format!("large-{number}"), data).await.unwrap();
    }
    compact_log(stock).await;
    let before = managers(stock);

    let full = Skepd::start(options).await.unwrap();
    let request = JoinRequest {
        remote_addrs: vec![manager_addr(stock)],
        token: join_token(stock, "manager"),
        ..JoinRequest::default()
    };
    let refused = full.daemon_client().join(request).await;
    wait::until("the member to be gone", SETTLE_LIMIT, async || match managers(stock) {
        now if now == before => Ok(()),
        now => Err(format!("{now:?}")),
    })
    .await
    .unwrap();
    assert!(refused.is_err(), "it has joined");
}
