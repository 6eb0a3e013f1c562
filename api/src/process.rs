//! Tells apart the processes of managers with the same certificate, as after a disk was cloned.
//!
//! Each manager names its process in the metadata of its health checks. Stock managers name none.

use std::time::Duration;

use skep_host::net::Stream;
use skep_proto::swarmkit::{HealthCheckRequest, health_client::HealthClient};
use tokio::time::timeout;
use tonic::metadata::MetadataMap;

use crate::{ChannelPool, health, raft_transport::PROBE_TIMEOUT};

/// The metadata key. Its value is `NODE-ID/INSTANCE`.
const KEY: &str = "skep-process";

/// How long a machine may take to accept a connection. Its kernel does that, however busy the
/// manager is. A manager that has moved waits this long for its old address.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// One run of a manager.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManagerProcess {
    /// The ID of its node.
    pub node_id: String,
    /// A random number that the process chose when it started.
    pub instance: u64,
}

impl ManagerProcess {
    /// Asks which process answers at `addr`. Returns `None` if no manager of this cluster does, or
    /// it names no process. Safe to drop.
    pub async fn at(pool: &ChannelPool, addr: &str) -> Option<ManagerProcess> {
        timeout(CONNECT_TIMEOUT, Stream::connect(addr)).await.ok()?.ok()?;

        // A pooled connection may still lead to an earlier process, and fail.
        let mut client = HealthClient::new(pool.apart(addr).ok()?);
        let request = HealthCheckRequest { service: health::RAFT.to_owned() };
        let response = timeout(PROBE_TIMEOUT, client.check(request)).await.ok()?.ok()?;
        ManagerProcess::read(response.metadata())
    }

    /// Names this process in a request or a response.
    pub fn write(&self, metadata: &mut MetadataMap) {
        if let Ok(value) = format!("{}/{}", self.node_id, self.instance).parse() {
            metadata.insert(KEY, value);
        }
    }

    /// Returns the process that a request or a response names.
    pub fn read(metadata: &MetadataMap) -> Option<ManagerProcess> {
        let (node_id, instance) = metadata.get(KEY)?.to_str().ok()?.split_once('/')?;
        Some(ManagerProcess { node_id: node_id.to_owned(), instance: instance.parse().ok()? })
    }
}
