//! Networks. Addresses are given by the allocator later; here only what was asked for is stored.

use std::sync::Arc;

use skep_docker_json::LOCAL_PLUGIN_LABEL;
use skep_objects::{
    https::{project_networks, proxy},
    network::{PREDEFINED_LABEL, encryption, ingress, is_ingress},
    service::spec_needs_ingress,
    task::has_ended,
};
use skep_proto::{
    ids::NetworkId,
    swarmkit::{
        CreateNetworkRequest, CreateNetworkResponse, GetNetworkRequest, GetNetworkResponse,
        ListNetworksRequest, ListNetworksResponse, Network, NetworkSpec, RemoveNetworkRequest,
        RemoveNetworkResponse, Service, Task,
    },
};
use skep_store::{By, Kind, Object, Tables, Tx, View};
use tonic::{Response, Status};

use super::{
    ControlService,
    errors::ControlError,
    filters::{common_filter, own_labels},
    id_of, network_status, usage, validate, wanted,
};

/// Returns the network with the requested ID or name.
pub(super) async fn get(
    control: &ControlService,
    request: GetNetworkRequest,
) -> Result<GetNetworkResponse, Status> {
    let with_status = network_status::is_asked(request.appdata.as_ref())?;
    let found = move |tables: &Tables| -> Result<Network, ControlError> {
        find(tables, &request.network_id, &request.name).map(|network| Network::clone(network))
    };
    let network = if with_status {
        let query = move |view: View| {
            let mut network = found(&view)?;
            network_status::add(&view, std::slice::from_mut(&mut network));
            Ok(network)
        };
        control.shared.queries.run(query).await?.into_inner()
    } else {
        let view = control.read().await?;
        found(&view)?
    };
    Ok(GetNetworkResponse { network: Some(network) })
}

/// Lists the networks that match the filters.
pub(super) async fn list(
    control: &ControlService,
    request: ListNetworksRequest,
) -> Result<Response<ListNetworksResponse>, Status> {
    let visits = control.visits::<Network>(common_filter!(request.filters)?.by());
    let with_status = network_status::is_asked(request.appdata.as_ref())?;
    let found = move |tables: &Tables| -> Result<Vec<Network>, ControlError> {
        let filter = common_filter!(request.filters)?;
        Ok(filter.list::<Network>(tables, own_labels, |_| true))
    };
    let networks = if with_status {
        let query = move |view: View| {
            let mut networks = found(&view)?;
            network_status::add(&view, &mut networks);
            Ok(networks)
        };
        control.shared.queries.run(query).await?
    } else {
        control.query(visits, found).await?
    };
    Ok(networks.map(|networks| ListNetworksResponse { networks }))
}

/// Stores a new network. There is one ingress network at most.
pub(super) async fn create(
    control: &ControlService,
    request: CreateNetworkRequest,
) -> Result<CreateNetworkResponse, ControlError> {
    let network = new(control.new_id(), &request.spec)?;
    let network = control
        .write_checked(&request, |tx| {
            let mut network = network;
            if let Some(spec) = network.spec.as_mut().filter(|_| encryption::is_default(tx)) {
                encryption::encrypt(spec);
            }
            fits(tx, &network)?;
            Ok(tx.create(network)?)
        })
        .await?;
    Ok(CreateNetworkResponse { network: Some(Network::clone(&network)) })
}

/// Validates a spec, and returns the network to store.
pub fn new(id: String, spec: &Option<NetworkSpec>) -> Result<Network, ControlError> {
    let spec = validate::network_spec(spec)?;
    let mut network = Network { id, spec: Some(spec.clone()), ..Default::default() };
    let annotations = network.spec.as_mut().and_then(|spec| spec.annotations.as_mut());
    if annotations.is_some_and(|a| a.labels.remove(LOCAL_PLUGIN_LABEL).is_some()) {
        network = skep_allocator::with_local_plugin(network);
    }
    Ok(network)
}

/// Checks a new network against the existing ones.
pub fn fits(tables: &Tables, network: &Network) -> Result<(), ControlError> {
    let is_ingress = network.spec.as_ref().is_some_and(|spec| spec.ingress);
    if let (true, Some(present)) = (is_ingress, ingress(tables)) {
        return Err(ControlError::Exists { what: format!("the ingress network ({})", present.id) });
    }
    skep_allocator::check_network(tables, network)
        .map_err(|why| ControlError::argument(why.to_string()))
}

/// Removes a network that nothing is attached to, or the ingress network when no service publishes
/// ports by it.
pub(super) async fn remove(
    control: &ControlService,
    request: RemoveNetworkRequest,
) -> Result<RemoveNetworkResponse, ControlError> {
    control.write_checked(&request, |tx| delete(tx, &request.network_id, &request.name)).await?;
    Ok(RemoveNetworkResponse {})
}

/// Removes the network with this ID, or without an ID the one with this name.
pub fn delete(tx: &mut Tx, id: &str, name: &str) -> Result<(), ControlError> {
    let network = find(tx, id, name)?;
    let id: NetworkId = id_of(&**network)?;
    removable(tx, network, id)?;
    tx.remove::<Network>(&id)?;
    Ok(())
}

fn removable(tx: &Tx, network: &Network, id: NetworkId) -> Result<(), ControlError> {
    let name = network.name().unwrap_or_default();
    if own_labels(network).is_some_and(|labels| labels.contains_key(PREDEFINED_LABEL)) {
        return Err(ControlError::Precondition(format!(
            "{name} is a pre-defined network and cannot be removed"
        )));
    }
    if is_ingress(network) {
        let dependent = tx
            .all::<Service>()
            .find(|service| service.spec.as_ref().is_some_and(spec_needs_ingress));
        if let Some(service) = dependent {
            return Err(ControlError::Precondition(format!(
                "ingress network cannot be removed because service {} depends on it",
                service.name().unwrap_or_default()
            )));
        }
    }
    // A new network of that name would not be set up on a node that still has this one.
    if has_unnamed_proxy(tx, network) {
        return Err(ControlError::Precondition(format!("network {name} is in use by the proxy")));
    }
    match usage::users(tx, By::ReferencedNetwork(id)) {
        Some(users) => {
            Err(ControlError::Precondition(format!("network {name} is in use by {users}")))
        }
        None => Ok(()),
    }
}

/// Returns whether a task of the proxy is on the network, although its spec does not name it. All
/// its tasks are on the shared network, also when its service has been removed.
fn has_unnamed_proxy(tables: &Tables, network: &Network) -> bool {
    let shared = tables.find_one::<Network>(By::Name(proxy::STACK.to_owned()));
    let by = shared.and_then(|shared| shared.id.parse().ok()).map(By::ReferencedNetwork);
    let mut tasks = by.into_iter().flat_map(|by| tables.find::<Task>(by));
    let names_it = |task: &Task| {
        task.spec.iter().flat_map(|spec| &spec.networks).any(|it| it.target == network.id)
    };
    project_networks::is_name(skep_objects::names::network(network))
        && tasks.any(|task| {
            !has_ended(task)
                && !names_it(task)
                && project_networks::has_proxy_task(tables, network, task)
        })
}

fn find<'a>(tables: &'a Tables, id: &str, name: &str) -> Result<&'a Arc<Network>, ControlError> {
    if id.is_empty() && !name.is_empty() {
        let network = tables.find_one::<Network>(By::Name(name.into()));
        return network.ok_or_else(|| ControlError::not_found(Kind::Network, name));
    }
    wanted(tables, id)
}
