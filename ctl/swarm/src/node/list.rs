//! `skep node ls`.

use std::collections::{HashMap, HashSet};

use serde_json::{Value, json};
use skep_ca::rotation::{ExpectedTls, TlsStatus};
use skep_client::machines::{self, StoredNodes as _};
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
use skep_docker_json::words;
use skep_objects::node::desired_role;
use skep_proto::{
    dead_managers::demoted_after,
    lost_nodes::held_reason,
    pairing::{ENGINE_LABEL, PLACEMENT_ROLE_LABEL, WORKER, label},
    skep::GetRaftStatusRequest,
    swarmkit::{Node, NodeRole, list_nodes_request::Filters, node_spec::Membership},
};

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
        let root = cluster.and_then(|cluster| cluster.root_ca);
        let needs_daemons = root.is_some() || nodes.iter().any(lacks_vote);
        let daemons = if needs_daemons { daemons(connection).await? } else { HashMap::new() };

        let mut rows: Vec<Value> = nodes.iter().map(|node| row(node, node.id == own)).collect();
        if let Some(expected) = root.as_ref().map(ExpectedTls::of) {
            for (row, node) in rows.iter_mut().zip(&nodes) {
                row["TLSStatus"] = tls_status(&expected, node, daemons.get(&node.id)).into();
            }
        }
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
                let pending = pending(node, daemons.get(&node.id));
                format_for_table(
                    row,
                    if learners.contains(&node.id) { "Learner" } else { pending },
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

    /// Returns whether the cluster must be read. Only a node's TLS status needs the cluster's root
    /// CA, and the table does not show it.
    fn needs_cluster(&self) -> bool {
        self.options.format != Format::Table && !self.options.quiet
    }
}

/// Returns the nodes of paired daemons, by the ID of their engine. The list of machines has only
/// the engines' certificates.
async fn daemons(mut connection: &Connection) -> Result<HashMap<String, Node>, Failure> {
    let node_labels = [(ENGINE_LABEL.to_owned(), String::new())].into();
    let reply = connection.list_stored(Filters { node_labels, ..Filters::default() }).await;
    let daemons = reply.map_err(Failure::call("list nodes"))?.into_iter();
    let by_engine = |daemon: Node| Some((label(&daemon, ENGINE_LABEL)?.to_owned(), daemon));
    Ok(daemons.filter_map(by_engine).collect())
}

/// Finds the raft learners: new managers that receive the log, but do not vote yet.
async fn learners(connection: &Connection, nodes: &[Node]) -> HashSet<String> {
    if !nodes.iter().any(lacks_vote) {
        return HashSet::new();
    }
    let request = connection.request(GetRaftStatusRequest {});
    // An answer is not needed: without it, they are listed as not being members.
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

fn row(node: &Node, own: bool) -> Value {
    let engine = node.description.as_ref().and_then(|d| d.engine.as_ref());
    json!({
        "ID": node.id,
        "Self": own,
        "Hostname": node.name(),
        "Status": words::capitalized(words::node_state(node)),
        "Availability": words::capitalized(words::availability(node)),
        "ManagerStatus": manager_status(node),
        "EngineVersion": engine.map_or("", |e| &e.engine_version),
        "TLSStatus": "",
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

/// Returns whether the node should be a manager, and is not a voting member of the raft group.
fn lacks_vote(node: &Node) -> bool {
    desired_role(node) == NodeRole::Manager && node.manager_status.is_none()
}

/// Describes how the node's membership differs from its desired role. `daemon` is the node of its
/// paired daemon.
fn pending(node: &Node, daemon: Option<&Node>) -> &'static str {
    if desired_role(node) == NodeRole::Worker && node.manager_status.is_some() {
        return "demotion pending";
    }
    if !lacks_vote(node) {
        return "";
    }
    // With a manager's certificate, the promotion is over. The node has left since, or a restore or
    // a recovery has dropped it.
    let certificate = daemon.unwrap_or(node).certificate.as_ref();
    if certificate.is_some_and(|certificate| certificate.role() == NodeRole::Manager) {
        "not a member"
    } else {
        "promotion pending"
    }
}

fn manager_status(node: &Node) -> String {
    match &node.manager_status {
        None => String::new(),
        Some(status) if status.leader => "Leader".into(),
        Some(_) => words::capitalized(words::reachability(node)),
    }
}

/// Returns Docker's word for the TLS status of a machine. Its engine and its daemon both count.
fn tls_status(expected: &ExpectedTls<'_>, node: &Node, daemon: Option<&Node>) -> &'static str {
    let mut statuses = [node].into_iter().chain(daemon).map(|node| expected.status(node));
    match statuses.find(|status| *status != TlsStatus::UpToDate) {
        None => "Ready",
        Some(TlsStatus::Unknown) => "Unknown",
        Some(_) => "Needs Rotation",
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
    use skep_proto::swarmkit::{ManagerStatus, NodeSpec, RootCa};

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
            let mut row = row(&node, false);
            row["Drain"] = "".into();
            assert_eq!(row["ManagerStatus"], status, "programs read on what they read before");
            format_for_table(&mut row, pending(&node, None));
            assert_eq!(row["ManagerStatus"], shown);
        }
    }

    #[test]
    fn a_manager_that_has_left_is_not_waiting_for_a_promotion() {
        let with_certificate = |role: NodeRole| {
            let mut node = Node { role: NodeRole::Manager.into(), ..Node::default() };
            node.spec.get_or_insert_default().set_desired_role(NodeRole::Manager);
            node.certificate.get_or_insert_default().set_role(role);
            node
        };
        let [worker, manager] = [NodeRole::Worker, NodeRole::Manager].map(with_certificate);

        assert_eq!(pending(&worker, None), "promotion pending");
        assert_eq!(pending(&manager, None), "not a member");
        assert_eq!(pending(&worker, Some(&manager)), "not a member", "the daemon counts");
    }

    #[test]
    fn a_machine_needs_a_rotation_if_only_its_daemon_does() {
        let root = RootCa { ca_cert: "new".into(), ..RootCa::default() };
        let [current, late] = ["new", "old"].map(|trusted| {
            let mut node = Node::default();
            let description = node.description.get_or_insert_default();
            description.tls_info.get_or_insert_default().trust_root = trusted.into();
            node
        });
        let expected = ExpectedTls::of(&root);

        assert_eq!(tls_status(&expected, &current, Some(&current)), "Ready");
        assert_eq!(tls_status(&expected, &current, Some(&late)), "Needs Rotation");
    }
}
