//! Checks whether a healthy manager of this cluster answers at an address, and which kind it is.
//! TLS proves the cluster, the health service the rest. A stock manager is recognized by the
//! service that it lacks.

use std::{error::Error as _, time::Duration};

use skep_proto::{
    skep::raft_stream_client::RaftStreamClient,
    swarmkit::{
        HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient,
    },
};
use skep_raft::ProbeError;
use tonic::{Code, Status, transport::Channel};

use crate::{health, pool::ChannelPool};

/// Timeout of the check; SwarmKit's value for joiners.
pub const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// Checks that `"Raft"` is served at `addr`. Safe to drop.
pub async fn probe(pool: ChannelPool, addr: String) -> Result<(), ProbeError> {
    let failed = |what: String| ProbeError(format!("health check of {addr} failed: {what}"));
    let channel = pool.get(&addr).map_err(|error| failed(error.to_string()))?;
    let mut client = HealthClient::new(channel);
    let request = HealthCheckRequest { service: health::RAFT.to_owned() };
    let outcome = tokio::time::timeout(PROBE_TIMEOUT, client.check(request)).await;
    let answer = match outcome {
        Ok(Ok(answer)) => answer.into_inner(),
        Ok(Err(status)) => return Err(failed(skep_ca::error_text::of_call(&status))),
        Err(_) => return Err(failed(format!("no answer within {PROBE_TIMEOUT:?}"))),
    };
    match answer.status() {
        ServingStatus::Serving => Ok(()),
        other => Err(failed(format!("it says {}", other.as_str_name()))),
    }
}

/// Returns whether the manager at `addr`, which need not be a member, supports raft learners. Safe
/// to drop.
pub async fn knows_learners(pool: &ChannelPool, addr: &str) -> Result<bool, ProbeError> {
    has_feature(pool, addr, health::LEARNERS).await
}

/// Returns whether the health service of the manager at `addr` reports this name as serving.
pub async fn has_feature(pool: &ChannelPool, addr: &str, name: &str) -> Result<bool, ProbeError> {
    let failed =
        |what: String| ProbeError(format!("the manager at {addr} cannot be asked: {what}"));
    let channel = pool.get(addr).map_err(|error| failed(error.to_string()))?;
    let request = HealthCheckRequest { service: name.to_owned() };
    let mut client = HealthClient::new(channel);
    match tokio::time::timeout(PROBE_TIMEOUT, client.check(request)).await {
        Ok(Ok(answer)) => Ok(answer.into_inner().status() == ServingStatus::Serving),
        Ok(Err(status)) if status.code() == Code::NotFound => Ok(false),
        Ok(Err(status)) => Err(failed(status.message().to_owned())),
        Err(_) => Err(failed(format!("no answer within {PROBE_TIMEOUT:?}"))),
    }
}

/// The protocols that a manager supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ManagerKind {
    /// SwarmKit's protocol only, like a Docker Engine.
    Stock,
    /// Both SwarmKit's protocol and Skep's own.
    Skep,
}

/// Determines the kind of the manager at `addr`, which need not be a member. Safe to drop.
pub async fn manager_kind(pool: &ChannelPool, addr: &str) -> Result<ManagerKind, ProbeError> {
    let failed =
        |what: String| ProbeError(format!("the manager at {addr} cannot be asked: {what}"));
    let channel = pool.get(addr).map_err(|error| failed(error.to_string()))?;
    kind_behind(channel).await.map_err(|status| failed(status.message().to_owned()))
}

/// Determines the kind of the manager on a channel.
pub(super) async fn kind_behind(channel: Channel) -> Result<ManagerKind, Status> {
    let mut client = RaftStreamClient::new(channel);
    let asking = async {
        client.exchange(futures::stream::empty()).await?.into_inner().message().await.map(drop)
    };
    match tokio::time::timeout(PROBE_TIMEOUT, asking).await {
        Ok(Ok(())) => Ok(ManagerKind::Skep),
        Ok(Err(status)) if status.code() == Code::Unimplemented => Ok(ManagerKind::Stock),
        // A status without a source is a Skep manager's own answer that it is not a member yet. A
        // status of the connection has a source.
        Ok(Err(status)) if status.source().is_none() => Ok(ManagerKind::Skep),
        Ok(Err(status)) => Err(status),
        Err(_) => Err(Status::unavailable(format!("no answer within {PROBE_TIMEOUT:?}"))),
    }
}
