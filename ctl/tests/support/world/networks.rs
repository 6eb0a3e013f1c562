//! Network usage and conflicts.

use skep_proto::{
    network_status,
    skep::{
        NetworkCheckRequest, NetworkCheckResponse, NetworkShortagesRequest,
        NetworkShortagesResponse, NetworkUsage, NetworkUsageRequest, NetworkUsageResponse,
    },
    swarmkit::{ListNetworksRequest, ListNetworksResponse},
};
use tonic::Status;

use super::{World, any, stored_networks};

/// The networks, with additional information for clients that request it.
pub fn list_networks(
    world: &mut World,
    request: ListNetworksRequest,
) -> Result<ListNetworksResponse, Status> {
    let asked = network_status::is_asked(request.appdata.as_ref()).unwrap();
    let mut response = stored_networks(world, request)?;
    if !asked {
        response.networks.iter_mut().for_each(|network| network.extra = None);
    }
    Ok(response)
}

pub fn network_usage(
    world: &mut World,
    request: NetworkUsageRequest,
) -> Result<NetworkUsageResponse, Status> {
    let asked = world.networks.iter().filter(|n| any(&request.network_ids, |id| *id == n.id));
    let usage = |id: &String| {
        let nothing = NetworkUsage { network_id: id.clone(), ..NetworkUsage::default() };
        let mut usage = world.usages.get(id).cloned().unwrap_or(nothing);
        if !request.assignees {
            usage.assignees.clear();
        }
        usage
    };
    Ok(NetworkUsageResponse { networks: asked.map(|network| usage(&network.id)).collect() })
}

pub fn network_check(
    world: &mut World,
    _: NetworkCheckRequest,
) -> Result<NetworkCheckResponse, Status> {
    Ok(match world.checks.len() {
        0 => NetworkCheckResponse::default(),
        1 => world.checks[0].clone(),
        _ => world.checks.remove(0),
    })
}

pub fn network_shortages(
    world: &mut World,
    _: NetworkShortagesRequest,
) -> Result<NetworkShortagesResponse, Status> {
    Ok(world.shortages.clone())
}
