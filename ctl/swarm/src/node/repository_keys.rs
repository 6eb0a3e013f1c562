//! The keys of the backup repository that a removed node may still have.

use skep_ctl_base::{connect::Connection, objects::Stored as _};
use skep_diagnosis::finding::shortened;
use skep_proto::{skep::GetRepositoryRequest, swarmkit::Node};

/// The warning for those of the nodes that have had the keys.
pub async fn warning(connection: &Connection, nodes: &[Node]) -> Option<String> {
    let request = connection.request(GetRepositoryRequest {});
    // The call also fails if the swarm has no repository.
    let holders =
        connection.repository().get_repository(request).await.ok()?.into_inner().key_holders;
    let had_keys =
        |node: &&Node| holders.as_ref().is_none_or(|holders| holders.node_ids.contains(&node.id));
    let names = Vec::from_iter(nodes.iter().filter(had_keys).map(|node| node.name()));
    (!names.is_empty()).then(|| {
        format!(
            "the keys of the backup repository {} on {}; unless you trust or have erased that \
             machine, change the storage's keys and the password, and pass both to 'skep backup \
             repository add --replace'",
            if holders.is_some() { "have been" } else { "may have been" },
            shortened(&names)
        )
    })
}
