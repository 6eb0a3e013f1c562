//! `skep node`: the nodes of the swarm.

mod demotion;
mod drain;
mod left_behind;
mod list;
mod pretty;
mod preview;
mod prune;
mod reboot;
mod repository_keys;
mod stranded;
mod tasks;
mod update;

use clap::Subcommand;
use skep_ctl_base::{
    concurrent::concurrently, errors::Failure, name_arg::NameArg, output::InspectOptions,
    resolve::resolve_node, session::Session, stored,
};
use skep_ctl_operations::moves;
use skep_docker_json as shapes;
use skep_proto::swarmkit::Node;

use crate::network::shortages;

/// The commands of `skep node`.
#[derive(Debug, Subcommand)]
pub enum Command {
    #[command(alias = "list")]
    Ls(list::List),
    Inspect(Inspect),
    Add(crate::machines::Add),
    Ps(tasks::Tasks),
    Drain(drain::Drain),
    Activate(drain::Activate),
    Reboot(reboot::Reboot),
    Update(update::Update),
    Promote(update::Promote),
    Demote(update::Demote),
    Prune(prune::Prune),
    #[command(alias = "remove")]
    Rm(Remove),
}

/// Show details of nodes
#[derive(Debug, clap::Args)]
pub struct Inspect {
    /// IDs, ID prefixes, host names, or 'self'
    #[arg(required = true, add = NameArg::NODE)]
    nodes: Vec<String>,
    /// Show the main settings as text
    #[arg(long, conflicts_with = "format")]
    pretty: bool,
    #[command(flatten)]
    options: InspectOptions,
}

/// Remove nodes that are down
#[derive(Debug, clap::Args)]
pub struct Remove {
    /// Remove nodes that are up too, and revoke their access
    #[arg(short, long)]
    force: bool,
    /// Only print the tasks that would have to leave the node, and the data that would stay
    #[arg(long)]
    dry_run: bool,

    /// IDs, ID prefixes or host names
    #[arg(required = true, add = NameArg::NODE)]
    nodes: Vec<String>,
}

/// Runs a command of `skep node`.
pub async fn run(command: Command, session: Session) -> Result<(), Failure> {
    match command {
        Command::Ls(list) => list.run(session).await,
        Command::Inspect(inspect) => inspect.run(session).await,
        // The command line runs it without a session, because it opens its own connections.
        Command::Add(_) => {
            Err(Failure::Usage("run 'skep node add ssh://HOST' in a terminal".into()))
        }
        Command::Ps(tasks) => tasks.run(session).await,
        Command::Drain(drain) => drain.run(session).await,
        Command::Activate(activate) => activate.run(session).await,
        Command::Reboot(reboot) => reboot.run(session).await,
        Command::Update(update) => update.run(session).await,
        Command::Promote(promote) => promote.run(session).await,
        Command::Demote(demote) => demote.run(session).await,
        Command::Prune(prune) => prune.run(session).await,
        Command::Rm(remove) if remove.dry_run => preview::removal(session, &remove.nodes).await,
        Command::Rm(remove) => remove.run(session).await,
    }
}

impl Remove {
    async fn run(self, session: Session) -> Result<(), Failure> {
        let lookups = self.nodes.iter().map(|given| resolve_node(&session.connection, given));
        // The removal reports a node that is not found.
        let nodes: Vec<Node> = concurrently(lookups).await.into_iter().flatten().collect();
        if !nodes.is_empty() {
            stranded::warn(&session.connection, &nodes, stranded::Change::Removal).await;
        }
        stored::remove::<Node>(&self.nodes, self.force, session).await
    }
}

impl Inspect {
    async fn run(self, mut session: Session) -> Result<(), Failure> {
        let mut found = Vec::new();
        let mut failures = Vec::new();
        let lookups = self.nodes.iter().map(|given| resolve_node(&session.connection, given));
        for result in concurrently(lookups).await {
            match result {
                Ok(node) => found.push(node),
                Err(failure) => failures.push(failure),
            }
        }

        let shortages = shortages::ask(&session.connection).await;
        let drains = moves::drains(&session.connection, &found).await;
        if self.pretty {
            for (number, node) in found.iter().enumerate() {
                if number > 0 {
                    session.output.line("")?;
                }
                let waits = shortages::of_node(&shortages, &node.id);
                let drain = moves::tasks_left(&drains, &node.id);
                pretty::lines(node, waits, &drain)
                    .iter()
                    .try_for_each(|line| session.output.line(line))?;
            }
        } else {
            let value = |node: &Node| {
                let mut value = shapes::inspect::node(node);
                value["Waits"] = shortages::of_node(&shortages, &node.id).into();
                value["Drain"] = moves::drain_value(&drains, &node.id);
                value
            };
            let values: Vec<_> = found.iter().map(value).collect();
            session.output.inspect(&values, &self.options)?;
        }

        stored::all_done(failures)
    }
}
