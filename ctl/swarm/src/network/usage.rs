//! Asks the managers how networks are used.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use skep_ctl_base::{connect::Connection, errors::Failure};
use skep_proto::skep::{AddressAssignee, AddressAssigneeKind, NetworkUsage, NetworkUsageRequest};
use tonic::Code;

/// Fetches the usage of these networks, by ID. Returns `None` if the leader does not support the
/// call, as a stock manager does not.
pub async fn of(
    connection: &Connection,
    network_ids: Vec<String>,
    assignees: bool,
) -> Result<Option<BTreeMap<String, NetworkUsage>>, Failure> {
    match ask(connection, NetworkUsageRequest { network_ids, assignees }).await {
        Ok(usage) => Ok(Some(usage)),
        Err(status) if status.code() == Code::Unimplemented => Ok(None),
        Err(status) => Err(Failure::call("read the usage of networks")(status)),
    }
}

/// Fetches the IDs of the networks that a service, task or container uses.
pub async fn in_use(connection: &Connection) -> Result<BTreeSet<String>, Failure> {
    let usage = ask(connection, NetworkUsageRequest::default()).await;
    let usage = usage.map_err(Failure::call("read the usage of networks"))?;
    let used = usage.into_values().filter(|usage| usage.services_total + usage.tasks_total > 0);
    Ok(used.map(|usage| usage.network_id).collect())
}

async fn ask(
    connection: &Connection,
    request: NetworkUsageRequest,
) -> Result<BTreeMap<String, NetworkUsage>, tonic::Status> {
    let reply = connection.networks().usage(connection.request(request)).await?;
    let networks = reply.into_inner().networks;
    Ok(networks.into_iter().map(|usage| (usage.network_id.clone(), usage)).collect())
}

/// Converts the usage to JSON for `inspect`. With `assignees`, includes what holds each address.
pub fn value(usage: &NetworkUsage, assignees: bool) -> Value {
    let subnets: Vec<Value> = usage
        .subnets
        .iter()
        .map(|subnet| {
            json!({
                "Subnet": subnet.subnet,
                "IPRange": subnet.range,
                "Gateway": subnet.gateway,
                "VXLANID": subnet.vxlan_id,
                "Total": subnet.total,
                "Used": subnet.used,
                "Free": subnet.free,
            })
        })
        .collect();
    let mut value = json!({
        "Subnets": subnets,
        "Services": usage.services_total,
        "Tasks": usage.tasks_total,
        "Nodes": usage.nodes_total,
        "Waits": usage.waits,
    });
    if assignees {
        value["Holders"] = usage.assignees.iter().map(assignee).collect();
        value["HoldersTotal"] = usage.assignees_total.into();
    }
    value
}

fn assignee(assignee: &AddressAssignee) -> Value {
    json!({
        "Address": assignee.address,
        "Kind": kind(assignee.kind()),
        "ID": assignee.id,
        "Name": assignee.name,
        "NodeID": assignee.node_id,
        "Hostname": assignee.hostname,
    })
}

/// Returns the name of a kind of address assignee.
pub fn kind(kind: AddressAssigneeKind) -> &'static str {
    match kind {
        AddressAssigneeKind::Unspecified => "unknown",
        AddressAssigneeKind::Gateway => "gateway",
        AddressAssigneeKind::Reserved => "reserved",
        AddressAssigneeKind::Service => "service",
        AddressAssigneeKind::Task => "task",
        AddressAssigneeKind::Container => "container",
        AddressAssigneeKind::Node => "node",
    }
}
