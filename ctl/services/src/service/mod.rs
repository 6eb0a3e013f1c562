//! `skep service`.
//!
//! `options` and `lists` turn a command line into a spec, and the crate `skep-ctl-operations`
//! sends it to the managers and waits until the service has converged.

pub mod canary;
mod create;
mod explain;
mod inspect;
pub mod list;
mod lists;
pub mod logs;
pub mod old_images;
mod options;
mod parse;
mod ports;
mod pretty;
mod rebalance;
pub mod registry;
mod release;
pub mod remove;
mod revisions;
mod runs;
#[cfg(test)]
mod spellings;
mod update;
pub mod warnings;

use clap::Subcommand;
use skep_ctl_base::{connect::Connection, errors::Failure, resolve::resolve, session::Session};
use skep_ctl_operations::task;
use skep_proto::swarmkit::{Service, Task};

/// The commands of `skep service`.
#[derive(Debug, Subcommand)]
pub enum Command {
    Abort(canary::Abort),
    Create(Box<create::Create>),
    Diff(revisions::Diff),
    Explain(explain::Explain),
    History(revisions::History),
    Inspect(inspect::Inspection),
    Logs(logs::Logs),
    #[command(alias = "list")]
    Ls(list::List),
    Promote(canary::Promote),
    Ps(list::Tasks),
    Rebalance(rebalance::Rebalance),
    Release(release::Release),

    #[command(alias = "remove")]
    Rm(remove::Remove),
    Rollback(update::RollBack),
    Run(runs::Run),
    Runs(runs::Runs),
    Scale(update::Scale),
    Update(Box<update::Update>),
}

/// Runs a command of `skep service`.
pub async fn run(command: Command, session: Session) -> Result<(), Failure> {
    match command {
        Command::Abort(abort) => abort.run(session).await,
        Command::Create(create) => create.run(session).await,
        Command::Diff(diff) => diff.run(session).await,
        Command::History(history) => history.run(session).await,
        Command::Inspect(inspect) => inspect.run(session).await,
        Command::Explain(explain) => explain.run(session).await,
        Command::Logs(logs) => logs.run(session).await,
        Command::Ls(list) => list.run(session).await,
        Command::Promote(promote) => promote.run(session).await,
        Command::Ps(tasks) => tasks.run(session).await,
        Command::Rebalance(rebalance) => rebalance.run(session).await,
        Command::Release(release) => release.run(session).await,
        Command::Rm(remove) => remove.run(session).await,
        Command::Rollback(rollback) => rollback.run(session).await,
        Command::Run(run) => run.run(session).await,
        Command::Runs(runs) => runs.run(session).await,
        Command::Scale(scale) => scale.run(session).await,
        Command::Update(update) => update.run(session).await,
    }
}

/// The argument of a command that accepts either a service or a single task.
enum Subject {
    Service(Box<Service>),
    Task(Box<Task>),
}

/// Finds the service that `given` names, or else the service with that key in this folder's
/// project.
async fn find_service(connection: &Connection, given: &str) -> Result<Service, Failure> {
    match resolve(connection, given).await {
        Err(missing @ Failure::NotFound { .. }) => {
            crate::container::project::service(connection, given).await?.ok_or(missing)
        }
        result => result,
    }
}

/// Finds the service that `given` names, else the task, else the service with that key in this
/// folder's project.
async fn subject(connection: &Connection, given: &str) -> Result<Subject, Failure> {
    match resolve::<Service>(connection, given).await {
        Ok(service) => Ok(Subject::Service(Box::new(service))),
        Err(missing @ Failure::NotFound { .. }) => match task::resolve(connection, given).await? {
            Some(task) => Ok(Subject::Task(Box::new(task))),
            None => match crate::container::project::service(connection, given).await? {
                Some(service) => Ok(Subject::Service(Box::new(service))),
                None => Err(missing),
            },
        },
        Err(failure) => Err(failure),
    }
}
