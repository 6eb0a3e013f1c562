//! Reads and replaces single objects of an encoded snapshot, without decoding the others.

use bytes::Bytes;
use prost::{
    Message,
    encoding::{WireType, encode_key, encode_varint, encoded_len_varint, message},
};
use skep_proto::swarmkit::{Cluster, ClusterSnapshot, Node};

use crate::{
    RestoreError,
    fields::{Field, next_field},
    snapshot::{MEMBERSHIP, STORE},
};

/// Field numbers of `StoreSnapshot`.
const NODES: u32 = 1;
const CLUSTERS: u32 = 5;

/// Returns the cluster object in an encoded snapshot, and the members of its raft group. Returns
/// `None` if the snapshot has no cluster.
///
/// # Errors
/// `payload` is not a `Snapshot`.
pub fn cluster_in(payload: &[u8]) -> Result<Option<(Cluster, ClusterSnapshot)>, RestoreError> {
    let (mut cluster, mut membership) = (None, ClusterSnapshot::default());
    let mut rest = payload;
    while let Some(field) = next_field(&mut rest)? {
        match field {
            (MEMBERSHIP, Field::Delimited(value)) => membership = ClusterSnapshot::decode(value)?,
            (STORE, Field::Delimited(mut objects)) => {
                while let Some(field) = next_field(&mut objects)? {
                    if let (CLUSTERS, Field::Delimited(value)) = field {
                        cluster = Some(Cluster::decode(value)?);
                    }
                }
            }
            _ => {}
        }
    }
    Ok(cluster.map(|cluster| (cluster, membership)))
}

/// Replaces the membership and the cluster object in an encoded snapshot, and adds a node. Copies
/// the snapshot.
///
/// # Errors
/// `payload` is not a `Snapshot`.
pub fn with_cluster(
    payload: &[u8],
    membership: &ClusterSnapshot,
    cluster: &Cluster,
    node: &Node,
) -> Result<Bytes, RestoreError> {
    // Collect everything but the membership and the clusters, as a few long slices of `payload`.
    let (mut others, mut objects) = (Vec::new(), Vec::new());
    let mut rest = payload;
    loop {
        let before = rest;
        match next_field(&mut rest)? {
            None => break,
            Some((MEMBERSHIP, _)) => {}
            Some((STORE, Field::Delimited(store))) => objects.extend(without_clusters(store)?),
            Some(_) => others.push(&before[..before.len() - rest.len()]),
        }
    }

    let kept: usize = objects.iter().map(|piece| piece.len()).sum();
    let store_len =
        kept + message::encoded_len(CLUSTERS, cluster) + message::encoded_len(NODES, node);
    let other_len: usize = others.iter().map(|piece| piece.len()).sum();
    let heads = 1 + encoded_len_varint(store_len as u64);
    let len = other_len + message::encoded_len(MEMBERSHIP, membership) + heads + store_len;

    let mut bytes = Vec::with_capacity(len);
    others.iter().for_each(|piece| bytes.extend_from_slice(piece));
    message::encode(MEMBERSHIP, membership, &mut bytes);
    encode_key(STORE, WireType::LengthDelimited, &mut bytes);
    encode_varint(store_len as u64, &mut bytes);
    objects.iter().for_each(|piece| bytes.extend_from_slice(piece));
    message::encode(CLUSTERS, cluster, &mut bytes);
    message::encode(NODES, node, &mut bytes);
    Ok(bytes.into())
}

/// Returns the slices of an encoded `StoreSnapshot` that remain when its clusters are left out.
fn without_clusters(objects: &[u8]) -> Result<Vec<&[u8]>, RestoreError> {
    let (mut pieces, mut from) = (Vec::new(), 0);
    let mut rest = objects;
    loop {
        let at = objects.len() - rest.len();
        match next_field(&mut rest)? {
            None => break,
            Some((CLUSTERS, _)) => {
                pieces.push(&objects[from..at]);
                from = objects.len() - rest.len();
            }
            Some(_) => {}
        }
    }
    pieces.push(&objects[from..]);
    Ok(pieces)
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{RaftMember, Service, Snapshot, StoreSnapshot, Task};

    use super::*;

    #[test]
    fn with_cluster_changes_only_the_cluster_the_members_and_one_node() {
        let cluster = |id: &str| Cluster { id: id.into(), ..Cluster::default() };
        let node = |id: &str| Node { id: id.into(), ..Node::default() };
        let members = |raft_id| ClusterSnapshot {
            members: vec![RaftMember { raft_id, ..RaftMember::default() }],
            removed: Vec::new(),
        };
        let objects = StoreSnapshot {
            nodes: vec![node("n1")],
            services: vec![Service { id: "s1".into(), ..Service::default() }],
            tasks: vec![Task { id: "t1".into(), ..Task::default() }],
            clusters: vec![cluster("before")],
            ..StoreSnapshot::default()
        };
        let old = Snapshot {
            membership: Some(members(1)),
            store: Some(objects.clone()),
            ..Snapshot::default()
        };
        let payload = old.encode_to_vec();
        assert_eq!(cluster_in(&payload).unwrap(), Some((cluster("before"), members(1))));

        let changed = with_cluster(&payload, &members(2), &cluster("after"), &node("n2")).unwrap();
        let expected = Snapshot {
            membership: Some(members(2)),
            store: Some(StoreSnapshot {
                nodes: vec![node("n1"), node("n2")],
                clusters: vec![cluster("after")],
                ..objects
            }),
            ..Snapshot::default()
        };
        assert_eq!(Snapshot::decode(changed).unwrap(), expected);

        assert_eq!(cluster_in(&[]).unwrap(), None);
        assert!(cluster_in(b"no snapshot").is_err());
    }
}
