//! What a deployment changes, for the audit log. The leader has the plan, and the manager that was
//! called writes the record, so the summary is a header of the response.

use http::HeaderMap;
use skep_proto::skep::{ChangeAction, DeploymentPlan};
use tonic::{
    Response,
    metadata::{MetadataMap, MetadataValue},
};

const HEADER: &str = "skep-changes-bin";
/// Further changes are counted. The stack's history has all of them.
const SUMMARY_BYTES_MAX: usize = 800;

/// The response to a submitted deployment: with the summary, and without the specs.
pub(super) fn response(mut plan: DeploymentPlan) -> Response<DeploymentPlan> {
    let summary = MetadataValue::from_bytes(describe(&plan).as_bytes());
    for service in &mut plan.services {
        (service.old, service.new) = (None, None);
    }
    let mut response = Response::new(plan);
    response.metadata_mut().insert_bin(HEADER, summary);
    response
}

/// The summary in the headers of a response, if they have one.
pub fn summary(headers: &HeaderMap) -> Option<String> {
    let metadata =
        headers.contains_key(HEADER).then(|| MetadataMap::from_headers(headers.clone()))?;
    String::from_utf8(metadata.get_bin(HEADER)?.to_bytes().ok()?.into()).ok()
}

fn describe(plan: &DeploymentPlan) -> String {
    let services = plan.services.iter().map(|change| {
        (&change.name, change.action(), change.old.as_ref().zip(change.new.as_ref()))
    });
    let payloads = plan.payloads.iter().filter_map(|change| {
        Some((&change.new.as_ref().or(change.old.as_ref())?.name, change.action(), None))
    });
    let networks = plan.networks.iter().filter_map(|change| {
        let spec = change.new.as_ref().or(change.old.as_ref())?;
        Some((&spec.annotations.as_ref()?.name, change.action(), None))
    });
    let mut changes = services
        .chain(payloads)
        .chain(networks)
        .filter(|(_, action, _)| *action != ChangeAction::Keep);
    let mut text = format!(
        "deployment {}",
        plan.deployment.as_ref().map_or(0, |deployment| deployment.number)
    );
    while let Some((name, action, specs)) = changes.next() {
        let fields = specs.map(|(old, new)| skep_access::changes::of_service(old.clone(), new));
        let what = match action {
            ChangeAction::Create => "created",
            ChangeAction::Remove => "removed",
            _ => fields.as_deref().filter(|fields| !fields.is_empty()).unwrap_or("updated"),
        };
        if text.len() + name.len() + what.len() > SUMMARY_BYTES_MAX {
            return format!("{text}; and {} more", 1 + changes.count());
        }
        text = format!("{text}; {name}: {what}");
    }
    text
}
