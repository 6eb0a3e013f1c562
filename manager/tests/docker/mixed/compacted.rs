//! Takes over a stock swarm whose log begins with a snapshot, then gives it back.

use skep_proto::skep::GetRaftStatusRequest;
use skep_testkit::{
    replica,
    skepd_process::{SETTLE_LIMIT, Skepd},
    wait,
    writers::create_config,
};
use tonic::Code;

use super::members::{leader, managers};
use crate::docker::{
    stock::{
        change_role, compact_log, control, join_as_manager, join_engine, keep_short_log,
        manager_addr, stock_swarm, wait_for_role,
    },
    support::{identity_of, keys},
};

/// Entries between snapshots, and entries kept after one, while Skep leads.
const SNAPSHOT_ENTRIES: u64 = 10;
/// Size of the configs that trigger a snapshot.
const LARGE_BYTES: usize = 3_000;

#[tokio::test(flavor = "multi_thread")]
async fn a_stock_swarm_with_a_snapshot_is_taken_over_and_given_back() {
    let Some(mut swarm) = stock_swarm(1, 1).await else { return };
    let mut first = swarm.start_skepd("skepd-1").await;
    let mut second = swarm.start_skepd("skepd-2").await;
    compact_log(swarm.engine(0)).await;

    // Join through a stock manager, then through a mixed group.
    let stock = swarm.engine(0);
    let mut addrs = vec![manager_addr(stock)];
    for skepd in [&first, &second] {
        join_as_manager(skepd, stock).await.unwrap();
        addrs.push(skepd.addr().to_string());
        let held = replica::wait_until_same(&identity_of(stock), &addrs).await.unwrap();
        assert!(held.has_text("after-compaction-14"), "{held:?}");
    }

    // Takeover: the stock manager is demoted while it leads.
    let (stock, newcomer) = (swarm.engine(0), swarm.engine(1));
    change_role(stock, "demote", stock).await;
    first.wait_until_ready(3, 2).await.unwrap();
    drop_the_log(&[&first, &second]).await;

    // Return: a stock manager gets a snapshot from Skep, and has to find its peers in it.
    join_engine(newcomer, &first.addr().to_string(), &keys(&first).await.manager_join_token);
    wait_for_role(newcomer, true).await;
    assert_eq!(managers(newcomer), ["skepd-1", "skepd-2", newcomer.name()]);
    let control = control(newcomer);
    let former = leader(&control, None).await;
    let skepds = [&mut first, &mut second];
    let place = skepds.iter().position(|skepd| skepd.name() == former).expect("one of ours leads");
    skepds[place].kill();
    leader(&control, Some(&former)).await;
    // On a busy machine, a second election can interrupt the write.
    let write = async || match create_config(&control, "without-the-former-leader", "x").await {
        Err(status) if status.code() != Code::AlreadyExists => Err(status),
        _ => Ok(()),
    };
    wait::until("a write without the former leader", SETTLE_LIMIT, write).await.unwrap();
    skepds[place].restart().await.unwrap();
    addrs[0] = manager_addr(newcomer);
    let held = replica::wait_until_same(&identity_of(newcomer), &addrs).await.unwrap();
    assert!(held.has_text("without-the-former-leader") && held.has_text("before-compaction-0"));
}

/// Makes Skep's managers take a snapshot, and drop the log before it.
async fn drop_the_log(managers: &[&Skepd]) {
    let control = managers[0].control_client();
    keep_short_log(&control, SNAPSHOT_ENTRIES).await;
    let status = async |manager: &Skepd| {
        let status = manager.raft_client().get_raft_status(GetRaftStatusRequest {}).await;
        status.map(tonic::Response::into_inner).map_err(|status| status.to_string())
    };
    let before = status(managers[0]).await.unwrap().last_index;
    // A snapshot is taken only after enough new data.
    for number in 0..3 * SNAPSHOT_ENTRIES {
        let data = "y".repeat(LARGE_BYTES);
        create_config(&control, &format!("under-our-lead-{number}"), data).await.unwrap();
    }
    for manager in managers {
        let dropped = async |manager: &Skepd| match status(manager).await? {
            status if status.first_index > before => Ok(()),
            status => Err(format!("{status:?}")),
        };
        manager.wait_for("the log to be dropped", SETTLE_LIMIT, dropped).await.unwrap();
    }
}
