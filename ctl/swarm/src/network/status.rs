//! How many addresses of a network are in use, as `docker network inspect` shows it under `Status`.
//! Managers tell it to Docker Engines and to us alike, stock ones since Docker 29.

use std::collections::BTreeMap;

use serde_json::Value;
use skep_ctl_base::{connect::Connection, errors::Failure};
use skep_docker_json::network_status_of;
use skep_proto::{
    network_status,
    swarmkit::{ListNetworksRequest, list_networks_request::Filters},
};

/// Fetches the status of these networks, by ID. Omits those for which the managers report none.
pub async fn of(
    connection: &Connection,
    network_ids: Vec<String>,
) -> Result<BTreeMap<String, Value>, Failure> {
    let request = ListNetworksRequest {
        filters: Some(Filters { id_prefixes: network_ids, ..Filters::default() }),
        appdata: Some(network_status::question()),
    };
    let reply = connection.control().list_networks(connection.request(request)).await;
    let reply = reply.map_err(Failure::call("ask for the addresses in use"))?;
    let networks = reply.into_inner().networks;
    Ok(networks.into_iter().filter_map(|n| Some((n.id.clone(), network_status_of(&n)?))).collect())
}
