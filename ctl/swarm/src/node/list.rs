//! `skep node ls`.

use std::collections::HashSet;

use serde_json::{Value, json};
use skep_client::machines;
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    fields,
    input::pairs,
    objects::Stored as _,
    order::natural,
    output::{Column, Format, ListOptions, column},
    resolve::own_node_id,
    session::Session,
};
use skep_ctl_operations::{cluster::cluster, moves};
use skep_proto::{
    dead_managers::demoted_after,
    lost_nodes::held_reason,
    pairing::{PLACEMENT_ROLE_LABEL, WORKER, label},
    skep::GetRaftStatusRequest,
    swarmkit::{Cluster, Node, NodeRole, list_nodes_request::Filters, node_spec::Membership},
};
use skep_shapes::words;

use crate::network::shortages;

const COLUMNS: &[Column] = &[
    column("ID", "ID"),
    column("Hostname", "HOSTNAME"),
    column("Status", "STATUS"),
    column("Availability", "AVAILABILITY"),
    column("ManagerStatus", "MANAGER STATUS"),
    column("EngineVersion", "ENGINE VERSION"),
];

/// List nodes
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep node ls --filter role=manager --format hostname,status")]
pub struct List {
    /// Filter: id=PREFIX, name=PREFIX, role=worker|manager, node.label=KEY[=VALUE],
    /// label=KEY[=VALUE] (of the engine) or membership=accepted|pending
    #[arg(short, long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    #[command(flatten)]
    options: ListOptions,
}

impl List {
    /// Prints a row for each node, in the order of host names; '*' marks the one that answers.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let Session { connection, output } = &mut session;
        let reply = machines::list(&mut &*connection, filters(&self.filter)?).await;
        let mut nodes = reply.map_err(Failure::call("list nodes"))?;
        nodes.sort_by_cached_key(|node| (natural(node.name()), node.id().to_owned()));
        let own = own_node_id(connection).await?;
        let cluster = if self.needs_cluster() { Some(cluster(connection).await?) } else { None };

        let mut rows: Vec<Value> =
            nodes.iter().map(|node| row(node, node.id == own, cluster.as_ref())).collect();
        let waiting = shortages::ask(connection).await.waiting;
        let waits: HashSet<&String> = waiting.iter().flat_map(|nodes| &nodes.node_ids).collect();
        for (row, node) in rows.iter_mut().zip(&nodes) {
            row["WaitsForAddress"] = waits.contains(&node.id).into();
        }
        let drains = moves::drains(connection, &nodes).await;
        for (row, node) in rows.iter_mut().zip(&nodes) {
            row["Drain"] = moves::tasks_left(&drains, &node.id).into();
        }
        if self.options.format == Format::Table && !self.options.quiet {
            let learners = learners(connection, &nodes).await;
            for (row, node) in rows.iter_mut().zip(&nodes) {
                format_for_table(
                    row,
                    if learners.contains(&node.id) { "Learner" } else { pending(node) },
                );
            }
        }
        output.list(COLUMNS, &rows, &self.options)?;
        let mut held = nodes.iter().filter_map(held_reason);
        for (node, silent_for) in nodes.iter().filter_map(|node| Some((node, demoted_after(node)?)))
        {
            eprintln!(
                "Note: manager {} was unreachable for {silent_for} and was demoted.",
                one_line(node.name())
            );
        }
        for node in nodes.iter().filter(|node| label(node, PLACEMENT_ROLE_LABEL) == Some(WORKER)) {
            eprintln!(
                "Note: {} counts as a worker in constraints; see 'skep doctor'.",
                one_line(node.name())
            );
        }
        if let Some(reason) = held.next() {
            eprintln!(
                "Warning: {} nodes are silent, but not marked as down: {reason}.",
                1 + held.count()
            );
            eprintln!(
                "  To move their tasks now, run 'skep swarm update --lost-nodes-at-once 100%'."
            );
        }
        Ok(())
    }

    /// Only the state of a node's TLS needs the cluster's root, and the table does not show it.
    fn needs_cluster(&self) -> bool {
        self.options.format != Format::Table && !self.options.quiet
    }
}

/// The new managers that receive the raft log, and do not vote yet.
async fn learners(connection: &Connection, nodes: &[Node]) -> HashSet<String> {
    if nodes.iter().all(|node| pending(node) != PROMOTED) {
        return HashSet::new();
    }
    let request = connection.request(GetRaftStatusRequest {});
    // An answer is not needed: without it, the promotion is pending.
    let Ok(status) = connection.raft().get_raft_status(request).await else {
        return HashSet::new();
    };
    let mut learners = HashSet::new();
    for member in status.into_inner().members.into_iter().filter(|member| member.learner) {
        let machine = Node::get(connection, &member.node_id).await.ok().flatten();
        learners.insert(machine.map_or(member.node_id, |machine| machine.id));
    }
    learners
}

fn row(node: &Node, own: bool, cluster: Option<&Cluster>) -> Value {
    let engine = node.description.as_ref().and_then(|d| d.engine.as_ref());
    json!({
        "ID": node.id,
        "Self": own,
        "Hostname": node.name(),
        "Status": words::capitalized(words::node_state(node)),
        "Availability": words::capitalized(words::availability(node)),
        "ManagerStatus": manager_status(node),
        "EngineVersion": engine.map_or("", |e| &e.engine_version),
        "TLSStatus": cluster.map_or("", |cluster| tls_status(node, cluster)),
    })
}

/// Marks the node that answers, and says beside what a node is what it lacks, and what it is to
/// become.
fn format_for_table(row: &mut Value, pending: &str) {
    if row["Self"] == true {
        row["ID"] = format!("{} *", fields::plain(&row["ID"])).into();
    }
    if row["WaitsForAddress"] == true {
        row["Status"] = format!("{}, waits for address", fields::plain(&row["Status"])).into();
    }
    let drain = fields::plain(&row["Drain"]);
    if !drain.is_empty() {
        row["Availability"] = format!("Draining, {drain}").into();
    }
    let status = fields::plain(&row["ManagerStatus"]);
    row["ManagerStatus"] = match (status.as_str(), pending) {
        (_, "") => status,
        ("", pending) => pending.to_owned(),
        (status, pending) => format!("{status}, {pending}"),
    }
    .into();
}

const PROMOTED: &str = "promotion pending";

/// The change of the node's role that was asked for and has not taken effect; it does when the node
/// can be reached.
fn pending(node: &Node) -> &'static str {
    let desired = node.spec.as_ref().map_or(NodeRole::Worker, |spec| spec.desired_role());
    match (desired, &node.manager_status) {
        // It was a manager until a restore or a recovery.
        (NodeRole::Manager, None) if node.role() == NodeRole::Manager && is_down(node) => {
            "not a member"
        }
        (NodeRole::Manager, None) => PROMOTED,
        (NodeRole::Worker, Some(_)) => "demotion pending",
        _ => "",
    }
}

fn is_down(node: &Node) -> bool {
    node.status
        .as_ref()
        .is_some_and(|status| status.state() != skep_proto::swarmkit::node_status::State::Ready)
}

fn manager_status(node: &Node) -> String {
    match &node.manager_status {
        None => String::new(),
        Some(status) if status.leader => "Leader".into(),
        Some(_) => words::capitalized(words::reachability(node)),
    }
}

fn tls_status<'s>(node: &Node, cluster: &Cluster) -> &'s str {
    let tls = node.description.as_ref().and_then(|d| d.tls_info.as_ref());
    let Some((tls, ca)) = tls.zip(cluster.root_ca.as_ref()) else { return "Unknown" };
    if tls.trust_root == ca.ca_cert && ca.root_rotation.is_none() {
        "Ready"
    } else {
        "Needs Rotation"
    }
}

fn filters(given: &[String]) -> Result<Filters, Failure> {
    let mut filters = Filters::default();
    for filter in given {
        let refused = |why: &str| Failure::Usage(format!("--filter {filter}: {why}"));
        let (key, value) = filter.split_once('=').ok_or_else(|| refused("write KEY=VALUE"))?;
        match (key, value.to_ascii_lowercase().as_str()) {
            ("id", _) => filters.id_prefixes.push(value.into()),
            ("name", _) => filters.name_prefixes.push(value.into()),
            ("label", _) => filters.labels.extend(pairs(&[value.to_owned()])),
            ("node.label", _) => filters.node_labels.extend(pairs(&[value.to_owned()])),
            ("role", "worker") => filters.roles.push(NodeRole::Worker.into()),
            ("role", "manager") => filters.roles.push(NodeRole::Manager.into()),
            ("role", _) => return Err(refused("the roles are worker and manager")),
            ("membership", "accepted") => filters.memberships.push(Membership::Accepted.into()),
            ("membership", "pending") => filters.memberships.push(Membership::Pending.into()),
            ("membership", _) => return Err(refused("write accepted or pending")),
            _ => {
                return Err(refused(
                    "the keys are id, name, role, node.label, label and membership",
                ));
            }
        }
    }
    Ok(filters)
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{ManagerStatus, NodeSpec};

    use super::*;

    #[test]
    fn a_role_that_is_to_change_is_shown() {
        for (desired, member, status, shown) in [
            (NodeRole::Worker, false, "", ""),
            (NodeRole::Manager, true, "Leader", "Leader"),
            (NodeRole::Manager, false, "", "promotion pending"),
            (NodeRole::Worker, true, "Leader", "Leader, demotion pending"),
        ] {
            let mut spec = NodeSpec::default();
            spec.set_desired_role(desired);
            let leader = ManagerStatus { leader: true, ..ManagerStatus::default() };
            let manager_status = member.then_some(leader);
            let node = Node { spec: Some(spec), manager_status, ..Node::default() };
            let mut row = row(&node, false, None);
            row["Drain"] = "".into();
            assert_eq!(row["ManagerStatus"], status, "programs read on what they read before");
            format_for_table(&mut row, pending(&node));
            assert_eq!(row["ManagerStatus"], shown);
        }
    }
}
