//! The keys of the backup repository that a removed node may still have.

use skep_ctl_base::{connect::Connection, objects::Stored as _};
use skep_diagnosis::finding::shortened;
use skep_proto::{skep::GetRepositoryRequest, swarmkit::Node};
use tonic::Code;

/// Returns a warning if any of these nodes has had the keys of the backup repository.
pub async fn warning(connection: &Connection, nodes: &[Node]) -> Option<String> {
    let request = connection.request(GetRepositoryRequest::default());
    let recipients = match connection.repository().get_repository(request).await {
        Ok(reply) => reply.into_inner().key_recipients,
        // The swarm has no repository, or the leader knows none.
        Err(status) if [Code::NotFound, Code::Unimplemented].contains(&status.code()) => {
            return None;
        }
        Err(status) => {
            let cause = status.message();
            return Some(format!(
                "cannot tell who has had the keys of the backup repository: {cause}"
            ));
        }
    };
    let had_keys = |node: &&Node| {
        recipients.as_ref().is_none_or(|recipients| recipients.node_ids.contains(&node.id))
    };
    let names = Vec::from_iter(nodes.iter().filter(had_keys).map(|node| node.name()));
    (!names.is_empty()).then(|| {
        format!(
            "the keys of the backup repository {} on {}; unless you trust or have erased that \
             machine, change the storage's keys and the password, and pass both to 'skep backup \
             repository add --replace --password-file FILE --env-file FILE URL'",
            if recipients.is_some() { "have been" } else { "may have been" },
            shortened(&names)
        )
    })
}
