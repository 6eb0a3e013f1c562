//! `skep logs`.

use skep_ctl_base::{errors::Failure, session::Session};
use skep_ctl_services::service::logs::LogOptions;

use super::choice::{Chosen, ServiceChoice};

/// Show the logs of a project's services, from all nodes
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  skep logs -f\n  skep logs --tail 100 web db")]
pub struct Logs {
    #[command(flatten)]
    options: LogOptions,
    /// Accepted for scripts of Compose; the output has no colors anyway
    #[arg(long, hide = true)]
    no_color: bool,
    #[command(flatten)]
    choice: ServiceChoice,
}

impl Logs {
    /// Prints the logs as they come.
    pub async fn run(self, session: Session) -> Result<(), Failure> {
        let Chosen { stack, services, .. } = self.choice.find(&session.connection).await?;
        let ids = services.into_iter().map(|service| service.id).collect();
        self.options.show_services(&session.connection, ids, &stack).await
    }
}
