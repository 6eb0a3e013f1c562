//! Checks that programs for the public names of the first release still compile and run. The node
//! below is that release's smallest example, unchanged.

#![allow(deprecated)]

use std::sync::Arc;

use futures::{FutureExt as _, future::BoxFuture};
use skep_raft::storage::{FileLog, FileLogConfig, RealDisk};
use skep_raft::*;
use tokio::sync::watch;

/// Counts entries. Whoever waits for the count, or for the epoch that proposals need, watches them.
struct Counter {
    count: watch::Sender<u64>,
    epoch: watch::Sender<Option<Epoch>>,
}

impl StateMachine for Counter {
    fn apply(&mut self, entries: Vec<Committed>) -> Result<(), ApplyError> {
        self.count.send_modify(|count| *count += entries.len() as u64);
        Ok(())
    }
    // It will never commit; nobody waits for a single proposal here.
    fn refused(&mut self, _: Ticket, _: Refusal) {}
    fn leading(&mut self, epoch: Epoch, _: u64) {
        self.epoch.send_replace(Some(epoch));
    }
    fn following(&mut self) {
        self.epoch.send_replace(None);
    }
    fn snapshot(&self) -> SnapshotWriter {
        let count = *self.count.borrow();
        // A group of more must keep its membership here as well: it is what `restore` has to give
        // back.
        Box::new(move |membership| {
            let own = membership.members().next().map(Member::encode).unwrap_or_default();
            Ok([&count.to_le_bytes()[..], &own].concat().into())
        })
    }
    fn restore(&mut self, _: u64, data: bytes::Bytes) -> Result<Membership, RestoreError> {
        let (count, own) = data.split_first_chunk().ok_or_else(|| RestoreError::new("short"))?;
        self.count.send_replace(u64::from_le_bytes(*count));
        Ok(Membership::new(Member::decode(own), []))
    }
}

/// There is nobody to reach.
struct Nobody;

impl Transport for Nobody {
    fn send(&self, _: &Member, _: skep_proto::raftpb::Message) {}
    fn members_changed(&self, _: &Membership, _: RaftId) {}
    fn probe(&self, addr: &str) -> BoxFuture<'static, Result<(), ProbeError>> {
        std::future::ready(Err(ProbeError(format!("{addr}: there is nobody")))).boxed()
    }
}

#[tokio::test]
async fn the_smallest_node_runs_with_the_old_names() -> Result<(), Box<dyn std::error::Error>> {
    let folder = tempfile::tempdir()?;
    // Seals the log; a real node keeps it, or it could not read its log again.
    let keys = Keyring { current: DataKey::new([7; 32]), older: vec![] };
    for life in 1..=2 {
        let disk = Arc::new(RealDisk::open(folder.path())?);
        let log = FileLog::new(disk, &keys, FileLogConfig::default());
        let (count, epoch) = (watch::Sender::new(0), watch::Sender::new(None));
        let (mut counted, mut leads) = (count.subscribe(), epoch.subscribe());
        let way = match life {
            1 => Start::Bootstrap { node_id: "one".into(), addr: "nowhere:0".into() },
            _ => Start::Restart,
        };
        let config = Config::new(Timing::fast(), 1);
        let machine = Counter { count, epoch };
        let node = start(config, way, log, machine, Arc::new(Nobody)).await?;

        // Leading is a matter of moments in a group of one; by then everything old has been
        // applied.
        let epoch = leads.wait_for(Option::is_some).await?.unwrap();
        assert_eq!(*counted.borrow(), 3 * (life - 1));
        // Proposals do not wait for each other; each comes back through `apply` once it is certain.
        for ticket in 1..=3 {
            node.propose(epoch, Ticket(ticket), "one more".into())?;
        }
        counted.wait_for(|count| *count == 3 * life).await?;
        node.stop(true).await;
    }
    Ok(())
}

/// Uses every renamed item under its old path.
#[test]
fn old_names_are_aliases() {
    use skep_raft::{
        core::Core,
        door::{PeerMessage, Verdict, check},
    };

    let nothing = skep_proto::raftpb::Message::default();
    assert!(matches!(check(nothing, RaftId(1)), Ok(Verdict::Drop)));
    let taken: fn(PeerMessage) -> Verdict = Verdict::Take;
    let untold: fn(&Core) -> bool = Core::commits_untold;
    let tell: fn(&mut Core) = Core::tell_commits;
    let alike: fn(&Status, &Status) -> bool = Status::is_like;
    let _ = (taken, untold, tell, alike);
}
