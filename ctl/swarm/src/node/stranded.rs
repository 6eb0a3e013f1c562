//! The data that stays on nodes that are drained or removed, apart from what `left_behind` says
//! about their running tasks. Dry runs and the commands themselves print the same warnings.

use std::collections::BTreeSet;

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    objects::{Selection, Stored as _},
};
use skep_diagnosis::finding::shortened;
use skep_objects::service::is_global;
use skep_proto::{
    local_data::needs_local_data,
    skep::{ListNodeDataRequest, LocalVolume, NodeData, local_volume::State},
    swarmkit::{Node, Service},
};
use tonic::{Code, Response, Status};

use super::left_behind::LeavingTask;

/// The change that is made to the nodes.
#[derive(Clone, Copy)]
pub enum Change<'a> {
    /// The volumes of the `leaving` tasks are named already, and the `moved` ones do not stay.
    Drain {
        leaving: &'a [LeavingTask],
        moved: &'a [String],
    },
    Removal,
}

/// Prints the warnings, and returns the data that is not in named volumes. A failure is only a
/// warning too, because a broken node must remain removable.
pub async fn warn(connection: &Connection, nodes: &[Node], change: Change<'_>) -> Vec<NodeData> {
    let mut warnings = Vec::new();
    let mut unknown = Vec::new();
    match of_volumes(connection, nodes, change).await {
        Ok(found) => warnings = found,
        Err(failure) => unknown.push(failure),
    }
    let data = other_data(connection, nodes, change).await.unwrap_or_else(|failure| {
        unknown.push(failure);
        Vec::new()
    });
    warnings.extend(data.iter().map(|data| data.warning.clone()));
    warnings.extend(unknown.first().map(|failure| format!("data may stay behind: {failure}")));
    if matches!(change, Change::Removal) {
        warnings.extend(super::repository_keys::warning(connection, nodes).await);
    }
    warnings.iter().for_each(|text| eprintln!("Warning: {}", one_line(text)));
    data
}

async fn other_data(
    connection: &Connection,
    nodes: &[Node],
    change: Change<'_>,
) -> Result<Vec<NodeData>, Failure> {
    let request = connection.request(ListNodeDataRequest {
        node_ids: nodes.iter().map(|node| node.id.clone()).collect(),
        is_removal: matches!(change, Change::Removal),
    });
    let reply = connection.volumes().list_node_data(request).await;
    Ok(or_empty(reply).map_err(Failure::call("list the data of nodes"))?.data)
}

async fn of_volumes(
    connection: &Connection,
    nodes: &[Node],
    change: Change<'_>,
) -> Result<Vec<String>, Failure> {
    let request = connection.request(Default::default());
    let reply = connection.volumes().list_local_volumes(request).await;
    let mut volumes = or_empty(reply).map_err(Failure::call("list volumes"))?.volumes;
    volumes.retain(|volume| nodes.iter().any(|node| node.id == volume.node_id));
    if volumes.is_empty() {
        return Ok(Vec::new());
    }
    let services = Service::list(connection, Selection::default()).await;
    let services = services.map_err(Failure::call("list services"))?;
    // The task of a global service returns to its volume with the node.
    let needing = services.iter().filter(|service| {
        needs_local_data(service) && (matches!(change, Change::Removal) || !is_global(service))
    });
    let needing = BTreeSet::from_iter(needing.map(|service| service.name()));
    let mut warnings = Vec::new();
    for node in nodes {
        let here = volumes.iter().filter(|volume| volume.node_id == node.id);
        warnings.extend(sentences(node.name(), here, &needing, change));
    }
    Ok(warnings)
}

/// A stock leader does not know the call.
fn or_empty<T: Default>(reply: Result<Response<T>, Status>) -> Result<T, Status> {
    match reply {
        Err(status) if status.code() == Code::Unimplemented => Ok(T::default()),
        reply => reply.map(Response::into_inner),
    }
}

/// Returns a sentence for each volume of a node that a service needs, and one for all others.
fn sentences<'v>(
    host: &str,
    volumes: impl Iterator<Item = &'v LocalVolume>,
    needing: &BTreeSet<&str>,
    change: Change<'_>,
) -> Vec<String> {
    let (mut found, mut others) = (Vec::new(), Vec::new());
    for volume in volumes.filter(|volume| !volume.is_old && !is_settled(volume, host, change)) {
        let (name, is_pinned) = (&volume.name, volume.pin.is_some());
        let users = volume.service_names.iter();
        let users =
            Vec::from_iter(users.filter(|user| is_pinned || needing.contains(user.as_str())));
        let names = shortened(&users);
        match (users.is_empty(), is_pinned, change) {
            (false, true, Change::Drain { .. }) => found.push(format!(
                "volume {name} is pinned on {host}; the next tasks of {names} wait until the node \
                 is active again or you move the volume; see --move-volumes in 'skep node drain --help'"
            )),
            (false, true, Change::Removal) => found.push(format!(
                "volume {name} is pinned on {host}; the tasks of {names} wait until you pin it \
                 elsewhere"
            )),
            (false, false, _) => found.push(format!(
                "volume {name} stays on {host}; on another node, the tasks of {names} start \
                 without its data"
            )),
            (true, false, Change::Drain { .. }) => {}
            (true, ..) if volume.state() == State::Missing => {}
            (true, ..) => others.push(name),
        }
    }

    if !others.is_empty() {
        found.push(format!(
            "volumes that no service needs now stay on {host}: {}",
            shortened(&others)
        ));
    }
    found
}

/// Returns whether a drain needs no further warning about this volume: the volume moves, or the
/// warning about a task that leaves `host` has named it.
fn is_settled(volume: &LocalVolume, host: &str, change: Change<'_>) -> bool {
    let Change::Drain { leaving, moved } = change else { return false };
    let names_it = |task: &LeavingTask| {
        let named = match &task.pinned_volume {
            Some(pinned) => *pinned == volume.name,
            None => task.volumes.iter().any(|mounted| mounted.name == volume.name),
        };
        task.node == host && named
    };
    moved.contains(&volume.name) || leaving.iter().any(names_it)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_volumes_of_services_without_tasks_are_named() {
        let volume = |name: &str, user: &str, is_pinned: bool| LocalVolume {
            name: name.into(),
            service_names: user.split_whitespace().map(str::to_owned).collect(),
            pin: is_pinned.then(Default::default),
            ..Default::default()
        };
        let volumes = [
            volume("data", "db", true),
            volume("reports", "job", false),
            volume("cache", "web", false),
            volume("former", "", true),
            volume("moved", "db", true),
            LocalVolume { is_old: true, ..volume("old", "db", false) },
        ];

        let (needing, moved) = (BTreeSet::from(["db", "job"]), ["moved".to_owned()]);
        let starts = |change| {
            let all = sentences("n1", volumes.iter(), &needing, change);
            Vec::from_iter(all.iter().map(|text| text.split(';').next().unwrap().to_owned()))
        };

        assert_eq!(
            starts(Change::Drain { leaving: &[], moved: &moved }),
            [
                "volume data is pinned on n1",
                "volume reports stays on n1",
                "volumes that no service needs now stay on n1: former"
            ]
        );
        assert_eq!(
            starts(Change::Removal)[2..],
            [
                "volume moved is pinned on n1",
                "volumes that no service needs now stay on n1: cache, former"
            ]
        );
    }
}
