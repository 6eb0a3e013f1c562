//! The machines of a swarm, and the SSH addresses by which they are reached.

use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use skep_client::machines::own_id;
use skep_ctl_base::{
    connect::Connection,
    errors::Failure,
    remote::ssh::SshHost,
    resolve::resolve_node,
    target::Target,
    wait::{Messages, Progress, Wait},
};
use skep_ctl_operations::cluster::update_node;
use skep_objects::{names, node::has_no_engine};
use skep_proto::{
    pairing::{is_pair, label, partner_id},
    swarmkit::{ListNodesRequest, ManagerStatus, Node},
};

use super::machine::{Machine, parse_address};

/// The label of a node that has its SSH address.
pub const SSH_LABEL: &str = "skep.ssh";
/// A machine takes seconds to join or to return. An emulated one takes minutes.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// A machine of the swarm. It has at least one of the two nodes.
pub struct Member {
    pub daemon: Option<Node>,
    pub engine: Option<Node>,
}

/// Lists the machines, with both stored nodes of each pair.
pub async fn list(connection: &Connection) -> Result<Vec<Member>, Failure> {
    let reply =
        connection.control().list_nodes(connection.request(ListNodesRequest::default())).await;
    let nodes = reply.map_err(Failure::call("list the nodes"))?.into_inner().nodes;
    let (daemons, engines): (Vec<Node>, Vec<Node>) = nodes
        .into_iter()
        .filter(|node| node.description.is_some())
        .partition(|node| has_no_engine(node.description.as_ref()));
    let mut engines = std::collections::BTreeMap::from_iter(
        engines.into_iter().map(|node| (node.id.clone(), node)),
    );

    let mut members = Vec::new();
    for daemon in daemons {
        let is_paired = |id: &&str| engines.get(*id).is_some_and(|engine| is_pair(&daemon, engine));
        let engine = partner_id(&daemon).filter(is_paired).and_then(|id| engines.remove(id));
        members.push(Member { daemon: Some(daemon), engine });
    }
    members
        .extend(engines.into_values().map(|engine| Member { daemon: None, engine: Some(engine) }));
    members.sort_by(|one, other| one.name().cmp(other.name()));
    Ok(members)
}

impl Member {
    fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.engine.iter().chain(&self.daemon)
    }

    pub fn name(&self) -> &str {
        self.nodes().next().map_or("", names::hostname)
    }

    /// Returns whether one of its nodes has this ID.
    pub fn has_id(&self, id: &str) -> bool {
        self.nodes().any(|node| node.id == id)
    }

    /// Returns its place in the raft group, if it votes.
    pub fn manager(&self) -> Option<&ManagerStatus> {
        self.nodes().find_map(|node| node.manager_status.as_ref())
    }

    /// Returns its address as a manager.
    pub fn manager_address(&self) -> Option<SocketAddr> {
        self.manager()?.addr.parse().ok()
    }

    /// Returns its address in the swarm.
    pub fn ip(&self) -> Option<IpAddr> {
        let seen = || self.nodes().next()?.status.as_ref()?.addr.parse().ok();
        self.manager_address().map(|address| address.ip()).or_else(seen)
    }

    /// Returns the commands that remove it. They use its ID, because its name may not be unique.
    pub fn removal(&self) -> String {
        let id = self.nodes().next().map_or("", |node| &node.id);
        let demotion = self.manager().map(|_| format!("'skep node demote {id}' and "));
        format!("{}'skep node rm {id}'", demotion.unwrap_or_default())
    }

    /// Returns the SSH address that is known for it: that of the current context, if `own_id` is
    /// one of its nodes, or else that of its label.
    pub fn known_host(&self, target: &Target, own_id: &str) -> Result<Option<SshHost>, Failure> {
        match target {
            Target::Ssh(host) if self.has_id(own_id) => Ok(Some(host.clone())),
            _ => {
                self.nodes().find_map(|node| label(node, SSH_LABEL)).map(parse_address).transpose()
            }
        }
    }

    /// Returns its known SSH address, or else its IP address with the user and the port of the
    /// current context.
    pub fn host(&self, target: &Target, own_id: &str) -> Result<SshHost, Failure> {
        if let Some(known) = self.known_host(target, own_id)? {
            return Ok(known);
        }
        let ip = match self.ip() {
            Some(IpAddr::V6(ip)) => format!("[{ip}]"),
            Some(ip) => ip.to_string(),
            None => self.name().to_owned(),
        };
        let like_context = match target {
            Target::Ssh(context) => context.with_host(&ip)?,
            _ => None,
        };
        like_context.map_or_else(|| parse_address(&format!("ssh://{ip}")), Ok)
    }
}

/// Repeats `check` until it has a result. An error says what is awaited, because daemons do not
/// answer while they join or restart.
pub async fn wait_for<T>(
    machine: &Machine,
    what: &str,
    mut check: impl AsyncFnMut() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let mut last = String::new();
    let poll = async || {
        Ok(check().await.map(Progress::Done).unwrap_or_else(|failure| {
            last = failure.to_string();
            Progress::Running(String::new())
        }))
    };
    let result = Wait::new(Some(SETTLE_TIMEOUT), true).poll(poll).await;
    result.map_err(|stop| {
        stop.into_failure(Messages {
            timed_out: format!("{}: {what}", machine.host.host),
            hint: format!("{last}; see 'skep doctor', and then run the command again"),
            interrupted: "interrupted; run the command again to finish it".to_owned(),
        })
    })
}

/// Waits until a machine that has joined is ready with its Docker Engine, and stores its SSH
/// address. Returns the ID of its node.
pub async fn admit(
    swarm: &Connection,
    machine: &Machine,
    daemon: &Connection,
) -> Result<String, Failure> {
    machine.report("waiting until it is ready");
    wait_for(machine, "it did not become ready", async || {
        let status = daemon.status().await?;
        if status.engine_node_id.is_empty() {
            return Err(Failure::Invalid(format!(
                "its Docker Engine has not joined: {}",
                status.engine_problem
            )));
        }
        let node = resolve_node(swarm, own_id(&status)).await?;
        let is_manager = status.role == skep_ca::Role::Manager.organizational_unit();
        if !node.is_ready() || is_manager && node.manager_status.is_none() {
            return Err(Failure::Invalid("its node is not ready".to_owned()));
        }

        let (id, url) = (node.id.clone(), &machine.host.url);
        update_node(swarm, node, |spec| {
            let labels = &mut spec.annotations.get_or_insert_default().labels;
            labels.insert(SSH_LABEL.to_owned(), url.clone()).as_ref() != Some(url)
        })
        .await?;
        Ok(id)
    })
    .await
}
