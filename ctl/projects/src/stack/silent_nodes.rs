//! Finds the nodes of a stack that have stopped answering. Until such a node is marked as down, its
//! tasks count as running, and so their services as converged.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::future::join_all;
use skep_client::{containers, machines::StoredNodes as _};
use skep_ctl_base::{connect::Connection, errors::one_line};
use skep_deployer::content::listed;
use skep_proto::{
    pairing::partner_id,
    reason::Reason,
    skep::{ContainerCall, ContainerOperation, GetUsageRequest, UsageGroup, UsageRow},
    swarmkit::list_nodes_request::Filters,
};
use tokio::time::{sleep, timeout};

/// The most nodes that are asked. In a larger stack, those that report no usage are asked first.
const NODES_MAX: usize = 50;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// A node has this long to connect to a manager that has just started.
const RETRY_DELAY: Duration = Duration::from_secs(3);

/// Warns of each silent node that has tasks of the stack. An election does not matter: each manager
/// has its own links to the nodes.
pub async fn warn(connection: &Connection, stack: &str) {
    let group = UsageGroup::Task.into();
    let stack = stack.to_owned();
    let request = connection.request(GetUsageRequest { group, stack, ..Default::default() });
    let Ok(reply) = connection.stats().get_usage(request).await else { return };
    let mut by_host: BTreeMap<String, Vec<UsageRow>> = BTreeMap::new();
    for task in reply.into_inner().rows {
        by_host.entry(task.hostname.clone()).or_default().push(task);
    }
    let mut hosts = Vec::from_iter(by_host);
    hosts.sort_by_key(|(_, tasks)| tasks.iter().any(|task| task.sampled_tasks > 0));
    let asking = hosts.iter().take(NODES_MAX).map(async |(host, tasks)| {
        let task_id = &tasks.first()?.id;
        if !is_silent(connection, task_id).await || !has_skepd(connection, host).await {
            return None;
        }
        sleep(RETRY_DELAY).await;
        is_silent(connection, task_id).await.then(|| warning(host, tasks))
    });
    for warning in join_all(asking).await.into_iter().flatten() {
        eprintln!("Warning: {}", one_line(&warning));
    }
}

/// Returns whether the `skepd` on a task's node does not answer. Any other error is from the
/// manager, or shows that the node is there.
async fn is_silent(connection: &Connection, task_id: &str) -> bool {
    let call = ContainerCall::new(task_id, ContainerOperation::State);
    match timeout(ANSWER_TIMEOUT, containers::ask(&connection.backend(), call)).await {
        Ok(Ok(_)) => false,
        Ok(Err(status)) => Reason::NodeUnreachable.is_in(&status),
        Err(_) => true,
    }
}

/// Returns whether the machine with this host name is paired with a skepd. Lists the stored nodes,
/// because only they have the labels of a pair.
async fn has_skepd(mut connection: &Connection, host: &str) -> bool {
    let filters = Filters { names: vec![host.to_owned()], ..Filters::default() };
    let nodes = connection.list_stored(filters).await.unwrap_or_default();
    nodes.iter().any(|node| partner_id(node).is_some())
}

fn warning(host: &str, tasks: &[UsageRow]) -> String {
    let services = tasks.iter().filter_map(|task| task.name.split('.').next());
    let services = BTreeSet::from_iter(services.map(str::to_owned));
    format!(
        "skepd on node {host} does not answer, so the tasks of {} there may not be running; check \
         the node, and see 'skep doctor'",
        listed(Vec::from_iter(services), ", ")
    )
}
