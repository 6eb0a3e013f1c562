//! `--dry-run`: what a command would change, without changing it.

use serde_json::{Value, json};
use skep_ctl_base::{errors::Failure, remote::restricted_user, session::Session};
use skep_docker_json as shapes;
use skep_objects::{labels, service::spec_change::stored_spec};
use skep_proto::{
    roles::Permission,
    skep::SpecChange,
    swarmkit::{Service, ServiceSpec},
};

use crate::{
    diff::{Difference, differences},
    plan,
};

/// The option of commands that can say what they would do.
#[derive(Debug, Default, clap::Args)]
pub struct DryRun {
    /// Show the changes without applying them
    #[arg(long)]
    dry_run: bool,
}

impl DryRun {
    /// Returns whether `--dry-run` was given.
    pub fn is_asked(&self) -> bool {
        self.dry_run
    }
}

/// Prints how `spec` differs from what `service` has, or from nothing, and where tasks would go.
pub async fn show(
    session: &mut Session,
    service: Option<&Service>,
    spec: &ServiceSpec,
    change: SpecChange,
) -> Result<(), Failure> {
    let own = service.and_then(|s| s.spec.as_ref());
    let old = own.map_or_else(|| json!({}), shapes::inspect::service_spec);
    let stored = stored_spec(&own.cloned().unwrap_or_default(), spec, change);
    let new: Value = shapes::inspect::service_spec(&stored);
    let found = differences(&old, &new);
    let stack = labels::text(spec, labels::STACK);
    let user = restricted_user(&session.connection)
        .await?
        .filter(|user| !user.may(Permission::Deploy, stack));
    if change != SpecChange::Update && user.is_some() {
        session.output.line(
            "Variables and commands are hidden, and may change too; see 'skep service diff --help'.",
        )?;
    } else if found.is_empty() {
        session.output.line("No changes.")?;
    }
    found.iter().map(Difference::line).try_for_each(|line| session.output.line(line))?;
    if user.is_some_and(|user| user.may(Permission::Operate, stack)) {
        return session.output.line("The managers check and place a dry run only for deployers.");
    }
    plan::show(session, service, spec, change).await
}
