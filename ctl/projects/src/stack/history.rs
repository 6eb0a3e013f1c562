//! `skep stack history`.

use serde_json::{Value, json};
use skep_ctl_base::{
    errors::Failure,
    output::{Column, ListOptions, column, without_empty_last},
    session::Session,
};
use skep_ctl_operations::fallback;
use skep_deployer::history::{self, state_word};
use skep_docker_json::time;
use skep_proto::skep::Deployment;

use super::{choice::StackChoice, deployments, summary};

const COLUMNS: &[Column] = &[
    column("ID", "DEPLOYMENT"),
    column("CreatedAt", "CREATED"),
    column("Status", "STATUS"),
    column("Services", "SERVICES"),
    column("Origin", "ORIGIN"),
    column("Author", "AUTHOR"),
];

/// List the last ten deployments of a stack
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep stack history --format id,status,origin shop")]
pub struct History {
    /// Remove finished deployments, and the secrets and configs that only they use
    #[arg(long)]
    clear: bool,
    #[command(flatten)]
    options: ListOptions,
    #[command(flatten)]
    stack: StackChoice,
}

impl History {
    /// Prints a row for each deployment, the newest first.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let stack = self.stack.name()?;
        if self.clear {
            deployments::check_reachable(&session.connection).await?;
            return deployments::clear(&session.connection, &stack).await;
        }
        let tables = fallback::read::history(&session.connection, &stack).await?;
        let records = history::History::read(&tables, &stack)?.records;
        let services = |index: usize| Some(&records.get(index)?.content(&tables)?.services[..]);
        let changes = |index| {
            let both = services(index + 1).zip(services(index));
            both.map(|(old, new)| summary::between(&stack, old, new)).unwrap_or_default()
        };
        let rows = records.iter().enumerate();
        let rows =
            Vec::from_iter(rows.map(|(index, record)| row(&record.deployment, &changes(index))));
        session.output.list(without_empty_last(COLUMNS, &rows), &rows, &self.options)
    }
}

fn row(deployment: &Deployment, changes: &[String]) -> Value {
    json!({
        "ID": deployment.number,
        "CreatedAt": time::ago_or_nothing(deployment.created_at.as_ref()),
        "Status": state_word(deployment.state()),
        "Services": deployment.services,
        "Origin": deployment.origin,
        "Error": deployment.error,
        "Changes": changes.join("; "),
        "Author": deployment.author,
    })
}
