//! Stacks whose last deployment has not succeeded.

use std::collections::BTreeSet;

use skep_diagnosis::{Action, ActionKind, Finding, Id, Object, ObjectKind, Risk, Title, title};
use skep_objects::{service::update_phase::UpdatePhase, task::containers::service};
use skep_proto::skep::{Deployment, DeploymentState};
use skep_records::{deployment::key, get_readable, keys, numbers};
use skep_store::Tables;

use super::{Facts, LISTED_MAX};

/// How a deployment has ended without success.
#[derive(Clone, Copy)]
pub enum Failure {
    Failed,
    /// It has failed, and the services that did not converge have their previous specs again.
    RolledBack,
    Cancelled,
}

impl Failure {
    /// Returns `None` if the deployment has succeeded, or has not ended.
    pub fn of(tables: &Tables, deployment: &Deployment) -> Option<Failure> {
        match deployment.state() {
            DeploymentState::Failed if is_rolled_back(tables, deployment) => {
                Some(Failure::RolledBack)
            }
            DeploymentState::Failed => Some(Failure::Failed),
            DeploymentState::Cancelled => Some(Failure::Cancelled),
            _ => None,
        }
    }

    /// Returns the words for the verdict of the stack.
    pub fn summary(self) -> &'static str {
        match self {
            Failure::Failed => "deployment failed",
            Failure::RolledBack => "deployment rolled back",
            Failure::Cancelled => "deployment cancelled",
        }
    }

    fn title(self) -> Title {
        match self {
            Failure::Failed => title!("the last deployment has failed"),
            Failure::RolledBack => title!("the last deployment failed, and was rolled back"),
            Failure::Cancelled => title!("the last deployment was cancelled"),
        }
    }
}

/// Returns whether each service that has failed in a deployment has its previous spec again.
pub fn is_rolled_back(tables: &Tables, deployment: &Deployment) -> bool {
    let unconverged = deployment.progress.iter().filter(|progress| !progress.has_converged);
    let mut failed = unconverged.filter_map(|progress| service(tables, &progress.name)).peekable();
    failed.peek().is_some() && failed.all(|it| UpdatePhase::of(it) == UpdatePhase::RolledBack)
}

/// Returns the names of the stacks that have deployments.
pub fn stacks(tables: &Tables) -> BTreeSet<String> {
    keys::<Deployment>(tables, &[]).filter_map(|key| key.into_iter().next()).collect()
}

/// Returns the deployments of a stack, the newest first, up to the first unreadable one.
pub fn newest_first(tables: &Tables, stack: &str) -> impl Iterator<Item = Deployment> {
    let numbers = numbers::<Deployment>(tables, &[stack]).into_iter().rev();
    numbers.map_while(move |number| get_readable(tables, &key(stack, number)))
}

/// Returns the newest deployment of a stack.
pub fn last(tables: &Tables, stack: &str) -> Option<Deployment> {
    newest_first(tables, stack).next()
}

/// Reports each stack whose last deployment has failed or was cancelled, until the next one.
pub fn failed_deployments(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let findings = stacks(tables).into_iter().filter_map(|stack| {
        let deployment = last(tables, &stack)?;
        Some(finding(&deployment, Failure::of(tables, &deployment)?))
    });
    findings.take(LISTED_MAX).collect()
}

fn finding(deployment: &Deployment, failure: Failure) -> Finding {
    let Deployment { stack, number, error, .. } = deployment;
    let object = Object::named(ObjectKind::Stack, stack);
    let action =
        |kind, verb| Action::skep(Risk::None, kind, ["stack", verb, stack]).on(object.clone());

    let mut actions = vec![action(ActionKind::ShowStack, "status")];
    let advice = if *number > 1 {
        actions.push(action(ActionKind::RollBackStack, "rollback"));
        "Some services may not have its settings. Deploy again, or roll back:"
    } else {
        "Some services may not have its settings. Find the cause, and deploy again:"
    };

    let what = format!("deployment {number} of stack {stack} has not succeeded: {error}");
    Finding::warning(Id::DeploymentFailed, failure.title(), what)
        .advice(Risk::None, advice)
        .actions(actions)
        .objects([object])
}
