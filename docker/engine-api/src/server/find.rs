//! Finds an object by its ID, its name, or a unique prefix of its ID.

use skep_proto::swarmkit::{self, Config, Network, Node, Secret, Service, Task};
use tonic::{Code, Status};

use super::error::ApiError;
use crate::{backend::Swarm, machines};

/// A kind of object that can be found by ID or name.
pub trait Named: Sized {
    /// The name of the kind in error messages.
    const NOUN: &'static str;

    /// Returns the object with this ID.
    async fn get(swarm: &mut Swarm, id: &str) -> Result<Option<Self>, Status>;
    /// Lists the objects that have one of these names, or whose IDs begin with one of these
    /// prefixes.
    async fn select(
        swarm: &mut Swarm,
        names: Vec<String>,
        id_prefixes: Vec<String>,
    ) -> Result<Vec<Self>, Status>;
}

macro_rules! named {
    ($object:ident, $noun:literal,
     $get:ident($get_request:ident { $id:ident }) -> $one:ident,
     $list:ident($list_request:ident, $filters:ident) -> $many:ident) => {
        impl Named for $object {
            const NOUN: &'static str = $noun;

            #[allow(clippy::needless_update, reason = "some of the requests have more fields")]
            async fn get(swarm: &mut Swarm, id: &str) -> Result<Option<Self>, Status> {
                let request = swarmkit::$get_request { $id: id.to_owned(), ..Default::default() };
                Ok(swarm.$get(request).await?.into_inner().$one)
            }

            #[allow(clippy::needless_update, reason = "some of the requests have more fields")]
            async fn select(
                swarm: &mut Swarm,
                names: Vec<String>,
                id_prefixes: Vec<String>,
            ) -> Result<Vec<Self>, Status> {
                let filters =
                    swarmkit::$filters::Filters { names, id_prefixes, ..Default::default() };
                let request =
                    swarmkit::$list_request { filters: Some(filters), ..Default::default() };
                Ok(swarm.$list(request).await?.into_inner().$many)
            }
        }
    };
}

impl Named for Node {
    const NOUN: &'static str = "node";

    async fn get(swarm: &mut Swarm, id: &str) -> Result<Option<Node>, Status> {
        machines::get(swarm, id).await
    }

    async fn select(
        swarm: &mut Swarm,
        names: Vec<String>,
        id_prefixes: Vec<String>,
    ) -> Result<Vec<Node>, Status> {
        let filters =
            swarmkit::list_nodes_request::Filters { names, id_prefixes, ..Default::default() };
        machines::list(swarm, filters).await
    }
}

named!(Service, "service",
    get_service(GetServiceRequest { service_id }) -> service,
    list_services(ListServicesRequest, list_services_request) -> services);
named!(Task, "task",
    get_task(GetTaskRequest { task_id }) -> task,
    list_tasks(ListTasksRequest, list_tasks_request) -> tasks);
named!(Secret, "secret",
    get_secret(GetSecretRequest { secret_id }) -> secret,
    list_secrets(ListSecretsRequest, list_secrets_request) -> secrets);
named!(Config, "config",
    get_config(GetConfigRequest { config_id }) -> config,
    list_configs(ListConfigsRequest, list_configs_request) -> configs);
named!(Network, "network",
    get_network(GetNetworkRequest { network_id }) -> network,
    list_networks(ListNetworksRequest, list_networks_request) -> networks);

/// Finds the one object that `given` names: by its full ID, else its name, else a prefix of its ID.
pub async fn find<T: Named>(swarm: &mut Swarm, given: &str) -> Result<T, ApiError> {
    // A stock leader would match every object with an empty prefix.
    if given.is_empty() {
        return Err(ApiError::not_found(format!("{} \"\" not found", T::NOUN)));
    }
    match T::get(swarm, given).await {
        Ok(Some(object)) => return Ok(object),
        Ok(None) => {}
        // A malformed ID is rejected as an invalid argument.
        Err(status) if matches!(status.code(), Code::NotFound | Code::InvalidArgument) => {}
        Err(status) => return Err(status.into()),
    }
    let given = given.to_owned();
    for (names, id_prefixes) in [(vec![given.clone()], vec![]), (vec![], vec![given.clone()])] {
        let mut found = T::select(swarm, names, id_prefixes).await?;
        match found.len() {
            0 => {}
            1 => return Ok(found.remove(0)),
            count => {
                let text = format!("{} {given} is ambiguous ({count} matches found)", T::NOUN);
                return Err(ApiError::bad_request(text));
            }
        }
    }
    Err(ApiError::not_found(format!("{} {given} not found", T::NOUN)))
}
