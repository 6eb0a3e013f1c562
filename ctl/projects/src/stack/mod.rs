//! `skep stack`: services of Compose files that are deployed, changed and removed together.
//!
//! The crate `skep-compose` reads the files, and `deployments` submits them to the leader, which
//! rolls them out. `follow` shows the progress. Under a leader that does not run deployments,
//! this process runs them instead. A stack is known by a label of its objects, which Docker's
//! clients use too.

pub(crate) mod backups;
pub(crate) mod builds;
mod canary;
mod causes;
mod choice;
mod config;
mod deploy;
pub(crate) mod deployments;
pub(crate) mod files;
mod follow;
mod history;
pub(crate) mod images;
pub(crate) mod kept;
mod left_data;
pub(crate) mod list;
pub(crate) mod messages;
pub(crate) mod order;
mod policy;
pub(crate) mod ports;
mod private_values;
mod redeploy;
pub(crate) mod remove;
mod rollback;
pub(crate) mod show;
mod silent_nodes;
mod status;
pub(crate) mod steps;
mod summary;
pub(crate) mod verdict;

use clap::Subcommand;

pub(crate) use deploy::StackOptions;
pub(crate) use follow::RolloutOptions;
pub use list::services_by_stack;

use skep_ctl_base::{errors::Failure, session::Session};

/// The commands of `skep stack`.
#[derive(Debug, Subcommand)]
pub enum Command {
    Abort(canary::Abort),
    Allow(policy::Allow),
    Cancel(status::Cancel),
    Config(config::Config),
    #[command(alias = "up")]
    Deploy(deploy::Deploy),
    Diff(rollback::Diff),
    Disallow(policy::Disallow),
    Files(kept::Files),
    History(history::History),
    #[command(alias = "list")]
    Ls(list::List),
    Promote(canary::Promote),
    Ps(list::Tasks),
    Redeploy(redeploy::Redeploy),
    #[command(aliases = ["remove", "down"])]
    Rm(remove::Remove),
    Rollback(rollback::Rollback),
    Services(list::Services),
    Status(status::Status),
}

/// Runs a command of `skep stack`.
pub async fn run(command: Command, session: Session) -> Result<(), Failure> {
    match command {
        Command::Abort(abort) => abort.run(session).await,
        Command::Allow(allow) => allow.run(session).await,
        Command::Disallow(disallow) => disallow.run(session).await,
        Command::Cancel(cancel) => cancel.run(session).await,
        Command::Config(config) => config.run(),
        Command::Deploy(deploy) => deploy.run(session).await,
        Command::Diff(diff) => diff.run(session).await,
        Command::Files(files) => files.run(session).await,
        Command::Redeploy(redeploy) => redeploy.run(session).await,
        Command::History(history) => history.run(session).await,
        Command::Ls(list) => list.run(session).await,
        Command::Promote(promote) => promote.run(session).await,
        Command::Ps(tasks) => tasks.run(session).await,
        Command::Rm(remove) => remove.run(session).await,
        Command::Rollback(rollback) => rollback.run(session).await,
        Command::Services(services) => services.run(session).await,
        Command::Status(status) => status.run(session).await,
    }
}
