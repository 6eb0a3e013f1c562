//! Gives updates and reboots what they need from the rest of this manager.

use std::sync::Arc;

use async_trait::async_trait;
use skep_maintenance::{Maintenance, Manager, RegistriesHandle};
use skep_proto::skep::{MachineCommand, ServiceHealth};
use skep_rpc_node_calls::containers::Links;
use tonic::Status;

use super::ManagerContext;
use crate::{
    access::Access,
    audit::{Outcome, Record},
    diagnosis::DiagnosisService,
};

/// The user and the source that the audit log shows for actions that a maintenance window starts.
const AUDIT_USER: &str = "skep";
const AUDIT_SOURCE: &str = "schedule";

struct ThisManager {
    diagnosis: DiagnosisService,
    links: Links,
    access: Arc<Access>,
}

impl ManagerContext {
    pub(crate) fn maintenance(
        &self,
        diagnosis: DiagnosisService,
        access: Arc<Access>,
        registries: RegistriesHandle,
    ) -> Maintenance {
        Maintenance {
            store: self.store.clone(),
            group: self.group.clone(),
            clock: self.clock.clone(),
            reports: self.services.reports.clone(),
            deployer: self.services.deployer.clone(),
            backups: self.backups.clone(),
            registries,
            manager: Arc::new(ThisManager {
                diagnosis,
                links: self.services.links.clone(),
                access,
            }),
        }
    }
}

#[async_trait]
impl Manager for ThisManager {
    async fn problem(&self) -> Result<Option<String>, Status> {
        self.diagnosis.first_problem().await
    }

    async fn service_health(&self) -> Result<Vec<ServiceHealth>, Status> {
        self.diagnosis.service_health().await
    }

    async fn command(&self, daemon_id: &str, command: MachineCommand) -> Result<(), Status> {
        self.links.restart(daemon_id, command).await
    }

    fn audit(&self, action: &str, object: String, stack: &str) {
        if !self.access.is_enabled() {
            return;
        }
        let members = self.access.group.members();
        let own = members.iter().find(|member| member.raft_id == self.access.group.own_raft_id());
        let name = |id| skep_records::volumes::hostname(&self.access.store.view(), id).to_owned();
        let record = Record {
            manager: own.map(|member| name(&member.node_id)).unwrap_or_default(),
            user: AUDIT_USER.to_owned(),
            source: AUDIT_SOURCE.to_owned(),
            action: action.to_owned(),
            object,
            stack: stack.to_owned(),
            ..Record::default()
        };
        self.access.audit.add(record, Outcome::Ok);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{LOCALHOST, Machine};

    #[tokio::test]
    async fn a_window_starts_no_audit_log_in_a_swarm_without_users() {
        let (machine, node) = Machine::manager_at(LOCALHOST).await;
        let manager = node.manager().unwrap();
        let this = ThisManager {
            diagnosis: manager.diagnosis().clone(),
            links: manager.leader_services().links.clone(),
            access: manager.access().clone(),
        };
        this.audit("UpdateImages", "web".into(), "");
        this.access.audit.flush().await;
        assert!(!machine.daemon.config().state_dir.join("audit").exists());
    }
}
