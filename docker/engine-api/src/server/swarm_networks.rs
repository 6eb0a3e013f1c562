//! The networks of the swarm.

use std::time::SystemTime;

use http::StatusCode;
use regex_lite::RegexBuilder;
use serde_json::Value;
use skep_proto::{
    network::{PREDEFINED_LABEL, is_ingress},
    network_status,
    prost_types::Timestamp,
    swarmkit::{
        self, CreateNetworkRequest, GetNetworkRequest, ListNetworksRequest, RemoveNetworkRequest,
        list_networks_request::Filters as ListFilters,
    },
};
use tonic::{Code, Status};

use super::{
    engine::PairedEngine,
    error::ApiError,
    find::{Named as _, find},
    networks::local_network,
    parameters::Filters,
};
use crate::{
    backend::Swarm,
    shapes::{NetworkCreate, ServiceSpec, network_status_of},
    time_arg,
};

/// Memory for one compiled filter. Names have at most 63 characters.
const REGEX_BYTES_MAX: usize = 32 << 10;

/// Returns the networks that match the filters.
pub async fn list(
    swarm: &mut Swarm,
    filters: &Filters,
) -> Result<Vec<swarmkit::Network>, ApiError> {
    let is_wanted = is_wanted(filters)?;
    let asked = ListFilters { labels: filters.labels("label"), ..Default::default() };
    let request = ListNetworksRequest { filters: Some(asked), appdata: None };
    let mut found = swarm.list_networks(request).await?.into_inner().networks;
    let [has_id, has_name] = ["id", "name"].map(|filter| matcher(filters.values(filter)));
    found.retain(|network| {
        is_wanted
            && !is_placeholder(network)
            && has_id(&network.id)
            && has_name(name(network))
            && filters.allows("scope", |scope| scope == "swarm")
            && filters.allows("driver", |asked| asked == driver(network))
    });
    Ok(found)
}

/// Matches any of these regular expressions, or everything if there are none. Empty and invalid
/// ones match nothing.
fn matcher(patterns: Vec<String>) -> impl Fn(&str) -> bool {
    let compile =
        |pattern: &String| RegexBuilder::new(pattern).size_limit(REGEX_BYTES_MAX).build().ok();
    let compiled: Vec<_> =
        patterns.iter().filter(|pattern| !pattern.is_empty()).filter_map(compile).collect();
    move |text| patterns.is_empty() || compiled.iter().any(|regex| regex.is_match(text))
}

/// Whether the filters `type` and `dangling` leave networks of the swarm. As in the stock engine,
/// all of them are `custom` and count as unused, because managers do not say which containers are
/// on them.
fn is_wanted(filters: &Filters) -> Result<bool, ApiError> {
    let types = filters.values("type");
    if let Some(other) = types.iter().find(|kind| !matches!(kind.as_str(), "builtin" | "custom")) {
        return Err(ApiError::unclassified(format!("invalid filter: 'type'='{other}'")));
    }
    let is_dangling = match filters.values("dangling").as_slice() {
        [] => true,
        [value] => match value.as_str() {
            "1" | "true" => true,
            "0" | "false" => false,
            _ => {
                return Err(ApiError::bad_request(
                    r#"invalid value for filter 'dangling', must be "true" (or "1"), or "false" (or "0")"#,
                ));
            }
        },
        _ => {
            let text = r#"got more than one value for filter key "dangling""#;
            return Err(ApiError::bad_request(text));
        }
    };
    Ok(is_dangling && (types.is_empty() || types.iter().any(|kind| kind == "custom")))
}

/// Whether a network with this name exists.
pub async fn has(swarm: &mut Swarm, name: &str) -> Result<bool, ApiError> {
    let found = swarmkit::Network::select(swarm, vec![name.to_owned()], vec![]).await?;
    Ok(found.iter().any(|network| !is_placeholder(network)))
}

/// Creates a network and returns its ID.
pub async fn create(swarm: &mut Swarm, asked: NetworkCreate<'_>) -> Result<String, ApiError> {
    check_options(&asked)?;
    let name = asked.name.clone().into_owned();
    let is_ingress = asked.ingress;
    let request = CreateNetworkRequest { spec: Some(asked.into()) };
    match swarm.create_network(request).await {
        Ok(answer) => Ok(answer.into_inner().network.unwrap_or_default().id),
        Err(status) if status.code() == Code::AlreadyExists && !is_ingress => {
            Err(name_conflict(&name))
        }
        Err(status) => Err(status.into()),
    }
}

/// Refuses the options that the spec of a swarm's network has no field for.
fn check_options(asked: &NetworkCreate<'_>) -> Result<(), ApiError> {
    if asked.scope == "local" {
        let text = format!("cannot downgrade network scope for {} networks", asked.driver);
        return Err(ApiError::new(StatusCode::FORBIDDEN, text));
    }
    if asked.enable_ipv4 == Some(false) {
        let text = "IPv4 cannot be disabled in a Swarm scoped network";
        return Err(ApiError::bad_request(text));
    }
    Ok(())
}

/// Builds the error for a name that another network already has.
pub fn name_conflict(name: &str) -> ApiError {
    ApiError::new(StatusCode::CONFLICT, format!("network with name {name} already exists"))
}

/// Asks how many addresses of a network are in use. Returns `None` if the managers do not report
/// it.
pub async fn status(swarm: &mut Swarm, id: &str) -> Option<Value> {
    let appdata = Some(network_status::question());
    let request = GetNetworkRequest { network_id: id.to_owned(), appdata, ..Default::default() };
    network_status_of(&swarm.get_network(request).await.ok()?.into_inner().network?)
}

/// Removes a network.
pub async fn remove(swarm: &mut Swarm, network_id: String) -> Result<(), Status> {
    swarm.remove_network(RemoveNetworkRequest { network_id, ..Default::default() }).await.map(drop)
}

/// Removes unused networks except the ingress network, and returns their names.
pub async fn prune(swarm: &mut Swarm, filters: &Filters) -> Result<Vec<String>, ApiError> {
    let until = created_until(filters)?;
    let mut removed = Vec::new();
    for network in list(swarm, filters).await? {
        let name = name(&network).to_owned();
        let created = network.meta.unwrap_or_default().created_at.unwrap_or_default();
        let is_young = until
            .is_some_and(|until| (created.seconds, created.nanos) > (until.seconds, until.nanos));
        if is_ingress(&network) || is_young || is_excluded(&network, filters) {
            continue;
        }
        match remove(swarm, network.id).await {
            Ok(()) => removed.push(name),
            // The network is in use, or was already removed.
            Err(status) if matches!(status.code(), Code::FailedPrecondition | Code::NotFound) => {}
            Err(status) => return Err(status.into()),
        }
    }
    Ok(removed)
}

/// Parses the time in the `until` filter.
fn created_until(filters: &Filters) -> Result<Option<Timestamp>, ApiError> {
    match filters.values("until").as_slice() {
        [] => Ok(None),
        [text] => match time_arg::parse(text) {
            Ok(time) => Ok(Some(time.timestamp(SystemTime::now()))),
            Err(advice) => {
                Err(ApiError::bad_request(format!("invalid filter 'until={text}': {advice}")))
            }
        },
        _ => Err(ApiError::bad_request("more than one until filter specified")),
    }
}

/// Whether the network has all labels of the `label!` filter.
fn is_excluded(network: &swarmkit::Network, filters: &Filters) -> bool {
    let annotations = network.spec.as_ref().and_then(|spec| spec.annotations.as_ref());
    !filters.values("label!").is_empty()
        && annotations.is_some_and(|a| filters.all_labels_in("label!", &a.labels))
}

/// Replaces network names with the IDs that managers expect.
pub async fn take_ids(
    swarm: &mut Swarm,
    engine: Option<&PairedEngine>,
    spec: &mut ServiceSpec<'_>,
) -> Result<(), ApiError> {
    for attachment in spec.task_template.networks.iter_mut().chain(&mut spec.networks) {
        attachment.target = find_for_service(swarm, engine, &attachment.target).await?.id.into();
    }
    Ok(())
}

/// Finds the network that a service names. Clients that list networks know `host` and `bridge` only
/// by the engine's IDs, which stand for the swarm's placeholders.
async fn find_for_service(
    swarm: &mut Swarm,
    engine: Option<&PairedEngine>,
    target: &str,
) -> Result<swarmkit::Network, ApiError> {
    let not_found = match find(swarm, target).await {
        Err(error) if error.status() == StatusCode::NOT_FOUND => error,
        found => return found,
    };
    let Some(engine) = engine else { return Err(not_found) };
    let Some(skep_docker_client::Network { name, .. }) = local_network(engine, target).await else {
        return Err(not_found);
    };

    let namesakes = swarmkit::Network::select(swarm, vec![name.to_owned()], vec![]).await?;
    namesakes.into_iter().find(is_placeholder).ok_or_else(|| {
        let text = format!(
            "The network {name} cannot be used with services. Only networks scoped to the swarm can \
             be used, such as those created with the overlay driver."
        );
        ApiError::new(StatusCode::FORBIDDEN, text)
    })
}

/// Whether it is a placeholder for a network that every engine has, so that services can refer to
/// it.
fn is_placeholder(network: &swarmkit::Network) -> bool {
    let annotations = network.spec.as_ref().and_then(|spec| spec.annotations.as_ref());
    annotations.is_some_and(|a| a.labels.contains_key(PREDEFINED_LABEL))
}

fn name(network: &swarmkit::Network) -> &str {
    let annotations = network.spec.as_ref().and_then(|spec| spec.annotations.as_ref());
    annotations.map_or("", |annotations| &annotations.name)
}

fn driver(network: &swarmkit::Network) -> &str {
    let asked = network.spec.as_ref().and_then(|spec| spec.driver_config.as_ref());
    network.driver_state.as_ref().or(asked).map_or("", |driver| &driver.name)
}
