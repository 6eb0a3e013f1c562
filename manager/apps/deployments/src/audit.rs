//! Summarizes the changes of a deployment for the audit log.

use skep_control::audit_summary;
use skep_proto::skep::{ChangeAction, DeploymentPlan};
use tonic::Response;

/// Builds the response to a submitted deployment. It includes the audit summary, and omits the
/// specs.
pub(crate) fn response(mut plan: DeploymentPlan) -> Response<DeploymentPlan> {
    let changes = describe(&plan);
    for service in &mut plan.services {
        (service.old, service.new) = (None, None);
    }
    let number = plan.deployment.as_ref().map_or(0, |deployment| deployment.number);
    audit_summary::response(plan, &format!("deployment {number}"), changes)
}

fn describe(plan: &DeploymentPlan) -> Vec<String> {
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
    let all = services.chain(payloads).chain(networks);
    let changes = all.filter(|(_, action, _)| *action != ChangeAction::Keep);
    Vec::from_iter(changes.map(|(name, action, specs)| {
        let fields = specs.map(|(old, new)| skep_access::changes::of_service(old.clone(), new));
        let what = match action {
            ChangeAction::Create => "created",
            ChangeAction::Remove => "removed",
            _ => fields.as_deref().filter(|fields| !fields.is_empty()).unwrap_or("updated"),
        };
        format!("{name}: {what}")
    }))
}
