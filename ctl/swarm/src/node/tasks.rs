//! `skep node ps`.

use skep_ctl_base::{errors::Failure, name_arg::NameArg, resolve::resolve_nodes, session::Session};
use skep_ctl_operations::task::{self, Listing};
use skep_proto::swarmkit::list_tasks_request::Filters;

/// List the tasks of nodes
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep node ps --filter desired-state=running worker-1")]
pub struct Tasks {
    #[command(flatten)]
    listing: Listing,
    /// IDs, ID prefixes, host names, or 'self'
    #[arg(default_value = "self", add = NameArg::NODE)]
    nodes: Vec<String>,
}

impl Tasks {
    /// Prints a row for each task of the nodes.
    pub(crate) async fn run(self, session: Session) -> Result<(), Failure> {
        let nodes = resolve_nodes(&session.connection, &self.nodes).await?;
        let node_ids = nodes.into_iter().map(|node| node.id).collect();
        task::print(Filters { node_ids, ..Filters::default() }, self.listing, session).await
    }
}
