//! The Docker Engine that runs on the same machine as this manager.

use std::{collections::BTreeSet, net::IpAddr};

use skep_objects::node::has_no_engine;
use skep_proto::swarmkit::Node;
use skep_raft_group::MemberState;

/// Returns all IP addresses of this machine.
pub fn machine() -> BTreeSet<IpAddr> {
    match if_addrs::get_if_addrs() {
        Ok(interfaces) => {
            interfaces.iter().map(|interface| interface.ip().to_canonical()).collect()
        }
        Err(error) => {
            tracing::warn!(%error, "the addresses of this machine cannot be read");
            BTreeSet::new()
        }
    }
}

/// Finds the engine whose node has one of this machine's addresses.
pub fn engine<'a>(
    nodes: impl Iterator<Item = &'a Node>,
    members: &[MemberState],
    machine: &BTreeSet<IpAddr>,
) -> Option<&'a Node> {
    let is_here = |node: &&Node| addr(node, members).is_some_and(|addr| machine.contains(&addr));
    nodes.filter(|node| !has_no_engine(node.description.as_ref())).find(is_here)
}

/// Returns the node's address. A stock manager may report `0.0.0.0` or a loopback address for its
/// own machine; then its address in the raft group is used.
fn addr(node: &Node, members: &[MemberState]) -> Option<IpAddr> {
    let told = node.status.as_ref().and_then(|status| status.addr.parse::<IpAddr>().ok());
    let told = told.map(|addr| addr.to_canonical()).filter(|addr| !addr.is_unspecified());
    if told.is_some_and(|addr| !addr.is_loopback()) {
        return told;
    }
    let member = members.iter().find(|member| member.node_id == node.id);
    member.and_then(|member| member.ip()).or(told)
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{EngineDescription, NodeDescription, NodeStatus};

    use super::*;

    fn node(id: &str, version: &str, addr: &str) -> Node {
        let engine = EngineDescription { engine_version: version.into(), ..Default::default() };
        Node {
            id: id.into(),
            description: Some(NodeDescription { engine: Some(engine), ..Default::default() }),
            status: Some(NodeStatus { addr: addr.into(), ..Default::default() }),
            ..Default::default()
        }
    }

    #[test]
    fn the_local_engine_is_recognized_by_its_address() {
        let member = MemberState {
            learner: false,
            raft_id: 1,
            node_id: "stock".into(),
            addr: "192.0.2.1:2377".into(),
            leader: true,
            reachable: true,
        };
        let machine = ["127.0.0.1", "192.0.2.1"].map(|addr| addr.parse().unwrap()).into();
        let table = [
            (node("worker", "27.0.1", "192.0.2.1"), true),
            (node("worker", "27.0.1", "::ffff:192.0.2.1"), true),
            (node("worker", "27.0.1", "127.0.0.1"), true),
            (node("worker", "27.0.1", "192.0.2.2"), false),
            (node("worker", "27.0.1", "0.0.0.0"), false),
            (node("worker", "27.0.1", ""), false),
            (node("stock", "27.0.1", "0.0.0.0"), true),
            (node("stock", "27.0.1", "127.0.0.1"), true),
            (node("ours", "skep-0.1.0", "192.0.2.1"), false),
        ];
        for (node, expected) in table {
            let found = engine([&node].into_iter(), std::slice::from_ref(&member), &machine);
            assert_eq!(found.is_some(), expected, "{node:?}");
        }
    }

    #[test]
    fn this_machine_has_addresses() {
        assert!(machine().contains(&IpAddr::from([127, 0, 0, 1])));
    }
}
