//! The row of a deployment. It has no registry credentials.

use serde::Serialize;
use skep_proto::skep::{Deployment, DeploymentState};

use super::rows::ms;

#[derive(Serialize)]
struct Row<'d> {
    stack: &'d str,
    number: u64,
    state: String,
    /// The user who deployed. Empty for root.
    author: &'d str,
    submitted: i64,
    converged: u32,
    /// The number of services that it applies.
    services: usize,
    error: &'d str,
    /// The services that have not converged, while it runs.
    pending: Vec<Pending<'d>>,
}

#[derive(Serialize)]
struct Pending<'d> {
    name: &'d str,
    summary: &'d str,
    trouble: &'d str,
}

/// Builds the row of a deployment.
pub fn row(deployment: &Deployment) -> impl Serialize {
    let is_running = deployment.state() == DeploymentState::Started;
    let pending = deployment.progress.iter().filter(|service| is_running && !service.has_converged);
    Row {
        stack: &deployment.stack,
        number: deployment.number,
        state: deployment
            .state()
            .as_str_name()
            .trim_start_matches("DEPLOYMENT_STATE_")
            .to_lowercase(),
        author: &deployment.author,
        submitted: ms(deployment.submitted_at.as_ref().or(deployment.created_at.as_ref())),
        converged: deployment.converged,
        services: (deployment.services as usize).saturating_sub(deployment.left.len()),
        error: &deployment.error,
        pending: pending
            .map(|service| Pending {
                name: &service.name,
                summary: &service.summary,
                trouble: &service.trouble,
            })
            .collect(),
    }
}
