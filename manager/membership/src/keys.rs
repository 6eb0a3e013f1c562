//! The key manager. It creates the keys that engines use for their gossip and for encrypted overlay
//! networks, and rotates them. Nodes get them with the session messages.
//!
//! The Lamport time of a key is at least the Unix time at which it was created. So the newest key
//! tells each leader when the last rotation was.

use std::time::{Duration, UNIX_EPOCH};

use rand::CryptoRng;
use skep_ca::Clock;
use skep_objects::cluster;
use skep_proto::{
    skep::EngineKeys,
    swarmkit::{Cluster, EncryptionKey, Node, encryption_key::Algorithm},
};
use skep_records::engine_keys;
use skep_store::{Store, StoreError, Tables};
use skep_work::{Activity, long_timers};
use tokio::time::sleep;

/// The subsystems, as engines name them.
const SUBSYSTEMS: [&str; 2] = ["networking:gossip", "networking:ipsec"];
/// The number of keys of each subsystem. Engines use the second newest as the primary key, and fail
/// with fewer than two. With three, the keys before and after it are known everywhere while a
/// rotation spreads.
const KEYS_EACH: usize = 3;
/// Bytes of an AES-128 key.
const KEY_BYTES: usize = 16;
/// The interval between rotations.
const ROTATION_INTERVAL: Duration = Duration::from_secs(12 * 60 * 60);
/// A new leader postpones an overdue rotation until it knows which nodes are away.
const OVERDUE_DELAY: Duration = Duration::from_secs(60);
/// Pause before a write that was refused is tried again.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Manages the network keys while this manager leads: creates missing ones, and replaces the oldest
/// of each subsystem every twelve hours. Never returns; safe to drop.
pub async fn run(store: Store, clock: Clock, mut rng: impl CryptoRng + Send) {
    let now = || clock.now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    write(&store, |cluster| complete(cluster, now(), &mut rng)).await;
    let age = Duration::from_secs(now().saturating_sub(rotated_at(&store.view())));
    let interval = long_timers::scaled(ROTATION_INTERVAL);
    let mut delay = interval.saturating_sub(age).max(OVERDUE_DELAY);
    loop {
        sleep(delay).await;
        delay = interval;
        record_absent_engines(&store).await;
        write(&store, |cluster| {
            rotate(cluster);
            complete(cluster, now(), &mut rng)
        })
        .await;
        tracing::info!("network keys rotated");
    }
}

/// Returns the time of the last rotation, in Unix seconds. Keys made by a stock or older leader
/// have small Lamport times, and so look overdue.
fn rotated_at(tables: &Tables) -> u64 {
    let keys = cluster::get(tables).into_iter().flat_map(|one| &one.network_bootstrap_keys);
    keys.map(|key| key.lamport_time).max().unwrap_or_default()
}

/// Records the keys of the engines that will miss a rotation, so that the dispatcher can bring them
/// up to date when they return. Retries until it succeeds.
async fn record_absent_engines(store: &Store) {
    loop {
        let nodes = absent_or_recorded(&store.view());
        let results =
            store.batch_of_any_size(&nodes, |tx, id| engine_keys::before_rotation(tx, id)).await;
        let Some(error) = results.into_iter().find_map(Result::err) else { return };
        tracing::warn!(failing = Activity::NetworkKeys.id(), %error, "storing the keys of absent engines failed; retrying");
        sleep(RETRY_DELAY).await;
    }
}

fn absent_or_recorded(tables: &Tables) -> Vec<String> {
    let absent = tables.all::<Node>().filter(|node| engine_keys::is_away(node));
    let recorded = skep_records::list_readable::<EngineKeys>(tables, &[]);
    absent.map(|node| node.id.clone()).chain(recorded.map(|record| record.node_id)).collect()
}

/// Writes the cluster object if `change` returns true. Retries until it succeeds.
async fn write(store: &Store, mut change: impl FnMut(&mut Cluster) -> bool) {
    loop {
        let written = store
            .update(|tx| {
                let Some(stored) = cluster::get(tx) else { return Ok(false) };
                let mut cluster = Cluster::clone(stored);
                if change(&mut cluster) {
                    tx.update(cluster)?;
                }
                Ok::<bool, StoreError>(true)
            })
            .await;
        match written {
            Ok(true) => return Activity::NetworkKeys.succeeded(),
            Ok(false) => tracing::debug!("there is no cluster object yet to hold network keys"),
            Err(error) => {
                tracing::warn!(failing = Activity::NetworkKeys.id(), %error, "storing the network keys failed; retrying")
            }
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Adds the missing keys of each subsystem. Returns whether there were any.
fn complete(cluster: &mut Cluster, unix_seconds: u64, rng: &mut impl CryptoRng) -> bool {
    let keys = &mut cluster.network_bootstrap_keys;
    let clock = &mut cluster.encryption_key_lamport_clock;
    let before = keys.len();
    for subsystem in SUBSYSTEMS {
        while keys.iter().filter(|key| key.subsystem == subsystem).count() < KEYS_EACH {
            // Engines ignore a new key whose time equals that of a key they have. A stock leader
            // leaves its last used time in the clock, so increment first.
            *clock = clock.saturating_add(1).max(unix_seconds);
            keys.push(new_key(subsystem, *clock, rng));
        }
    }
    if keys.len() > before {
        // An older leader takes the clock's value for its next key.
        *clock = clock.saturating_add(1);
    }
    keys.len() > before
}

/// Drops the oldest key of each full subsystem, to make room for a new one.
fn rotate(cluster: &mut Cluster) {
    let keys = &mut cluster.network_bootstrap_keys;
    for subsystem in SUBSYSTEMS {
        while keys.iter().filter(|key| key.subsystem == subsystem).count() >= KEYS_EACH {
            let of_subsystem = keys.iter().enumerate().filter(|(_, k)| k.subsystem == subsystem);
            let Some((oldest, _)) = of_subsystem.min_by_key(|(_, key)| key.lamport_time) else {
                break;
            };
            keys.remove(oldest);
        }
    }
}

fn new_key(subsystem: &str, lamport_time: u64, rng: &mut impl CryptoRng) -> EncryptionKey {
    let mut key = [0; KEY_BYTES];
    rng.fill_bytes(&mut key);
    EncryptionKey {
        subsystem: subsystem.to_owned(),
        algorithm: Algorithm::Aes128Gcm.into(),
        key: key.to_vec().into(),
        lamport_time,
    }
}

#[cfg(test)]
mod tests {
    use rand::{SeedableRng, rngs::StdRng};
    use skep_proto::swarmkit::{NodeStatus, node_status::State};
    use skep_store::solo::lead_alone;

    use super::*;

    fn times(cluster: &Cluster, subsystem: &str) -> Vec<u64> {
        let keys = cluster.network_bootstrap_keys.iter();
        keys.filter(|key| key.subsystem == subsystem).map(|key| key.lamport_time).collect()
    }

    #[test]
    fn a_new_cluster_gets_three_keys_of_each_kind_and_a_clock() {
        let mut rng = StdRng::seed_from_u64(5);
        let mut cluster = Cluster::default();
        let start = 1_800_000_000;
        assert!(complete(&mut cluster, start, &mut rng));
        assert_eq!(times(&cluster, "networking:gossip"), [start, start + 1, start + 2]);
        assert_eq!(times(&cluster, "networking:ipsec"), [start + 3, start + 4, start + 5]);
        assert_eq!(cluster.encryption_key_lamport_clock, start + 6);
        let mut keys: Vec<_> =
            cluster.network_bootstrap_keys.iter().map(|k| k.key.clone()).collect();
        keys.sort();
        keys.dedup();
        assert_eq!(keys.len(), 6, "all different");
        assert!(keys.iter().all(|key| key.len() == 16));
        assert!(!complete(&mut cluster, start, &mut rng), "nothing is missing any more");
    }

    #[test]
    fn a_rotation_replaces_the_oldest_key_of_each_kind() {
        let mut rng = StdRng::seed_from_u64(5);
        let mut cluster = Cluster { encryption_key_lamport_clock: 99, ..Cluster::default() };
        complete(&mut cluster, 0, &mut rng);
        rotate(&mut cluster);
        complete(&mut cluster, 0, &mut rng);
        assert_eq!(times(&cluster, "networking:gossip"), [101, 102, 107]);
        assert_eq!(times(&cluster, "networking:ipsec"), [104, 105, 108]);
    }

    #[tokio::test(start_paused = true)]
    async fn keys_are_there_from_the_start_and_replaced_every_twelve_hours() {
        let store = Store::system();
        let _solo = lead_alone(&store);
        let cluster = Cluster { id: "c".into(), ..Default::default() };
        store.update(|tx| tx.create(cluster)).await.unwrap();
        let manager =
            tokio::spawn(run(store.clone(), Clock::manual(UNIX_EPOCH), StdRng::seed_from_u64(5)));
        let gossip =
            |store: &Store| times(cluster::get(&store.view()).unwrap(), "networking:gossip");
        tokio::time::sleep(Duration::from_secs(1)).await;
        let first = gossip(&store);
        assert_eq!(first.len(), 3);
        tokio::time::sleep(ROTATION_INTERVAL).await;
        let second = gossip(&store);
        assert_eq!((second.len(), &second[..2]), (3, &first[1..]));
        manager.abort();
    }

    #[tokio::test(start_paused = true)]
    async fn changes_of_leader_do_not_postpone_the_rotation_and_absent_engines_are_recorded() {
        const TERM: Duration = Duration::from_secs(50 * 60);
        let store = Store::system();
        let _solo = lead_alone(&store);
        let cluster = Cluster { id: "c".into(), ..Default::default() };
        store.update(|tx| tx.create(cluster)).await.unwrap();
        for (id, state) in [("up", State::Ready), ("down", State::Down)] {
            let node = Node {
                id: id.into(),
                description: Some(Default::default()),
                status: Some(NodeStatus { state: state.into(), ..Default::default() }),
                ..Default::default()
            };
            store.update(|tx| tx.create(node)).await.unwrap();
        }
        let mut sets: Vec<Vec<_>> = Vec::new();
        // 25 hours in all.
        for term in 0..30 {
            let clock = Clock::manual(UNIX_EPOCH + TERM * (1_000 + term));
            let leader = run(store.clone(), clock.clone(), StdRng::seed_from_u64(5));
            let ticking = async {
                for _ in 0..TERM.as_secs() / 60 {
                    sleep(Duration::from_secs(60)).await;
                    clock.advance(Duration::from_secs(60));
                }
            };
            tokio::select! {
                () = leader => {}
                () = ticking => {}
            }
            let view = store.view();
            let keys = &cluster::get(&view).unwrap().network_bootstrap_keys;
            sets.push(keys.iter().map(engine_keys::id).collect());
        }
        sets.dedup();
        assert_eq!(sets.len(), 3);
        assert_eq!(engine_keys::get(&store.view(), "down").unwrap().keys, sets[0]);
        assert_eq!(engine_keys::get(&store.view(), "up"), None);
    }
}
