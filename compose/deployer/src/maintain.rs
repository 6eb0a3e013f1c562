//! Changes of a stack's history outside of a rollout.

use std::collections::BTreeSet;

use skep_proto::{
    prost_types::Timestamp,
    skep::{Deployment, DeploymentPart, DeploymentState},
};
use skep_records::Typed as _;
use skep_store::Tables;

use crate::{
    Refused, Write,
    cleanup::Unused,
    content::payload_names,
    files,
    history::{History, Record, deployments, is_unfinished},
    plan::queue::live_content,
    rollout::finished,
};

/// The cancellation of a stack's unfinished deployments.
pub struct Cancellation {
    /// The numbers of the deployments, in ascending order.
    pub numbers: Vec<u64>,
    /// The writes that cancel them.
    pub writes: Vec<Write>,
}

/// Cancels the unfinished deployments of a stack.
pub fn cancel(tables: &Tables, stack: &str, now: Timestamp) -> Result<Cancellation, Refused> {
    let (mut numbers, mut writes) = (Vec::new(), Vec::new());
    // The queued ones first, or the next would start.
    for deployment in deployments(tables, stack)?.into_iter().filter(is_unfinished).rev() {
        numbers.insert(0, deployment.number);
        writes.extend(cancel_one(tables, deployment, "it was cancelled", now)?);
    }
    Ok(Cancellation { numbers, writes })
}

/// Returns the writes that mark an unfinished deployment as cancelled.
pub fn cancel_one(
    tables: &Tables,
    mut deployment: Deployment,
    why: &str,
    now: Timestamp,
) -> Result<Vec<Write>, Refused> {
    finished(&mut deployment, DeploymentState::Cancelled, why.to_owned(), now);
    Ok(vec![Write::Resource(skep_records::put(tables, &deployment)?)])
}

/// Removes the finished deployments of a stack, and the secrets and configs that only they use.
pub fn clear(tables: &Tables, stack: &str) -> Result<Vec<Write>, Refused> {
    let mut history = History::read(tables, stack)?;
    let content = live_content(tables, stack, &history, history.records.first());
    let dropped: Vec<Record> =
        history.records.extract_if(.., |record| !record.is_active()).collect();
    let mut writes = history.stale_removals(tables);
    writes.extend(history.removals(tables, &dropped));
    writes.extend(history.incomplete_removals());
    writes.extend(crate::project::removal(tables, stack)?);
    let unused = Unused::find(tables, stack, &history, &content, &[], true);
    // Keep objects that no deployment has used: a file that another tool deploys may declare them.
    let used: BTreeSet<_> = dropped
        .iter()
        .filter_map(|record| record.content(tables))
        .flat_map(payload_names)
        .collect();
    let mut payloads = unused.payloads;
    payloads.retain(|stored| used.contains(&(stored.payload.kind, stored.payload.name.clone())));
    writes.extend(Unused { payloads, networks: Vec::new() }.removals());
    Ok(writes)
}

/// Removes the deployments of a stack that a tool has removed or cleared which knows only the
/// configs.
pub fn remove_stale(tables: &Tables, stack: &str) -> Result<Vec<Write>, Refused> {
    Ok(History::read(tables, stack)?.stale_removals(tables))
}

/// Stores the deployments that release 0.1 has kept in configs as typed objects. Stale ones must
/// have been removed.
pub fn migrate(tables: &Tables, stack: &str) -> Result<Vec<Write>, Refused> {
    let (mut writes, mut known) = (Vec::new(), BTreeSet::new());
    for record in History::read(tables, stack)?.records.iter().filter(|record| record.can_migrate())
    {
        writes.extend(record.writes(tables, &mut known)?);
    }
    Ok(writes)
}

/// Removes content and files that belong to no deployment: a leader can fail between two writes of
/// a large one, and an older leader does not know the files.
pub fn remove_unused_parts(tables: &Tables) -> Vec<Write> {
    let all: Result<Vec<Deployment>, _> = skep_records::list(tables, &[]).collect();
    // A deployment that cannot be read may need any part.
    let Ok(all) = all else { return Vec::new() };
    let used: BTreeSet<(&str, &str)> =
        all.iter().map(|d| (d.stack.as_str(), d.content_digest.as_str())).collect();
    let parts = skep_records::list_readable::<DeploymentPart>(tables, &[]);
    let unused =
        parts.filter(|part| !used.contains(&(part.stack.as_str(), part.content_digest.as_str())));
    unused
        .filter_map(|part| skep_records::remove::<DeploymentPart>(tables, &part.key()))
        .map(Write::Resource)
        .chain(files::remove_unused(tables, &all))
        .collect()
}
