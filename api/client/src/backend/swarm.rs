//! The objects of the cluster.

use std::{
    ops::{Deref, DerefMut},
    time::Duration,
};

use skep_proto::swarmkit::{self, control_client::ControlClient};
use tokio::time::sleep;
use tonic::{Code, Response, Status, service::interceptor::InterceptedService};

use super::{ANSWER_TIMEOUT, Deadline, Leading, Services, direct};
use crate::machines::StoredNodes;

/// How often a pending direct read checks whether this manager still leads. If not, the read is
/// repeated through the gateway, which waits for the next leader.
const LEADING_CHECK_INTERVAL: Duration = Duration::from_millis(500);

type Client = ControlClient<InterceptedService<Services, Deadline>>;

/// A client for the objects of the cluster. Its calls time out after 20 seconds. While this process
/// leads, its reads are direct calls.
pub struct Swarm {
    pub(super) client: Client,
    services: Services,
    leading: Leading,
}

impl Swarm {
    pub(super) fn new(client: Client, services: Services, leading: Leading) -> Swarm {
        Swarm { client, services, leading }
    }

    /// Awaits a read from the manager in this process. Returns `None` if that manager may have lost
    /// its leadership.
    async fn while_leading<T>(
        &self,
        read: impl Future<Output = Result<T, Status>>,
    ) -> Option<Result<T, Status>> {
        let stepped_down = async {
            while (self.leading)().is_some() {
                sleep(LEADING_CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            answer = read => Some(answer).filter(is_final),
            () = stepped_down => None,
            () = sleep(ANSWER_TIMEOUT) => Some(Err(Status::deadline_exceeded(
                "the leader did not answer in time; try again, and use filters if many clients ask for long lists",
            ))),
        }
    }
}

pub(super) fn is_final<T>(answer: &Result<T, Status>) -> bool {
    match answer {
        Ok(_) => true,
        Err(status) => matches!(
            status.code(),
            Code::NotFound | Code::InvalidArgument | Code::PermissionDenied | Code::Unauthenticated
        ),
    }
}

/// Defines methods that shadow those of the generated client.
macro_rules! reads {
    ($($method:ident($Request:ident) -> $Response:ident = $name:literal;)*) => {
        impl Swarm {$(
            /// Reads from the leader.
            pub async fn $method(
                &mut self,
                request: swarmkit::$Request,
            ) -> Result<Response<swarmkit::$Response>, Status> {
                if let Some(control) = (self.leading)() {
                    let path = concat!("/docker.swarmkit.v1.Control/", $name);
                    let handler = move |request| {
                        let control = control.clone();
                        async move { control.$method(request).await }
                    };
                    let read = direct::call(self.services.clone(), path, request.clone(), handler);
                    if let Some(answer) = self.while_leading(read).await {
                        return answer;
                    }
                }
                self.client.$method(request).await
            }
        )*}
    };
}

reads! {
    get_node(GetNodeRequest) -> GetNodeResponse = "GetNode";
    list_nodes(ListNodesRequest) -> ListNodesResponse = "ListNodes";
    get_task(GetTaskRequest) -> GetTaskResponse = "GetTask";
    list_tasks(ListTasksRequest) -> ListTasksResponse = "ListTasks";
    get_service(GetServiceRequest) -> GetServiceResponse = "GetService";
    list_services(ListServicesRequest) -> ListServicesResponse = "ListServices";
    list_service_statuses(ListServiceStatusesRequest) -> ListServiceStatusesResponse = "ListServiceStatuses";
    get_network(GetNetworkRequest) -> GetNetworkResponse = "GetNetwork";
    list_networks(ListNetworksRequest) -> ListNetworksResponse = "ListNetworks";
    get_secret(GetSecretRequest) -> GetSecretResponse = "GetSecret";
    list_secrets(ListSecretsRequest) -> ListSecretsResponse = "ListSecrets";
    get_config(GetConfigRequest) -> GetConfigResponse = "GetConfig";
    list_configs(ListConfigsRequest) -> ListConfigsResponse = "ListConfigs";
    list_volumes(ListVolumesRequest) -> ListVolumesResponse = "ListVolumes";
    list_clusters(ListClustersRequest) -> ListClustersResponse = "ListClusters";
}

impl StoredNodes for Swarm {
    async fn get_stored(&mut self, id: &str) -> Result<swarmkit::Node, Status> {
        let found = self.get_node(swarmkit::GetNodeRequest { node_id: id.to_owned() }).await?;
        found.into_inner().node.ok_or_else(|| Status::not_found(format!("node {id} not found")))
    }

    async fn list_stored(
        &mut self,
        filters: swarmkit::list_nodes_request::Filters,
    ) -> Result<Vec<swarmkit::Node>, Status> {
        let request = swarmkit::ListNodesRequest { filters: Some(filters) };
        Ok(self.list_nodes(request).await?.into_inner().nodes)
    }

    async fn update_stored(&mut self, request: swarmkit::UpdateNodeRequest) -> Result<(), Status> {
        self.update_node(request).await.map(drop)
    }

    async fn remove_stored(&mut self, request: swarmkit::RemoveNodeRequest) -> Result<(), Status> {
        self.remove_node(request).await.map(drop)
    }
}

impl Deref for Swarm {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

impl DerefMut for Swarm {
    fn deref_mut(&mut self) -> &mut Client {
        &mut self.client
    }
}
