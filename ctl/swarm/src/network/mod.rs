//! `skep network`: networks that span nodes.
//!
//! `addresses` turns the options of a new network into subnets, `usage` asks the managers who uses
//! what, `status` how full it is, in the words of Docker, and `shortages` which networks are nearly
//! full.

mod addresses;
mod check;
mod create;
mod inspect;
mod list;
mod pretty;
mod prune;
pub(crate) mod shortages;
mod status;
mod usage;

use clap::Subcommand;
use skep_ctl_base::{
    errors::Failure,
    input,
    resolve::resolve,
    session::Session,
    stored::{self, rows::network_labels},
};
use skep_proto::{network::PREDEFINED_LABEL, swarmkit::Network};

/// The commands of `skep network`.
#[derive(Debug, Subcommand)]
pub enum Command {
    Check(check::Check),
    Create(Box<create::Create>),
    Inspect(inspect::Inspection),
    #[command(alias = "list")]
    Ls(list::List),
    Prune(prune::Prune),
    #[command(alias = "remove")]
    Rm(Removal),
}

/// Remove networks
#[derive(Debug, clap::Args)]
pub struct Removal {
    /// Do not prompt for confirmation, and ignore networks that do not exist
    #[arg(short, long)]
    force: bool,
    #[command(flatten)]
    remove: stored::Remove,
}

/// Runs a command of `skep network`.
pub async fn run(command: Command, session: Session) -> Result<(), Failure> {
    match command {
        Command::Check(check) => check.run(session).await,
        Command::Create(create) => create.run(session).await,
        Command::Inspect(inspect) => inspect.run(session).await,
        Command::Ls(list) => list.run(session).await,
        Command::Prune(prune) => prune.run(session).await,
        Command::Rm(remove) => remove.run(session).await,
    }
}

impl Removal {
    async fn run(self, session: Session) -> Result<(), Failure> {
        if !self.force && !self.remove.dry_run {
            self.confirm(&session).await?;
        }
        let removed = self.remove.run::<Network>(session).await;
        match removed {
            Err(failure) if self.force => failure.without_missing(),
            removed => removed,
        }
    }
}

impl Removal {
    /// Asks for confirmation before the ingress network is removed.
    async fn confirm(&self, session: &Session) -> Result<(), Failure> {
        for name in &self.remove.names {
            // A network that cannot be found is reported later, by the removal.
            let Ok(network) = resolve::<Network>(&session.connection, name).await else { continue };
            if network.spec.as_ref().is_some_and(|spec| spec.ingress) {
                eprintln!(
                    "WARNING! Published ports are unreachable without an ingress network, until you create a new one with \
                     'skep network create --ingress'."
                );
                if !input::confirmed("Are you sure you want to continue? [y/N] ")? {
                    let text = "aborted: no network was removed; use --force to skip the prompt";
                    return Err(Failure::Invalid(text.into()));
                }
            }
        }
        Ok(())
    }
}

/// Returns whether the network is labelled as predefined, which means that every engine creates it
/// by itself.
fn is_predefined(network: &Network) -> bool {
    network_labels(network).contains_key(PREDEFINED_LABEL)
}
