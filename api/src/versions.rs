//! Refuses programs of releases that are too old.
//!
//! Each supported release sends its version. A program that sends none is stock Docker, or else a
//! Skep that is too old. The version in the store is not used: it is outdated right after an
//! upgrade, when the group may need that manager to store anything.
//!
//! A refusal is `FAILED_PRECONDITION`, which no release mistakes for its removal from the swarm.

use std::{error::Error as _, sync::Arc};

use http::HeaderMap;
use skep_proto::{
    skep::raft_stream_client::RaftStreamClient,
    version::{self, TooOld},
};
use tokio::time::timeout;
use tonic::{
    Response, Status,
    metadata::{MetadataMap, MetadataValue},
};

use crate::{
    pool::ChannelPool,
    raft_transport::{ManagerKind, PROBE_TIMEOUT, manager_kind},
    routes::Listener,
};

/// The calls with which another `skepd` takes part in raft, or accepts commands for its machine.
const DAEMON_CALLS: [&str; 2] = ["/skep.v1.RaftStream/Exchange", "/skep.v1.NodeLinks/Link"];

/// Refuses a call from a Skep that is too old.
pub(crate) fn check_caller(
    listener: Listener,
    path: &str,
    headers: &HeaderMap,
) -> Result<(), Status> {
    let is_from_skep = match listener {
        Listener::Local => path.starts_with("/skep.v1."),
        // A manager's relay makes other calls of `skep.v1` for stock workers, without a version.
        Listener::Remote => DAEMON_CALLS.contains(&path),
    };
    let checked = match headers.get(version::HEADER) {
        Some(sent) => version::check(sent.to_str().unwrap_or_default()),
        None if is_from_skep => Err(TooOld::WITHOUT_HEADER),
        None => Ok(()),
    };
    checked.map_err(|old| Status::failed_precondition(format!("the caller {old}; upgrade it")))
}

/// Adds this program's version to a response.
pub(crate) fn with_version<T>(mut response: Response<T>) -> Response<T> {
    response.metadata_mut().insert(version::HEADER, MetadataValue::from_static(version::CURRENT));
    response
}

/// Refuses the manager at `addr`, which asks to join with this metadata, if it runs a Skep that
/// sends no version. The gateway has checked any version that was sent. Safe to drop.
pub(crate) async fn check_joiner(
    pool: &ChannelPool,
    addr: &str,
    metadata: &MetadataMap,
) -> Result<(), Status> {
    if metadata.contains_key(version::HEADER) {
        return Ok(());
    }
    match manager_kind(pool, addr).await {
        Ok(ManagerKind::Skep) => Err(refusal(addr, TooOld::WITHOUT_HEADER)),
        // The raft node refuses a joiner that cannot be reached.
        Ok(ManagerKind::Stock) | Err(_) => Ok(()),
    }
}

/// Refuses the member at `addr` if it runs a Skep that is too old. A stock manager passes. So does
/// one that cannot be reached, because the caller's next step fails with a better error. Safe to
/// drop.
pub async fn check_manager(pool: &ChannelPool, addr: &str) -> Result<(), Status> {
    let Ok(channel) = pool.get(addr) else { return Ok(()) };
    let mut client = RaftStreamClient::new(channel);
    match timeout(PROBE_TIMEOUT, client.exchange(futures::stream::empty())).await {
        Ok(Ok(response)) => check_peer(addr, response.metadata()),
        Ok(Err(_)) | Err(_) => Ok(()),
    }
}

/// Refuses the Skep manager that has accepted a raft stream with this metadata, if it is too old.
pub(crate) fn check_peer(addr: &str, metadata: &MetadataMap) -> Result<(), Status> {
    let checked = match metadata.get(version::HEADER) {
        Some(sent) => version::check(sent.to_str().unwrap_or_default()),
        None => Err(TooOld::WITHOUT_HEADER),
    };
    checked.map_err(|old| refusal(addr, old))
}

fn refusal(addr: &str, old: TooOld) -> Status {
    let mut status = Status::failed_precondition(refusal_text(addr, old));
    status.set_source(Arc::new(old));
    status
}

/// Returns the cause of a refusal, if it is that a manager is too old.
pub(crate) fn too_old(status: &Status) -> Option<TooOld> {
    status.source()?.downcast_ref().copied()
}

/// Says which manager is too old, and what to do.
pub(crate) fn refusal_text(addr: &str, old: TooOld) -> String {
    format!("the manager at {addr} {old}; {}", version::upgrade_step())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{removed, routes::route};

    const SUBMIT: &str = "/skep.v1.Deployments/SubmitDeployment";

    #[test]
    fn a_caller_that_sends_an_old_version_is_refused() {
        let check = |sent: &'static str| {
            let mut headers = HeaderMap::new();
            headers.insert(version::HEADER, http::HeaderValue::from_static(sent));
            check_caller(Listener::Local, SUBMIT, &headers)
        };
        assert!(check(version::CURRENT).is_ok());

        let refusal = check("0.7.0").unwrap_err();
        assert!(refusal.message().starts_with("the caller runs Skep 0.7"), "{refusal}");
        assert!(!removed::is_signal(&refusal) && !removed::is_node_refusal(&refusal));
    }

    #[test]
    fn a_caller_without_a_version_is_refused_only_if_it_is_known_to_be_skep() {
        for (listener, path, is_refused) in [
            (Listener::Local, SUBMIT, true),
            (Listener::Local, "/docker.swarmkit.v1.Control/ListServices", false),
            (Listener::Remote, DAEMON_CALLS[0], true),
            (Listener::Remote, DAEMON_CALLS[1], true),
            (Listener::Remote, "/docker.swarmkit.v1.Dispatcher/Session", false),
            (Listener::Remote, "/skep.v1.Sessions/ResumeSession", false),
        ] {
            assert!(route(path).is_some(), "{path} does not exist");
            let checked = check_caller(listener, path, &HeaderMap::new());
            assert_eq!(checked.is_err(), is_refused, "{path}");
        }
    }
}
