//! One node per machine: presents a `skepd` and its paired Docker Engine as a single node.
//!
//! The Control service has both nodes, as stock managers and a takeover need them. Clients combine
//! them here, so it makes no difference which manager leads. `view` has the rules; `read` and
//! `write` apply them to the calls about nodes.

mod read;
mod view;
mod write;

use skep_proto::swarmkit::{
    Node, RemoveNodeRequest, UpdateNodeRequest, list_nodes_request::Filters,
};
use tonic::Status;

pub use read::{get, list};
pub use view::{machine_id, own_id, present, present_all};
pub use write::{modify_stored, remove, update};

/// The calls of the Control service about stored nodes.
pub trait StoredNodes {
    /// Returns the node with this ID.
    fn get_stored(&mut self, id: &str) -> impl Future<Output = Result<Node, Status>>;
    /// Returns the nodes that pass the filters.
    fn list_stored(&mut self, filters: Filters) -> impl Future<Output = Result<Vec<Node>, Status>>;
    /// Replaces the spec of a node.
    fn update_stored(
        &mut self,
        request: UpdateNodeRequest,
    ) -> impl Future<Output = Result<(), Status>>;
    /// Removes a node.
    fn remove_stored(
        &mut self,
        request: RemoveNodeRequest,
    ) -> impl Future<Output = Result<(), Status>>;
}
