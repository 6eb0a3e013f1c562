//! The leader's machine loses power: its connections stay open until the others detect the failure.
//! The network between the others loses packets.

use skep_testkit::{network, skepd_process::SETTLE_LIMIT};

use super::{
    agreement::{agreement, full_agreement},
    split_network::SplitNetwork,
};

/// Number of acknowledged writes that shows that the cluster works.
const PROGRESS: usize = 20;
/// Share of incoming packets that is lost at each of the others. The second loss is added to the
/// first.
const LOST: [f64; 2] = [0.05, 0.25];

#[tokio::test]
async fn connections_to_a_dead_machine_are_closed_and_writes_continue() {
    if network::skipped() {
        return;
    }
    let mut split = SplitNetwork::form().await;
    let before = full_agreement(&split.cluster).await;
    let followers = before.followers();
    let writers = split.write("power");
    writers.acknowledged(PROGRESS).await.unwrap();

    println!("the leader's machine loses power");
    for follower in followers {
        split.cut(before.leader, follower);
    }
    // The system's packets for the dead process are dropped too.
    split.cluster.managers[before.leader].kill();
    let gone = split.hosts[before.leader].addr;
    let connected = followers.map(|it| split.cluster.managers[it].connections_with(gone).unwrap());
    assert!(connected.iter().all(|count| *count > 0), "{connected:?}");
    agreement(&split.cluster, &followers).await;

    for share in LOST {
        println!("the others lose packets: {share}");
        for follower in followers {
            split.hosts[follower].lose_incoming(share).unwrap();
        }
        writers.acknowledged(PROGRESS).await.unwrap();
    }

    println!("the others give up their connections to it");
    for follower in followers {
        let manager = &split.cluster.managers[follower];
        manager
            .wait_for("its connections to end", SETTLE_LIMIT, async |manager| {
                match manager.connections_with(gone).map_err(|error| error.to_string())? {
                    0 => Ok(()),
                    open => Err(format!("{open} are open")),
                }
            })
            .await
            .unwrap();
    }

    println!("the machine is back");
    split.cluster.managers[before.leader].spawn().unwrap();
    split.heal().await;
    split.check(writers).await;
}
