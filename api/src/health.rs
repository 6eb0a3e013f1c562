//! The gRPC health service. The leader checks joiners and candidates with it.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::RwLock;
use skep_proto::swarmkit::{
    HealthCheckRequest, HealthCheckResponse,
    health_check_response::ServingStatus,
    health_server::{self, HealthServer},
};
use tonic::{Request, Response, Status, async_trait};

use crate::ManagerProcess;

/// Checked by other managers before they add this one to the group or vote for it. Serving as soon
/// as the remote listener is up, before this manager is a member.
pub const RAFT: &str = "Raft";
/// Checked by the leader before it adds a manager as a learner: all members must support learners.
/// Stock managers do not know this name.
pub const LEARNERS: &str = "skep.v1.RaftLearners";
/// Checked before the write of a user who is no administrator: all members must enforce the rights
/// of users.
pub const USERS: &str = "skep.v1.Users";
/// The service name that stands for the whole manager in a health check.
pub const OVERALL: &str = "";
/// Checked on the control socket.
pub const CONTROL_API: &str = "ControlAPI";

/// The health states of a listener. Clones share them.
#[derive(Clone, Debug)]
pub struct Health {
    serving: Arc<RwLock<BTreeMap<&'static str, bool>>>,
    process: Option<ManagerProcess>,
}

impl Health {
    /// Creates the health states of the remote listener: `"Raft"`, `"skep.v1.RaftLearners"`,
    /// `"skep.v1.Users"` and `""`, all serving.
    pub fn remote() -> Self {
        Self::of([(RAFT, true), (LEARNERS, true), (USERS, true), (OVERALL, true)])
    }

    /// Creates the health states of the control socket: `"ControlAPI"`, serving.
    pub fn local() -> Self {
        Self::of([(CONTROL_API, true)])
    }

    fn of<const N: usize>(names: [(&'static str, bool); N]) -> Self {
        Self { serving: Arc::new(RwLock::new(names.into())), process: None }
    }

    /// Adds the identity of this process to the metadata of each response.
    #[must_use]
    pub fn with_process(self, process: ManagerProcess) -> Self {
        Self { process: Some(process), ..self }
    }

    /// Sets whether a name is serving.
    pub fn set(&self, name: &'static str, serving: bool) {
        self.serving.write().insert(name, serving);
    }

    /// The gRPC service.
    pub fn service(&self) -> HealthServer<Self> {
        HealthServer::new(self.clone())
    }
}

#[async_trait]
impl health_server::Health for Health {
    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        let name = request.into_inner().service;
        let serving = self.serving.read().get(name.as_str()).copied();
        let status = match serving {
            Some(true) => ServingStatus::Serving,
            Some(false) => ServingStatus::NotServing,
            None => return Err(Status::not_found(format!("unknown service {name:?}"))),
        };
        let mut response = Response::new(HealthCheckResponse { status: status.into() });
        if let Some(process) = &self.process {
            process.write(response.metadata_mut());
        }
        Ok(response)
    }
}
