//! The members of a mixed group, of either kind.

use std::time::Duration;

use skep_proto::swarmkit::{ListNodesRequest, control_client::ControlClient};
use skep_testkit::{docker_hosts::DockerHost, skepd_process::Skepd, wait};
use tokio::task::block_in_place;
use tonic::{Request, transport::Channel};

use crate::docker::{
    stock::{control, manager_addr},
    support::docker,
};

/// Timeout for a new leader: two elections of stock managers, each of 10 to 20 s.
pub const ELECTION_LIMIT: Duration = Duration::from_secs(60);
/// Timeout of a request that is repeated.
const ASK_LIMIT: Duration = Duration::from_secs(5);

/// A manager.
pub enum Member<'a> {
    Stock(&'a DockerHost),
    Ours(&'a mut Skepd),
}

impl Member<'_> {
    pub fn name(&self) -> &str {
        match self {
            Member::Stock(engine) => engine.name(),
            Member::Ours(skepd) => skepd.name(),
        }
    }

    /// The address for other nodes.
    pub fn addr(&self) -> String {
        match self {
            Member::Stock(engine) => manager_addr(engine),
            Member::Ours(skepd) => skepd.addr().to_string(),
        }
    }

    /// The Control service, which forwards to the leader.
    pub fn control(&self) -> ControlClient<Channel> {
        match self {
            Member::Stock(engine) => control(engine),
            Member::Ours(skepd) => skepd.control_client(),
        }
    }

    /// Kills it with SIGKILL.
    pub fn kill(&mut self) {
        match self {
            Member::Stock(engine) => block_in_place(|| engine.kill()).unwrap(),
            Member::Ours(skepd) => skepd.kill(),
        }
    }

    /// Restarts it, and waits until it answers.
    pub async fn restart(&mut self) {
        match self {
            Member::Stock(engine) => {
                block_in_place(|| engine.start().and_then(|()| engine.wait_until_up())).unwrap();
            }
            Member::Ours(skepd) => skepd.restart().await.unwrap(),
        }
    }
}

/// Waits for a leader other than `former`. Returns its host name, as reported through `control`.
pub async fn leader(control: &ControlClient<Channel>, former: Option<&str>) -> String {
    wait::until("a leader", ELECTION_LIMIT, async || {
        let mut request = Request::new(ListNodesRequest::default());
        request.set_timeout(ASK_LIMIT);
        let nodes = control.clone().list_nodes(request).await.map_err(|s| s.to_string())?;
        let mut nodes = nodes.into_inner().nodes.into_iter();
        let leader = nodes.find(|n| n.manager_status.as_ref().is_some_and(|m| m.leader));
        let leader = leader.and_then(|node| node.description).map(|d| d.hostname);
        match leader {
            Some(name) if Some(&*name) != former => Ok(name),
            other => Err(format!("{other:?}")),
        }
    })
    .await
    .unwrap()
}

/// The names of the managers, as listed by a stock manager.
pub fn managers(engine: &DockerHost) -> Vec<String> {
    let format = "{{.Hostname}}\t{{.ManagerStatus}}";
    let listed = docker(engine, &["node", "ls", "--format", format]).unwrap();
    let managers = listed.lines().filter_map(|line| line.split_once('\t'));
    let managers = managers.filter(|(_, status)| !status.is_empty());
    let mut names: Vec<_> = managers.map(|(name, _)| name.to_owned()).collect();
    names.sort();
    names
}
