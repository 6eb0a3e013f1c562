//! Kills the leaders of mixed groups repeatedly while clients write, for `SKEP_TEST_FAULT_SECONDS`.

use std::time::{Duration, Instant};

use skep_testkit::{replica, skepd_process::Skepd, writers::Writers};

use super::members::{Member, leader};
use crate::docker::{
    stock::{join_as_manager, keep_short_log, stock_swarm},
    support::identity_of,
};

/// Number of acknowledged writes under each new leader.
const WRITES_BETWEEN: usize = 20;

/// Less than is written while a member is away, so that it needs a snapshot, from both kinds of
/// leaders.
const KEPT_ENTRIES: u64 = 10;

fn duration() -> Duration {
    let set = std::env::var("SKEP_TEST_FAULT_SECONDS").ok();
    let seconds = set.map_or(10, |text| text.parse().expect("SKEP_TEST_FAULT_SECONDS is a number"));
    Duration::from_secs(seconds)
}

/// Kills leaders, and restarts each when its successor accepts writes. The last kill comes after
/// `duration`.
async fn kill_leaders(members: &mut [Member<'_>], writers: &Writers) {
    let began = Instant::now();
    let mut killed = Vec::new();
    while killed.is_empty() || began.elapsed() < duration() {
        let name = leader(&members[0].control(), None).await;
        let place = members.iter().position(|member| member.name() == name).expect("a member");
        members[place].kill();
        let since = Instant::now();
        let survivor = members[(place + 1) % members.len()].control();
        let next = leader(&survivor, Some(&name)).await;
        writers.acknowledged(WRITES_BETWEEN).await.unwrap();
        println!("{name} was killed; {next} led and took writes after {:?}", since.elapsed());
        members[place].restart().await;
        killed.push(name);
    }
}

/// Two stock managers and one Skep manager, or the reverse.
async fn nothing_is_lost(stock: usize, ours: usize) {
    let Some(mut swarm) = stock_swarm(stock, 0).await else { return };
    let mut skepds: Vec<Skepd> = Vec::new();
    for number in 1..=ours {
        let skepd = swarm.start_skepd(&format!("skepd-{number}")).await;
        join_as_manager(&skepd, swarm.engine(0)).await.unwrap();
        skepds.push(skepd);
    }
    let identity = identity_of(swarm.engine(0));
    let stock = swarm.engines.hosts().iter().map(Member::Stock);
    let mut members: Vec<Member> = stock.chain(skepds.iter_mut().map(Member::Ours)).collect();
    let addrs: Vec<String> = members.iter().map(Member::addr).collect();
    replica::wait_until_same(&identity, &addrs).await.unwrap();

    keep_short_log(&members[0].control(), KEPT_ENTRIES).await;
    let writers = Writers::start(members.iter().map(Member::control).collect(), "fault");
    writers.acknowledged(WRITES_BETWEEN).await.unwrap();
    kill_leaders(&mut members, &writers).await;
    let written = writers.stop().await;
    replica::wait_until_same(&identity, &addrs).await.unwrap();
    written.check(&members[0].control()).await.unwrap();
    println!("{} acknowledged, {} unknown", written.acknowledged.len(), written.unknown.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn two_stock_managers_and_one_skep_manager_survive_leader_kills() {
    nothing_is_lost(2, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_stock_manager_and_two_skep_managers_survive_leader_kills() {
    nothing_is_lost(1, 2).await;
}
