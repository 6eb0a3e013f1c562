//! The steps after a restore if all machines of the backup are gone.

use std::time::Duration;

use skep_client::machines::{own_id, present_all};
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    session::Session,
    wait::{Progress, Stop, Wait},
};
use skep_diagnosis::finding::{command, counted};
use skep_objects::names::hostname;
use skep_proto::{
    skep::{BackupRepository, GetKeysRequest, GetStatusResponse, VolumePin},
    swarmkit::{Node, RemoveNodeRequest, StoreSnapshot},
};
use skep_records::Typed as _;
use tonic::Code;

use crate::volumes;

/// An engine joins within seconds. If it does not, `skep doctor` reports it.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(30);
/// Labels of nodes with this prefix are Skep's own records, such as that of a drain.
const OWN_LABELS: &str = "skep.";

/// The nodes and volume pins of the machines in a backup.
pub struct OldMachines {
    /// The nodes of the old machines, both daemons and engines.
    nodes: Vec<Node>,
    pins: Vec<VolumePin>,
    has_repository: bool,
}

impl OldMachines {
    pub fn new(objects: StoreSnapshot) -> OldMachines {
        let has_repository =
            objects.resources.iter().any(|resource| resource.kind == BackupRepository::KIND);
        OldMachines { pins: volumes::pins(&objects), nodes: objects.nodes, has_repository }
    }

    /// Removes their nodes, so that their tasks start elsewhere and their certificates are refused.
    pub async fn remove(&mut self, session: &mut Session) -> Result<(), Failure> {
        let status = until_engine_has_joined(&session.connection).await?;
        // On an old machine, the engine is still in the swarm.
        self.nodes.retain(|node| node.id != status.engine_node_id);
        let wait = Wait::new(None, false);
        for node in &self.nodes {
            let removed = wait.retry(async || remove_node(&session.connection, node).await).await;
            removed.map_err(|failure| {
                Failure::Invalid(format!(
                    "the swarm is restored, but old nodes are left: {failure}; remove them with \
                     'skep node rm --force'"
                ))
            })?;
        }
        let machines = present_all(self.nodes.clone()).len();
        session.output.line(format!("Removed {} of the backup.", counted(machines, "node")))
    }

    /// Builds the instructions for joining the other machines and restoring the volumes.
    pub async fn next_steps(&self, connection: &Connection) -> Result<Vec<String>, Failure> {
        let status = connection.status().await?;
        let keys = connection.daemon().get_keys(connection.request(GetKeysRequest {})).await;
        let token =
            keys.map_err(Failure::call("read the join tokens"))?.into_inner().worker_join_token;
        let mut lines = vec![
            format!("This node, {}, is the only manager.", own_id(&status)),
            "To add a manager, use the command that 'skep swarm join-token manager' prints. To add a worker:"
                .to_owned(),
            format!("\n    skep swarm join --token {token} {}\n", status.advertise_addr),
        ];
        let labels = label_commands(self.nodes.clone());
        if !labels.is_empty() {
            lines.push("Give the new machines the labels that the old ones had:\n".to_owned());
            lines.extend(labels.iter().map(|line| format!("    {}", one_line(line))));
            lines.push(String::new());
        }
        if !self.pins.is_empty() {
            let how = if self.has_repository {
                "When all machines have joined, run 'skep volume restore --all'."
            } else {
                "This swarm has no repository; see docs/guides/volumes.md."
            };
            lines.push(format!("Tasks with pinned volumes wait for their data. {how}"));
        } else if self.has_repository {
            // The repository may have host paths, or volumes that are newer than the state.
            lines.push("When all machines have joined, run 'skep volume restore --all'.".into());
        }
        lines.push("Then run 'skep service rebalance' and 'skep doctor'.".to_owned());
        Ok(lines)
    }
}

/// Returns the state of the daemon when its engine has joined or cannot join, or if it has none.
async fn until_engine_has_joined(connection: &Connection) -> Result<GetStatusResponse, Failure> {
    let poll = async || {
        let status = connection.status().await?;
        let is_joining = !status.engine_socket.is_empty()
            && status.engine_node_id.is_empty()
            && status.engine_problem.is_empty();
        Ok(if is_joining { Progress::Running(String::new()) } else { Progress::Done(()) })
    };
    // After a timeout or Ctrl-C, the next steps either still work or say what is left to do.
    if let Err(Stop::Failed(failure)) = Wait::new(Some(ENGINE_TIMEOUT), false).poll(poll).await {
        return Err(failure);
    }
    let status = connection.status().await?;
    if !status.engine_problem.is_empty() {
        crate::warn(&status.engine_problem);
    }
    Ok(status)
}

async fn remove_node(connection: &Connection, node: &Node) -> Result<(), Failure> {
    let request = connection.request(RemoveNodeRequest { node_id: node.id.clone(), force: true });
    match connection.control().remove_node(request).await {
        Err(status) if status.code() != Code::NotFound => {
            Err(Failure::call(format!("remove node {}", node.id))(status))
        }
        _ => Ok(()),
    }
}

/// A command for each machine that had labels, with its old host name.
fn label_commands(nodes: Vec<Node>) -> Vec<String> {
    let mut commands = Vec::new();
    for node in present_all(nodes) {
        let annotations = node.spec.as_ref().and_then(|spec| spec.annotations.as_ref());
        let labels = annotations.into_iter().flat_map(|annotations| &annotations.labels);
        let labels = labels.filter(|(key, _)| !key.starts_with(OWN_LABELS));
        let labels = Vec::from_iter(labels.map(|(key, value)| format!("{key}={value}")));
        if !labels.is_empty() {
            let options = labels.iter().flat_map(|label| ["--label-add", label.as_str()]);
            let words = ["skep", "node", "update"].into_iter().chain(options);
            commands.push((hostname(&node).to_owned(), command(words.chain([hostname(&node)]))));
        }
    }
    commands.sort();
    commands.into_iter().map(|(_, line)| line).collect()
}

#[cfg(test)]
mod tests {
    use skep_proto::{pairing::labels_mut, swarmkit::NodeDescription};

    use super::*;

    fn node(hostname: &str, labels: &[(&str, &str)]) -> Node {
        let description = NodeDescription { hostname: hostname.into(), ..Default::default() };
        let mut node =
            Node { id: hostname.into(), description: Some(description), ..Default::default() };
        for (key, value) in labels {
            labels_mut(&mut node).insert((*key).to_owned(), (*value).to_owned());
        }
        node
    }

    #[test]
    fn only_the_labels_of_the_operator_are_printed() {
        let nodes = vec![
            node("b", &[("disk", "ssd"), ("skep.drain", "x"), ("zone", "a b")]),
            node("a", &[("skep.drain", "x")]),
        ];
        let words = shlex::split(&label_commands(nodes).join("\n")).unwrap();
        assert_eq!(words[3..], ["--label-add", "disk=ssd", "--label-add", "zone=a b", "b"]);
    }
}
