//! The node's answers to `skep status` and to the commands that show the swarm's keys.

use std::time::SystemTime;

use skep_ca::UnlockKey;
use skep_objects::node::manager_support;
use skep_proto::skep::{GetKeysResponse, GetStatusResponse, ManagerPeer};

use super::{Node, NodeError};

impl Node {
    /// Adds the node's part of the daemon's status.
    pub fn describe(&self, status: &mut GetStatusResponse) {
        let identity = self.identity();
        status.node_id = identity.node_id.to_string();
        status.engine_node_id = self.paired_engine().unwrap_or_default();
        status.cluster_id = identity.cluster_id.to_string();
        status.role = identity.role.organizational_unit().to_owned();
        status.certificate_not_after =
            i64::try_from(self.certificate_not_after()).unwrap_or(i64::MAX);
        if let Some(error) = self.invalid_certificate() {
            status.error = error;
        }

        match self.manager() {
            Some(manager) => {
                status.is_leader = manager.leads();
                status.listen_addr = manager.listen_addr().to_string();
                status.advertise_addr = self.advertised_addr();
                let raft = manager.raft().status();
                let members = &raft.members;
                let leader = members.members().find(|member| Some(member.raft_id) == raft.leader);
                let leader_id = leader.map(|member| member.node_id.as_str());
                status.set_manager_support(manager_support(&manager.view(), leader_id));
                let peer = |member: &skep_raft::Member| ManagerPeer {
                    node_id: member.node_id.clone(),
                    addr: member.addr.clone(),
                };
                status.managers = members.members().map(peer).collect();
                let gossip = manager.gossip_port();
                status.set_gossip_port(gossip.port);
                status.gossip_port_node_id = gossip.engine;
                if status.error.is_empty() {
                    status.error = manager.refusal().unwrap_or_default();
                }
            }
            None => {
                status.managers = self.known_managers();
                let manager_error = self.manager_error.borrow().clone();
                let error = manager_error.or_else(|| self.agent.borrow().last_error.clone());
                if let Some(error) = error.filter(|_| status.error.is_empty()) {
                    status.error = error;
                }
            }
        }
    }

    /// Says why the certificate is invalid by this machine's clock, if it is. All connections then
    /// fail with less helpful errors. A temporary certificate does not count, because the clock may
    /// be wrong.
    fn invalid_certificate(&self) -> Option<String> {
        let (not_before, not_after) = self.key_file.credentials().validity();
        let now = self.security.clock().now();
        let time = |time: SystemTime| humantime::format_rfc3339_seconds(time);
        let what = match now {
            now if now > not_after => format!("certificate expired: it ended {}", time(not_after)),
            now if now < not_before => {
                format!("certificate not valid yet: it begins {}", time(not_before))
            }
            _ => return None,
        };
        Some(format!("this node's {what}, and this machine's clock says {}", time(now)))
    }

    /// Returns the cluster's join tokens and unlock key.
    pub async fn keys(&self) -> Result<GetKeysResponse, NodeError> {
        let manager = self.manager().ok_or(NodeError::NotManager)?;
        // The keys may have been rotated on another manager.
        manager.read_barrier().await?;
        let cluster = manager.cluster().ok_or(NodeError::NotReady)?;
        let tokens = cluster.root_ca.as_ref().and_then(|root| root.join_tokens.clone());
        let tokens = tokens.unwrap_or_default();
        let unlock_key = skep_objects::cluster::unlock_key(&cluster)
            .and_then(|key| UnlockKey::from_raw(&key.key))
            .map(|key| key.expose().to_string());
        Ok(GetKeysResponse {
            worker_join_token: tokens.worker,
            manager_join_token: tokens.manager,
            unlock_key: unlock_key.unwrap_or_default(),
        })
    }
}
