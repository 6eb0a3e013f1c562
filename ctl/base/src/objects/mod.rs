//! The control API's common operations on nodes, services, secrets, configs and networks: get, list
//! with filters, and remove. They form one trait, so that lookup and removal are implemented once.

mod nodes;

use std::collections::BTreeMap;

use skep_proto::{
    skep::lists_client::ListsClient,
    swarmkit::{self as api, Config, Network, Secret, Service},
};
use tonic::{Code, Status};

use crate::connect::{Connection, REPLY_BYTES_MAX};

/// The filters of a listing. An object must match every field, and any one of a field's values.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// Whole names; of nodes, host names.
    pub names: Vec<String>,
    /// Selects the objects whose name starts with one of these prefixes.
    pub name_prefixes: Vec<String>,
    /// Selects the objects whose ID starts with one of these prefixes.
    pub id_prefixes: Vec<String>,
    /// Labels; an empty value means any.
    pub labels: BTreeMap<String, String>,
}

/// A kind of object that is stored in the cluster.
#[allow(async_fn_in_trait, reason = "used with the types of this crate alone, on one thread")]
pub trait Stored: Sized {
    /// The name of this kind of object in messages.
    const NOUN: &'static str;

    fn id(&self) -> &str;
    /// Returns the object's name. A node's name is its host name.
    fn name(&self) -> &str;
    /// Fetches the object with this ID.
    async fn get(connection: &Connection, id: &str) -> Result<Option<Self>, Status>;
    /// Lists the objects that match `selection`.
    async fn list(connection: &Connection, selection: Selection) -> Result<Vec<Self>, Status>;
    /// Lists the objects like [`Stored::list`], but may leave their content out.
    async fn list_brief(
        connection: &Connection,
        selection: Selection,
    ) -> Result<Vec<Self>, Status> {
        Self::list(connection, selection).await
    }
    /// Removes the object; `force` means something for nodes alone.
    async fn remove(connection: &Connection, id: &str, force: bool) -> Result<(), Status>;
    /// Removes the object, which the operator has called `_given`.
    async fn remove_named(
        &self,
        connection: &Connection,
        _given: &str,
        force: bool,
    ) -> Result<(), Status> {
        Self::remove(connection, self.id(), force).await
    }
}

macro_rules! stored {
    ($object:ident, $noun:literal, name: |$this:ident| $name:expr,
     $get:ident($get_request:ident { $get_id:ident }) -> $one:ident,
     $list:ident($list_request:ident, $filters:ident) -> $many:ident,
     $remove:ident($remove_request:ident { $remove_id:ident }) $(, $item:item)?) => {
        #[allow(clippy::needless_update, reason = "some of the requests have more fields")]
        impl Stored for $object {
            const NOUN: &'static str = $noun;

            fn id(&self) -> &str {
                &self.id
            }

            fn name(&self) -> &str {
                let $this = self;
                $name
            }

            async fn get(connection: &Connection, id: &str) -> Result<Option<Self>, Status> {
                let request = api::$get_request { $get_id: id.into(), ..Default::default() };
                let reply = connection.control().$get(connection.request(request)).await?;
                Ok(reply.into_inner().$one)
            }

            async fn list(connection: &Connection, from: Selection) -> Result<Vec<Self>, Status> {
                let filters = api::$filters::Filters {
                    names: from.names,
                    name_prefixes: from.name_prefixes,
                    id_prefixes: from.id_prefixes,
                    labels: from.labels,
                    ..Default::default()
                };
                let request = api::$list_request { filters: Some(filters), ..Default::default() };
                let reply = connection.control().$list(connection.request(request)).await?;
                Ok(reply.into_inner().$many)
            }

            async fn remove(connection: &Connection, id: &str, _force: bool) -> Result<(), Status> {
                let request = api::$remove_request { $remove_id: id.into(), ..Default::default() };
                connection.control().$remove(connection.request(request)).await.map(drop)
            }

            $($item)?
        }
    };
}

/// The name in the annotations of an object's spec.
macro_rules! spec_name {
    ($object:expr) => {
        $object.spec.as_ref().and_then(|s| s.annotations.as_ref()).map_or("", |a| &a.name)
    };
}

stored!(Service, "service", name: |service| spec_name!(service),
    get_service(GetServiceRequest { service_id }) -> service,
    list_services(ListServicesRequest, list_services_request) -> services,
    remove_service(RemoveServiceRequest { service_id }));
stored!(Secret, "secret", name: |secret| spec_name!(secret),
    get_secret(GetSecretRequest { secret_id }) -> secret,
    list_secrets(ListSecretsRequest, list_secrets_request) -> secrets,
    remove_secret(RemoveSecretRequest { secret_id }));
stored!(Config, "config", name: |config| spec_name!(config),
    get_config(GetConfigRequest { config_id }) -> config,
    list_configs(ListConfigsRequest, list_configs_request) -> configs,
    remove_config(RemoveConfigRequest { config_id }),
    async fn list_brief(connection: &Connection, from: Selection) -> Result<Vec<Self>, Status> {
        let Selection { names, name_prefixes, id_prefixes, labels } = from.clone();
        let filters = api::list_configs_request::Filters { names, name_prefixes, id_prefixes, labels };
        let request = connection.request(api::ListConfigsRequest { filters: Some(filters) });
        let mut lists = ListsClient::new(connection.channel()).max_decoding_message_size(REPLY_BYTES_MAX);
        match lists.list_brief_configs(request).await {
            Ok(reply) => Ok(reply.into_inner().configs),
            // A second call would wait as long again.
            Err(status) if matches!(status.code(), Code::DeadlineExceeded | Code::Cancelled) => Err(status),
            // The whole list waits for a leader, and works with any.
            Err(_) => Self::list(connection, from).await,
        }
    }
);
stored!(Network, "network", name: |network| spec_name!(network),
    get_network(GetNetworkRequest { network_id }) -> network,
    list_networks(ListNetworksRequest, list_networks_request) -> networks,
    remove_network(RemoveNetworkRequest { network_id }));
