//! Engines that return after rotations of the network keys.

use skep_objects::cluster;
use skep_records::engine_keys;

use super::*;

const SUBSYSTEMS: [&str; 2] = ["networking:gossip", "networking:ipsec"];

/// The keys after this many rotations.
fn keys_after(rotations: u8) -> Vec<EncryptionKey> {
    let times = 2 * rotations..2 * rotations + 6;
    let key = |time: u8| EncryptionKey {
        subsystem: SUBSYSTEMS[usize::from(time % 2)].into(),
        key: vec![time; 16].into(),
        lamport_time: time.into(),
        ..Default::default()
    };
    times.map(key).collect()
}

/// A model of the session and the key ring that a stock engine keeps in memory.
#[derive(Default)]
struct Engine {
    session_id: String,
    ring: Vec<EncryptionKey>,
    changes: usize,
}

impl Engine {
    fn running(rotations: u8) -> Engine {
        Engine { session_id: "former".into(), ring: keys_after(rotations), changes: 0 }
    }

    /// Panics on a set that would damage the ring.
    fn receive(&mut self, message: SessionMessage) {
        self.session_id = message.session_id;
        let keys = message.network_bootstrap_keys;
        let lacks = |keys: &[EncryptionKey], key: &EncryptionKey| {
            keys.iter().all(|other| other.lamport_time != key.lamport_time)
        };
        let added: Vec<_> = keys.iter().filter(|key| lacks(&self.ring, key)).cloned().collect();
        for subsystem in SUBSYSTEMS {
            let count = |keys: &[EncryptionKey]| {
                keys.iter().filter(|key| key.subsystem == subsystem).count()
            };
            assert_eq!(count(&keys), 3);
            assert!(self.ring.is_empty() || count(&added) <= 1, "{:?} to {keys:?}", self.ring);
        }
        self.changes += usize::from(!added.is_empty());
        self.ring.retain(|key| !lacks(&keys, key));
        self.ring.extend(added);
        self.ring.sort_by_key(|key| key.lamport_time);
    }

    /// Opens a session, and keeps it for some seconds with a heartbeat in every fifth.
    async fn connect(&mut self, running: &Running, duration_seconds: u64) {
        let description = Some(NodeDescription::default());
        let request = SessionRequest { description, session_id: self.session_id.clone() };
        let opened = running.dispatcher.session(from_addr("n1", "", request)).await;
        let mut messages = Messages { stream: opened.unwrap().into_inner() };
        self.receive(messages.next().await.unwrap());
        for second in 0..duration_seconds {
            if second % 5 == 0 {
                running.heartbeat("n1", &self.session_id).await.unwrap();
            }
            while let Ok(message) = timeout(seconds(1), messages.next()).await {
                self.receive(message.unwrap());
            }
        }
    }
}

/// A swarm whose engine `n1` was down during these rotations, and had the keys before them.
async fn away_during(rotations: std::ops::RangeInclusive<u8>) -> Running {
    let running = Running::with(&[("n1", State::Down)]).await;
    running.change("n1", |node| node.description = Some(NodeDescription::default())).await;
    set_keys(&running, rotations.start() - 1).await;
    for rotation in rotations {
        running.store.update(|tx| engine_keys::before_rotation(tx, "n1")).await.unwrap();
        set_keys(&running, rotation).await;
    }
    running
}

async fn set_keys(running: &Running, rotations: u8) {
    let stored = Cluster::clone(cluster::get(&running.store.view()).unwrap());
    let cluster = Cluster { network_bootstrap_keys: keys_after(rotations), ..stored };
    running.store.update(|tx| tx.update(cluster)).await.unwrap();
    sleep(seconds(1)).await;
}

fn has_record(running: &Running) -> bool {
    engine_keys::get(&running.store.view(), "n1").is_some()
}

#[tokio::test(start_paused = true)]
async fn an_engine_gets_the_current_keys_after_any_number_of_rotations() {
    for last in [2, 3, 4, 5, 60] {
        // With 0, it was lost just before the first rotation, and still counted as ready.
        for known in [0, 1] {
            let (running, mut engine) = (away_during(2..=last).await, Engine::running(known));
            engine.connect(&running, 30).await;
            assert_eq!(engine.ring, keys_after(last), "from {known} to {last}");
            assert!(!has_record(&running));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_next_leader_continues_at_any_step_also_after_another_rotation() {
    check_changes_of_leader(6).await;
}

async fn check_changes_of_leader(seconds_between_tries: usize) {
    for change_at in (0..25).step_by(seconds_between_tries) {
        for last in [5, 6] {
            let (running, mut engine) = (away_during(1..=5).await, Engine::running(0));
            engine.connect(&running, change_at).await;
            running.task.abort();
            let _next_leader = tokio::spawn(run(running.dispatcher.clone()));
            set_keys(&running, last).await;
            engine.connect(&running, 30).await;
            assert_eq!(engine.ring, keys_after(last), "change after {change_at} s");
            assert!(!has_record(&running));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_restarted_engine_gets_the_current_keys_at_once() {
    let (running, mut engine) = (away_during(1..=5).await, Engine::default());
    engine.connect(&running, 30).await;
    assert_eq!((engine.ring, engine.changes), (keys_after(5), 1));
    assert!(!has_record(&running));
}

#[tokio::test(start_paused = true)]
async fn an_engine_that_returned_under_an_older_leader_keeps_its_keys() {
    let (running, mut engine) = (away_during(1..=5).await, Engine::running(5));
    running.change("n1", |stored| stored.status = node("n1", State::Ready).status).await;
    engine.connect(&running, 30).await;
    assert_eq!(engine.changes, 0);
    assert!(!has_record(&running));
}

mod slow {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_next_leader_continues_at_any_step_also_after_another_rotation() {
        check_changes_of_leader(1).await;
    }
}
