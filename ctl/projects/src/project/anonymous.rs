//! Protects the files in anonymous volumes. A task has such a volume if the `VOLUME`s of its image
//! were unknown when it was deployed.

use std::collections::{BTreeMap, BTreeSet};

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
};
use skep_ctl_operations::task;
use skep_objects::volumes::spec_name;
use skep_proto::{
    local_data::is_disposable,
    skep::{DeploymentRequest, ListNodeDataRequest, deployment_request::Source},
    swarmkit::{TaskState, list_tasks_request::Filters},
};

use super::restarts::replaces_tasks;
use crate::stack::{deployments, list::of_stack};

/// Refuses a request that would replace a task with such files, and warns of the other tasks.
pub async fn check(connection: &Connection, request: &DeploymentRequest) -> Result<(), Failure> {
    let Some(Source::File(file)) = &request.source else { return Ok(()) };
    let specs = file.services.iter().filter_map(|service| service.spec.as_ref());
    let kept = specs.filter(|spec| !is_disposable(spec.annotations.as_ref()));
    let kept = BTreeSet::from_iter(kept.map(spec_name));
    let mut found = with_files(connection, &request.stack).await;
    found.retain(|name, _| kept.contains(name.as_str()));
    if found.is_empty() {
        return Ok(());
    }
    let plan = deployments::plan(connection, request).await?;
    let mut refusals = Vec::new();
    for (name, volumes) in found {
        let volumes = Vec::from_iter(volumes).join(" and ");
        let advice = format!(
            "Save them with a dump or 'skep cp', run 'skep service rm {name}' and 'skep up --pull always', which names the volumes of the image, and copy them back. If they are not needed, give the service the label 'skep.local-data: disposable'"
        );
        if plan.services.iter().any(|change| change.name == name && replaces_tasks(change)) {
            let text = format!("{name} would restart, and lose the files in {volumes}. {advice}");
            refusals.push(Failure::Invalid(one_line(&text)));
        } else {
            let text = format!("{name} loses the files in {volumes} at its next restart. {advice}");
            eprintln!("Warning: {}", one_line(&text));
        }
    }
    if refusals.is_empty() { Ok(()) } else { Err(Failure::Several(refusals)) }
}

/// Finds the anonymous volumes that contain files, by service name. A stock leader reports none.
async fn with_files(connection: &Connection, stack: &str) -> BTreeMap<String, BTreeSet<String>> {
    let filters = Filters {
        labels: of_stack(stack).labels.into_iter().collect(),
        desired_states: vec![TaskState::Running.into()],
        ..Default::default()
    };
    let tasks = task::list(connection, filters).await.unwrap_or_default();
    let node_ids = BTreeSet::from_iter(tasks.into_iter().map(|task| task.node_id));
    let mut found: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    if node_ids.is_empty() {
        return found;
    }
    let request = ListNodeDataRequest { node_ids: Vec::from_iter(node_ids), is_removal: false };
    let reply = connection.volumes().list_node_data(connection.request(request)).await;
    for data in reply.map(|reply| reply.into_inner().data).unwrap_or_default() {
        if data.left_behind.starts_with("the anonymous volume") {
            found.entry(data.service_name).or_default().insert(data.left_behind);
        }
    }
    found
}
