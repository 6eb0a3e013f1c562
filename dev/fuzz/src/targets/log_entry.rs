//! An entry of the raft log, plain or packed, applied to a store.

use std::sync::LazyLock;

use bytes::Bytes;
use prost::Message as _;
use skep_proto::swarmkit::{
    InternalRaftRequest, Snapshot, StoreAction, StoreActionKind, StoreSnapshot,
    store_action::Target,
};
use skep_store::Store;

use crate::objects;

static STATE: LazyLock<Vec<u8>> = LazyLock::new(|| {
    Snapshot { store: Some(objects::swarm(0)), ..Default::default() }.encode_to_vec()
});

/// An entry is applied whole or not at all, and leaves a state that can be restored.
pub fn run(input: &[u8]) -> bool {
    let store = Store::system();
    let members = store.restore(1, &STATE).unwrap();
    let is_applied = store.apply(2, None, &Bytes::copy_from_slice(input)).is_ok();
    let state = store.snapshot().encode(&members);
    if !is_applied {
        assert!(Snapshot::decode(&*state).unwrap().store == Some(objects_before()));
    }
    store.restore(3, &state).expect("a snapshot of a store can be restored");
    is_applied
}

fn objects_before() -> StoreSnapshot {
    Snapshot::decode(&**STATE).unwrap().store.unwrap()
}

pub fn seeds() -> Vec<Vec<u8>> {
    let entry = |kind: StoreActionKind, target| {
        let action = StoreAction { action: kind.into(), target: Some(target) };
        InternalRaftRequest { id: 1, action: vec![action] }.encode_to_vec()
    };
    let mut seeds = Vec::new();
    for seed in 1..4 {
        let mut swarm = objects::swarm(seed);
        let mut task = swarm.tasks.remove(0);
        seeds.push(entry(
            StoreActionKind::StoreActionUpdate,
            Target::Service(swarm.services.remove(0)),
        ));
        seeds.push(entry(StoreActionKind::StoreActionRemove, Target::Node(swarm.nodes.remove(0))));
        seeds.push(entry(StoreActionKind::StoreActionUpdate, Target::Task(task.clone())));
        task.id = "u".repeat(25);
        seeds.push(entry(StoreActionKind::StoreActionCreate, Target::Task(task)));
    }
    // The mark of a packed entry, its length, and an LZ4 block of two literal bytes.
    seeds.push(vec![0, 2, 0, 0, 0, 0x20, 0x08, 0x01]);
    seeds
}
