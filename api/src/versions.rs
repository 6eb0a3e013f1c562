//! Refuses programs of releases that are too old.
//!
//! A program that sends its version is checked against it. A client that sends none is accepted. A
//! Skep manager that sends none is asked for its diagnosis report. The version in the store is not
//! used: it is outdated right after an upgrade, when the group may need that manager to store
//! anything.
//!
//! A refusal is `FAILED_PRECONDITION`, which no release mistakes for its removal from the swarm.

use std::{error::Error as _, sync::Arc, time::Duration};

use http::HeaderMap;
use skep_proto::{
    skep::{
        DiagnosisReportRequest, StopServiceRequest, deployments_client::DeploymentsClient,
        diagnosis_client::DiagnosisClient, raft_stream_client::RaftStreamClient,
    },
    version::{self, TooOld},
};
use tokio::time::timeout;
use tonic::{
    Code, Response, Status,
    metadata::{MetadataMap, MetadataValue},
    transport::Channel,
};

use crate::{pool::ChannelPool, raft_transport::PROBE_TIMEOUT};

/// A report takes up to 2 s, and a manager that opens a raft stream waits 3 s for the answer.
const REPORT_TIMEOUT: Duration = Duration::from_millis(2500);

/// Refuses a call whose header has a version that is too old.
pub(crate) fn check_caller(headers: &HeaderMap) -> Result<(), Status> {
    let sent = headers.get(version::HEADER).and_then(|value| value.to_str().ok());
    version::check(sent.unwrap_or_default())
        .map_err(|old| Status::failed_precondition(format!("the caller {old}; upgrade it")))
}

/// Adds this program's version to a response.
pub(crate) fn with_version<T>(mut response: Response<T>) -> Response<T> {
    response.metadata_mut().insert(version::HEADER, MetadataValue::from_static(version::CURRENT));
    response
}

/// Refuses the manager at `addr`, which need not be a member, if it runs a Skep that is too old. A
/// stock manager passes. So does one that cannot be reached, because the caller's next step fails
/// with a better error. Safe to drop.
pub async fn check_manager(pool: &ChannelPool, addr: &str) -> Result<(), Status> {
    let Ok(channel) = pool.get(addr) else { return Ok(()) };
    let mut client = RaftStreamClient::new(channel.clone());
    match timeout(PROBE_TIMEOUT, client.exchange(futures::stream::empty())).await {
        Ok(Ok(response)) => check_peer(channel, addr, &response.into_parts().0).await,
        // A status without a source is the answer of a Skep manager that is not a member yet.
        Ok(Err(status)) if status.code() != Code::Unimplemented && status.source().is_none() => {
            check_starting(channel, addr).await
        }
        Ok(Err(_)) | Err(_) => Ok(()),
    }
}

/// Refuses a manager that is not a member yet, if it is older than 0.7. Such a manager executes no
/// calls and so has no report, but it answers `UNIMPLEMENTED` only for unknown methods.
/// `StopService` is new in 0.7.
async fn check_starting(channel: Channel, addr: &str) -> Result<(), Status> {
    let mut client = DeploymentsClient::new(channel);
    match timeout(PROBE_TIMEOUT, client.stop_service(StopServiceRequest::default())).await {
        Ok(Err(status)) if status.code() == Code::Unimplemented => {
            Err(refusal(addr, TooOld { release: None }))
        }
        _ => Ok(()),
    }
}

/// Refuses the Skep manager that has sent this metadata, if it is too old. Fails with `UNAVAILABLE`
/// if its version is unknown. Safe to drop.
pub(crate) async fn check_peer(
    channel: Channel,
    addr: &str,
    metadata: &MetadataMap,
) -> Result<(), Status> {
    let checked = match metadata.get(version::HEADER) {
        Some(sent) => version::check(sent.to_str().unwrap_or_default()),
        None => ask(channel).await.map_err(|status| {
            let why = status.message();
            Status::unavailable(format!("cannot read the version of the manager at {addr}: {why}"))
        })?,
    };
    checked.map_err(|old| refusal(addr, old))
}

fn refusal(addr: &str, old: TooOld) -> Status {
    let mut status = Status::failed_precondition(refusal_text(addr, old));
    status.set_source(Arc::new(old));
    status
}

async fn ask(channel: Channel) -> Result<Result<(), TooOld>, Status> {
    let mut client = DiagnosisClient::new(channel);
    match timeout(REPORT_TIMEOUT, client.get_report(DiagnosisReportRequest::default())).await {
        Ok(Ok(report)) => Ok(version::check(&report.get_ref().version)),
        Ok(Err(status)) if status.code() == Code::Unimplemented => {
            Ok(Err(TooOld { release: None }))
        }
        Ok(Err(status)) => Err(status),
        Err(_) => Err(Status::unavailable(format!("no answer within {REPORT_TIMEOUT:?}"))),
    }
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
    use crate::removed;

    #[test]
    fn only_a_caller_that_sends_an_old_version_is_refused() {
        let check = |sent: &'static str| {
            let mut headers = HeaderMap::new();
            headers.insert(version::HEADER, http::HeaderValue::from_static(sent));
            check_caller(&headers)
        };
        assert!(check_caller(&HeaderMap::new()).is_ok());
        assert!(check(version::CURRENT).is_ok());

        let refusal = check("0.6.0").unwrap_err();
        assert!(refusal.message().starts_with("the caller runs Skep 0.6"), "{refusal}");
        assert!(!removed::is_signal(&refusal) && !removed::is_node_refusal(&refusal));
    }
}
