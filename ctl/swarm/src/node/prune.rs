//! `skep node prune`.

use std::time::Duration;

use skep_ctl_base::{
    errors::{Failure, one_line},
    name_arg::NameArg,
    objects::{Selection, Stored as _},
    order::natural,
    output::bytes,
    resolve::resolve_nodes,
    session::Session,
    stored,
};
use skep_diagnosis::finding::counted;
use skep_objects::node::has_no_engine;
use skep_proto::{skep::PruneImagesRequest, swarmkit::Node};

/// A node may have thousands of old images.
const TIMEOUT_MIN: Duration = Duration::from_secs(3600);

/// Remove the images of old tasks from nodes
///
/// Images stay if a service, a revision or a deployment names them, if a container uses them, or if
/// they did not come from a registry. Nodes, containers and volumes are never removed.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep node prune --dry-run")]
pub struct Prune {
    /// Only list the images
    #[arg(long)]
    dry_run: bool,
    /// IDs, ID prefixes, host names, or 'self' [default: all nodes with a Docker Engine]
    #[arg(add = NameArg::NODE)]
    nodes: Vec<String>,
}

impl Prune {
    /// Continues with the other nodes if one fails.
    pub(super) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let mut failures = Vec::new();
        for node in self.chosen_nodes(&session).await? {
            failures.extend(self.prune(&node, &mut session).await.err());
        }
        stored::all_done(failures)
    }

    async fn chosen_nodes(&self, session: &Session) -> Result<Vec<Node>, Failure> {
        let mut nodes = resolve_nodes(&session.connection, &self.nodes).await?;
        if nodes.is_empty() {
            let all = Node::list(&session.connection, Selection::default()).await;
            nodes = all.map_err(Failure::call("list nodes"))?;
            nodes.retain(|node| !has_no_engine(node.description.as_ref()));
            if nodes.is_empty() {
                eprintln!("No node has a Docker Engine.");
            }
            nodes.sort_by_cached_key(|node| natural(node.name()));
        }
        Ok(nodes)
    }

    async fn prune(&self, node: &Node, session: &mut Session) -> Result<(), Failure> {
        let (Session { connection, output }, name) = (session, one_line(node.name()));
        let request = PruneImagesRequest { node_id: node.id.clone(), dry_run: self.dry_run };
        let request = connection.request_within(request, connection.timeout().max(TIMEOUT_MIN));
        let reply = connection.images().prune_images(request).await;
        let reply = reply.map_err(Failure::call(format!("prune {name}")))?.into_inner();
        let count = counted(reply.removed.len(), "image");
        output.line(if self.dry_run {
            format!("{name}: would remove {count}")
        } else {
            format!("{name}: removed {count}, freed {}", bytes(reply.freed_bytes))
        })?;
        for image in &reply.removed {
            let reference = one_line(image.references.first().unwrap_or(&image.id));
            output.line(format!("  {reference} ({})", bytes(image.size_bytes)))?;
        }
        match reply.errors.first() {
            Some(error) => Err(Failure::Invalid(format!(
                "cannot remove all old images of {name}: {}",
                one_line(error)
            ))),
            None => Ok(()),
        }
    }
}
