//! Takes the state of the swarm at one moment.

use std::{collections::BTreeMap, sync::Arc};

use skep_ca::Clock;
use skep_objects::{cluster, names, time::unix_seconds};
use skep_proto::{
    skep::{BackupFacts, BackupManager},
    swarmkit::{
        Cluster, ClusterSnapshot, Config, Extension, Network, Node, Resource, Secret, Service,
        Task, Volume,
    },
};
use skep_raft::{Membership, NodeHandle, ReadError, Status};
use skep_store::{Kind, MeasuredSnapshot, Store, StoreSnapshotCapture, Tables};

/// The swarm as one manager has it.
#[derive(Clone)]
pub struct BackupSource {
    /// The manager's raft node.
    pub raft: NodeHandle,
    /// The swarm's objects.
    pub store: Store,
    /// The time of day.
    pub clock: Clock,
    /// Converts the membership as the manager does for its snapshots.
    pub membership_to_wire: fn(&Membership) -> ClusterSnapshot,
}

/// The swarm at one moment. It keeps its objects in memory.
pub struct Capture {
    objects: StoreSnapshotCapture,
    members: ClusterSnapshot,
    raft: Arc<Status>,
    created_at: i64,
}

impl BackupSource {
    /// Captures the swarm's state, including every write that was acknowledged before the call.
    pub async fn capture(&self) -> Result<Capture, ReadError> {
        self.raft.read_barrier().await?;
        let created_at = unix_seconds(self.clock.now());
        let objects = self.store.snapshot();
        let raft = self.raft.status();
        Ok(Capture { objects, members: (self.membership_to_wire)(&raft.members), raft, created_at })
    }
}

impl Capture {
    /// Describes the backup, and measures its content. Takes time proportional to the number of
    /// objects: do not call it on an async thread.
    pub fn measure(self) -> (BackupFacts, MeasuredSnapshot) {
        let Capture { objects, members, raft, created_at } = self;
        let content = objects.measure(&members);
        let tables: &Tables = objects.view();
        let cluster = cluster::get(tables);
        let own = raft.members.get(raft.own);
        let facts = BackupFacts {
            created_at,
            cluster_id: cluster.map(|cluster| cluster.id.clone()).unwrap_or_default(),
            raft_index: objects.index(),
            raft_term: raft.term,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            node_id: own.map(|member| member.node_id.clone()).unwrap_or_default(),
            managers: raft.members.members().map(|member| manager(member, tables)).collect(),
            objects: counts(tables),
            content_bytes: content.bytes(),
            locked: cluster.is_some_and(|cluster| cluster::unlock_key(cluster).is_some()),
        };
        (facts, content)
    }
}

fn manager(member: &skep_raft::Member, tables: &Tables) -> BackupManager {
    let node = tables.get_text::<Node>(&member.node_id);
    let description = node.and_then(|node| node.description.as_ref());
    let engine = description.and_then(|description| description.engine.as_ref());
    BackupManager {
        node_id: member.node_id.clone(),
        hostname: node.map_or("", |node| names::hostname(node)).to_owned(),
        addr: member.addr.clone(),
        raft_id: member.raft_id.0,
        version: engine.map(|engine| engine.engine_version.clone()).unwrap_or_default(),
    }
}

/// Counts the objects by kind, omitting kinds that have none.
fn counts(tables: &Tables) -> BTreeMap<String, u64> {
    let count = |kind| match kind {
        Kind::Node => tables.count::<Node>(),
        Kind::Service => tables.count::<Service>(),
        Kind::Task => tables.count::<Task>(),
        Kind::Network => tables.count::<Network>(),
        Kind::Cluster => tables.count::<Cluster>(),
        Kind::Secret => tables.count::<Secret>(),
        Kind::Resource => tables.count::<Resource>(),
        Kind::Extension => tables.count::<Extension>(),
        Kind::Config => tables.count::<Config>(),
        Kind::Volume => tables.count::<Volume>(),
    };
    let counted = Kind::ALL.map(|kind| (kind.as_str().to_owned(), count(kind) as u64));
    counted.into_iter().filter(|(_, count)| *count > 0).collect()
}
