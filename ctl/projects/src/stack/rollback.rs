//! `skep stack rollback` and `diff`: return to an earlier deployment, or see what that would
//! change.

use skep_ctl_base::{errors::Failure, session::Session};
use skep_proto::skep::{DeploymentRequest, deployment_request::Source};

use super::{choice::StackChoice, deployments, follow::RolloutOptions, show};
use crate::project::merges;

/// Roll a stack back to an earlier deployment: all services, secrets and configs together
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  skep stack rollback\n  skep stack rollback --to 3 shop")]
pub struct Rollback {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    rollout: RolloutOptions,
}

/// Show what a rollback would change; exit code 10 if there are changes
#[derive(Debug, clap::Args)]
pub struct Diff {
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, clap::Args)]
struct Target {
    /// Number of the deployment in 'skep stack history' [default: undo the last deployment, and
    /// keep the updates of images]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..))]
    to: Option<u64>,
    #[command(flatten)]
    stack: StackChoice,
}

impl Diff {
    /// Prints the changes.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let request = self.target.request()?;
        let plan = deployments::plan(&session.connection, &request).await?;
        show::dry_run(&mut session, &request, plan, show::Values::All).await
    }
}

impl Rollback {
    /// Returns to the deployment, and waits until the stack has converged.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let mut request = self.target.request()?;
        let plan = deployments::plan(&session.connection, &request).await?;
        // A request that is repeated must name the same deployment.
        request.source = Some(Source::RollbackTo(plan.rollback_to));
        self.rollout.confirm(&session.connection, &request).await?;
        merges::restore(&mut session, &request.stack, &plan, self.rollout.is_dry_run()).await?;
        self.rollout.run(&mut session, request).await
    }
}

impl Target {
    fn request(&self) -> Result<DeploymentRequest, Failure> {
        Ok(DeploymentRequest {
            stack: self.stack.name()?,
            source: Some(Source::RollbackTo(self.to.unwrap_or(0))),
            is_undo: self.to.is_none(),
            ..DeploymentRequest::default()
        })
    }
}
