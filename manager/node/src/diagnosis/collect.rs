//! Asks all managers for their reports at once.

use std::time::{Duration, UNIX_EPOCH};

use futures::future::join_all;
use skep_ca::error_text;
use skep_proto::skep::{
    DiagnosisManager, DiagnosisReport, DiagnosisReportRequest, RaftPeer,
    diagnosis_client::DiagnosisClient,
};
use tokio::time::{Instant, timeout};
use tonic::{Code, Request, Status};

use super::report::{ManagerParts, Reporter};

/// How long the other managers may take. A report itself takes up to two seconds.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(4);

/// Collects the reports of all managers, this one included. Outside of a raft group there is only
/// this daemon's report.
pub async fn collect(
    reporter: &Reporter,
    request: &DiagnosisReportRequest,
) -> Vec<DiagnosisManager> {
    let Some(manager) = &reporter.manager else {
        let report = Some(reporter.report(request).await);
        return vec![DiagnosisManager {
            node_id: reporter.node_id(),
            report,
            ..Default::default()
        }];
    };

    let status = manager.raft.status();
    let asked = status.members.iter().map(|member| async {
        let start = Instant::now();
        let answer = if member.raft_id == status.raft_id {
            Ok(reporter.report(request).await)
        } else {
            ask(manager, member, *request).await
        };

        let mut answered = DiagnosisManager {
            node_id: member.node_id.clone(),
            hostname: member.hostname.clone(),
            addr: member.addr.clone(),
            round_trip_micros: micros(start.elapsed()),
            ..Default::default()
        };
        match answer {
            Ok(report) if report.node_id != member.node_id => {
                answered.error = format!("another node, {}, has its address now", report.node_id);
            }
            Ok(report) => {
                let now = reporter.clock.now().duration_since(UNIX_EPOCH).unwrap_or_default();
                let now = i64::try_from(now.as_micros()).unwrap_or(i64::MAX);
                answered.clock_offset_micros = report.clock_micros.saturating_sub(now);
                answered.report = Some(report);
            }
            Err(status) => {
                answered.unsupported = status.code() == Code::Unimplemented;
                answered.error = error_text::of_call(&status);
            }
        }
        answered
    });
    join_all(asked).await
}

async fn ask(
    manager: &ManagerParts,
    member: &RaftPeer,
    request: DiagnosisReportRequest,
) -> Result<DiagnosisReport, Status> {
    let channel = manager.pool.get(&member.addr);
    let channel = channel.map_err(|error| Status::unavailable(error.to_string()))?;
    let mut request = Request::new(request);
    request.set_timeout(ANSWER_TIMEOUT);
    let mut client = DiagnosisClient::new(channel);
    match timeout(ANSWER_TIMEOUT, client.get_report(request)).await {
        Ok(answer) => answer.map(tonic::Response::into_inner),
        Err(_) => Err(Status::deadline_exceeded(format!("no answer within {ANSWER_TIMEOUT:?}"))),
    }
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}
