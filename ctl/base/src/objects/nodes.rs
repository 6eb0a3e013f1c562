//! Nodes as the operator sees them: one for each machine.

use skep_client::machines::{self, StoredNodes};
use skep_proto::swarmkit::{
    GetNodeRequest, ListNodesRequest, Node, RemoveNodeRequest, UpdateNodeRequest,
    list_nodes_request::Filters,
};
use tonic::Status;

use crate::{
    connect::Connection,
    objects::{Selection, Stored},
};

impl Stored for Node {
    const NOUN: &'static str = "node";

    fn id(&self) -> &str {
        &self.id
    }

    fn name(&self) -> &str {
        self.description.as_ref().map_or("", |description| &description.hostname)
    }

    async fn get(mut connection: &Connection, id: &str) -> Result<Option<Node>, Status> {
        machines::get(&mut connection, id).await
    }

    async fn list(mut connection: &Connection, selection: Selection) -> Result<Vec<Node>, Status> {
        let Selection { names, name_prefixes, id_prefixes, labels } = selection;
        let filters = Filters { names, name_prefixes, id_prefixes, labels, ..Filters::default() };
        machines::list(&mut connection, filters).await
    }

    async fn remove(mut connection: &Connection, id: &str, force: bool) -> Result<(), Status> {
        machines::remove(&mut connection, id, id, force).await
    }

    async fn remove_named(
        &self,
        mut connection: &Connection,
        given: &str,
        force: bool,
    ) -> Result<(), Status> {
        machines::remove(&mut connection, &self.id, given, force).await
    }
}

impl StoredNodes for &Connection {
    async fn get_stored(&mut self, id: &str) -> Result<Node, Status> {
        let request = self.request(GetNodeRequest { node_id: id.to_owned() });
        let found = self.control().get_node(request).await?.into_inner().node;
        found.ok_or_else(|| Status::not_found(format!("node {id} not found")))
    }

    async fn list_stored(&mut self, filters: Filters) -> Result<Vec<Node>, Status> {
        let request = self.request(ListNodesRequest { filters: Some(filters) });
        Ok(self.control().list_nodes(request).await?.into_inner().nodes)
    }

    async fn update_stored(&mut self, request: UpdateNodeRequest) -> Result<(), Status> {
        self.control().update_node(self.request(request)).await.map(drop)
    }

    async fn remove_stored(&mut self, request: RemoveNodeRequest) -> Result<(), Status> {
        self.control().remove_node(self.request(request)).await.map(drop)
    }
}
