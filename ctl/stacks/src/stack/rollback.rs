//! `skep stack rollback` and `diff`: return to an earlier deployment, or see what that would
//! change.

use skep_ctl_base::{errors::Failure, name_arg::NameArg, session::Session};
use skep_proto::skep::{DeploymentRequest, deployment_request::Source};

use super::{deployments, follow::RolloutOptions, show};
use crate::project::merges;

/// Roll a stack back to an earlier deployment: all services, secrets and configs together
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep stack rollback --to 3 shop")]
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
    /// Number of the deployment in 'skep stack history' [default: the last one that worked and was
    /// different]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..))]
    to: Option<u64>,
    /// Name of the stack
    #[arg(add = NameArg::OF_GROUP)]
    stack: String,
}

impl Diff {
    /// Prints the changes.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let request = self.target.request();
        let plan = deployments::plan(&session.connection, &request).await?;
        show::dry_run(&mut session, &request, plan, show::Values::All).await
    }
}

impl Rollback {
    /// Returns to the deployment, and waits until the stack has converged.
    pub(crate) async fn run(mut self, mut session: Session) -> Result<(), Failure> {
        let plan = deployments::plan(&session.connection, &self.target.request()).await?;
        // A request that is repeated must name the same deployment.
        self.target.to = Some(plan.rollback_to);
        let is_dry_run = self.rollout.is_dry_run();
        merges::restore(&mut session, &self.target.stack, plan.rollback_to, is_dry_run).await?;
        self.rollout.run(&mut session, self.target.request()).await
    }
}

impl Target {
    fn request(&self) -> DeploymentRequest {
        let source = Some(Source::RollbackTo(self.to.unwrap_or(0)));
        DeploymentRequest { stack: self.stack.clone(), source, ..DeploymentRequest::default() }
    }
}
