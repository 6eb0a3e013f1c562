//! What a user can do to the managers of the swarm. Each action returns the text to print.

use std::fs;

use anyhow::{Context as _, bail, ensure};
use skep_agent::fleet::{Fleet, Worker};
use skep_client::machines;
use skep_proto::{
    raftpb,
    swarmkit::{
        JoinRequest, NodeRole, NodeSpec, ProcessRaftMessageRequest, RemoveNodeRequest, TaskState,
        raft_client::RaftClient, raft_membership_client::RaftMembershipClient,
    },
};
use tokio::time::Instant;
use tonic::{Code, Status, transport::Channel};

use super::{group::Group, wait::until};
use crate::options::{DEV_MANAGERS_MAX, DevAction};

pub async fn run(action: DevAction, group: &mut Group, fleets: &[Fleet]) -> anyhow::Result<String> {
    match action {
        DevAction::Kill { name } => {
            let killed = kill(group, name).await?;
            let running: usize = fleets.iter().map(|fleet| fleet.count(TaskState::Running)).sum();
            Ok(format!("{killed}\nTasks that still run: {running}"))
        }
        DevAction::Start { name } => start(group, name).await,
        DevAction::Add => add(group).await,
        DevAction::Remove { name } => remove(group, name, fleets).await,
        DevAction::CallAsWorker => {
            let worker = fleets.iter().rev().find_map(|fleet| fleet.workers().first());
            call_as_worker(group, worker.context("the swarm has no worker")?).await
        }
    }
}

async fn kill(group: &mut Group, name: Option<String>) -> anyhow::Result<String> {
    let mut old_leader = None;
    if name.is_none() || group.check_quorum().is_ok() {
        old_leader = Some(group.leader().await?.0.name.clone());
    }
    let name = name.or(old_leader.clone()).unwrap_or_default();
    let index = group.position(&name)?;
    let Some(process_id) = group.managers[index].process_id() else {
        bail!("{name} does not run; start it with 'skepd dev start'");
    };
    let killed_at = Instant::now();
    group.managers[index].kill().await;
    let killed = format!("Killed {name} (process {process_id}) with SIGKILL.");
    if let Err(no_quorum) = group.check_quorum() {
        return Ok(format!("{killed}\nThe swarm accepts no writes: {no_quorum}."));
    }
    let (leader, status) = group.leader().await?;
    let pause_ms = killed_at.elapsed().as_millis();
    // Point clients at the leader, because only it knows the progress of the other members.
    group.folder.link_to(&leader.control_socket())?;
    let leader = describe_leader(old_leader.as_deref(), &leader.name, status.term, pause_ms);
    Ok(format!("{killed}\n{leader}"))
}

fn describe_leader(old_leader: Option<&str>, leader: &str, term: u64, pause_ms: u128) -> String {
    if old_leader == Some(leader) {
        return format!("{leader} is still the leader.");
    }
    format!("{leader} is the new leader, in term {term}. Writes paused for {pause_ms} ms.")
}

async fn start(group: &mut Group, name: Option<String>) -> anyhow::Result<String> {
    let mut chosen = match &name {
        Some(name) => vec![group.position(name)?],
        None => (0..group.managers.len()).collect(),
    };
    chosen.retain(|index| !group.managers[*index].is_running());
    ensure!(!chosen.is_empty(), "{} runs already", name.as_deref().unwrap_or("each manager"));
    for index in &chosen {
        group.managers[*index].spawn(&group.launcher).context("cannot start skepd")?;
    }
    if let Err(no_quorum) = group.check_quorum() {
        return Ok(format!("Started. The swarm still accepts no writes: {no_quorum}."));
    }
    let (_, of_leader) = group.leader().await?;
    let mut lines = Vec::new();
    for manager in chosen.into_iter().map(|index| &group.managers[index]) {
        let caught_up = async || {
            let status = manager.raft_status().await?;
            ensure!(status.applied_index >= of_leader.commit_index, "its log is behind");
            Ok(status)
        };
        let status = until(&manager.name, caught_up).await?;
        lines.push(format!(
            "{} has read its log from disk, and has caught up to entry {}. It is still raft member {:x}.",
            manager.name, status.applied_index, status.raft_id
        ));
    }
    Ok(lines.join("\n"))
}

async fn add(group: &mut Group) -> anyhow::Result<String> {
    ensure!(
        group.managers.len() < usize::from(DEV_MANAGERS_MAX),
        "the swarm has {DEV_MANAGERS_MAX} managers; first remove one with 'skepd dev remove'"
    );
    let node_id = group.join().await?;
    let voter = async || {
        let members = group.leader().await?.1.members;
        let member = members.into_iter().find(|member| member.node_id == node_id);
        let member = member.context("it is not a member")?;
        ensure!(!member.learner, "it is still a learner");
        // The name arrives with the first session of its node.
        ensure!(!member.hostname.is_empty(), "it has not reported its name");
        Ok(member)
    };
    let member = until("the new manager", voter).await?;
    Ok(format!(
        "{} has sent the join token, and got a manager's certificate as node {node_id}.\n\
         It has passed the leader's health check at {}.\n\
         It is raft member {:x}, has caught up, and votes.",
        member.hostname, member.addr, member.raft_id
    ))
}

async fn remove(
    group: &mut Group,
    name: Option<String>,
    fleets: &[Fleet],
) -> anyhow::Result<String> {
    let index = match name {
        Some(name) => group.position(&name)?,
        None => group.managers.len() - 1,
    };
    ensure!(group.managers.len() > 1, "the last manager cannot be removed");
    let former = group.managers[index].security()?;
    let node_id = former.identity().node_id.to_string();
    let raft_id = demote(group, &node_id).await.with_context(|| {
        let name = &group.managers[index].name;
        format!("cannot demote {name}; if other managers do not run, first run 'skepd dev start'")
    })?;

    let mut manager = group.managers.remove(index);
    manager.kill().await;
    fs::remove_dir_all(&manager.folder)?;
    let (leader, _) = group.leader().await?;
    group.folder.link_to(&leader.control_socket())?;
    // The leader refuses this until it has stored the node's new role.
    let remove_node = async || {
        let request = RemoveNodeRequest { node_id: node_id.clone(), force: true };
        Ok(leader.backend().control().remove_node(request).await?)
    };
    until("the removal of the node", remove_node).await?;

    // With a valid certificate, only the raft ID can be the reason for a refusal.
    let as_manager = leader.connect_as(&leader.security()?).await?;
    let of_id = refusal(send_raft_message(as_manager, raft_id).await, Code::NotFound)?;
    let as_former = leader.connect_as(&former).await?;
    let of_certificate = refusal(ask_to_join(as_former).await, Code::PermissionDenied)?;
    let mut text = format!(
        "Demoted and removed {}, which was raft member {raft_id:x} and node {node_id}.\n\
         A raft message from {raft_id:x} is refused: {of_id}\n\
         A join with its certificate is refused: {of_certificate}",
        manager.name
    );
    if fleets.iter().flat_map(Fleet::workers).any(|engine| engine.hostname() == manager.name) {
        text += "\nIts engine stays in the swarm as a worker without skepd, and reports no usage.";
    }
    Ok(text)
}

/// Makes a manager a worker, and waits until it has left the raft group. Returns its raft ID.
async fn demote(group: &Group, node_id: &str) -> anyhow::Result<u64> {
    let (leader, status) = group.leader().await?;
    let member = status.members.iter().find(|member| member.node_id == node_id);
    let raft_id = member.context("it is no longer a manager; promote it first")?.raft_id;
    let to_worker = |spec: &mut NodeSpec| spec.set_desired_role(NodeRole::Worker);
    machines::modify_stored(&mut leader.backend().control(), node_id, to_worker).await?;
    let has_left = async || {
        let members = group.leader().await?.1.members;
        ensure!(members.iter().all(|member| member.raft_id != raft_id), "it is still a member");
        Ok(raft_id)
    };
    until("the demotion", has_left).await
}

async fn call_as_worker(group: &Group, worker: &Worker) -> anyhow::Result<String> {
    let (leader, _) = group.leader().await?;
    let channel = leader.connect_as(worker.security()).await?;
    let of_raft = refusal(send_raft_message(channel.clone(), 0).await, Code::PermissionDenied)?;
    let of_join = refusal(ask_to_join(channel).await, Code::PermissionDenied)?;
    Ok(format!(
        "{} has connected to {} with its own certificate, whose OU is {}.\n\
         Raft.ProcessRaftMessage is refused: {of_raft}\n\
         RaftMembership.Join is refused: {of_join}",
        worker.hostname(),
        leader.name,
        worker.security().identity().role.organizational_unit()
    ))
}

async fn send_raft_message(channel: Channel, from: u64) -> Result<(), Status> {
    let message = Some(raftpb::Message { from: Some(from), ..Default::default() });
    let request = ProcessRaftMessageRequest { message };
    RaftClient::new(channel).process_raft_message(request).await.map(drop)
}

async fn ask_to_join(channel: Channel) -> Result<(), Status> {
    RaftMembershipClient::new(channel).join(JoinRequest::default()).await.map(drop)
}

/// Returns the manager's error message, if it has refused the call with the expected code. Fails
/// otherwise.
fn refusal(result: Result<(), Status>, expected: Code) -> anyhow::Result<String> {
    match result {
        Err(status) if status.code() == expected => Ok(status.message().to_owned()),
        Err(status) => Err(status).context("the call has failed for another reason"),
        Ok(()) => bail!("the manager has accepted a call that it must refuse"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_loss_of_a_follower_is_not_reported_as_an_election() {
        assert_eq!(describe_leader(Some("a"), "a", 2, 9), "a is still the leader.");
        let elected = "b is the new leader, in term 2. Writes paused for 9 ms.";
        assert_eq!(describe_leader(Some("a"), "b", 2, 9), elected);
    }
}
