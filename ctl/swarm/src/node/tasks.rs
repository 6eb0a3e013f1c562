//! `skep node ps`.

use skep_ctl_base::{errors::Failure, name_arg::NameArg, resolve::resolve_node, session::Session};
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
        let mut filters = Filters::default();
        for given in &self.nodes {
            filters.node_ids.push(resolve_node(&session.connection, given).await?.id);
        }
        task::print(filters, self.listing, session).await
    }
}
