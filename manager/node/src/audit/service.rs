//! `skep.v1.Audit`. It needs no quorum.

use std::{io, path::Path, sync::Arc, time::Duration};

use futures::future::join_all;
use skep_diagnosis::finding::{counted, shortened};
use skep_proto::{
    prost_types::Timestamp,
    skep::{
        AuditRecord, ListAuditRecordsRequest, ListAuditRecordsResponse, audit_client::AuditClient,
        audit_server::Audit,
    },
};
use tokio::time::timeout;
use tonic::{Code, Request, Response, Status};

use super::{
    files::Series,
    record::{RECORDS_LOST, REFUSED},
};
use crate::access::Access;

/// The maximum number of records in one response.
const RECORDS_MAX: usize = 10_000;

/// The size of a full answer whose records have the longest fields.
const ANSWER_BYTES_MAX: usize = 40 << 20;

/// The timeout for another manager's records. It may have to read 200 MiB.
const MANAGER_TIMEOUT: Duration = Duration::from_secs(10);

/// The service. Cheap to clone.
#[derive(Clone)]
pub struct AuditService(pub Arc<Access>);

#[tonic::async_trait]
impl Audit for AuditService {
    async fn list_audit_records(
        &self,
        request: Request<ListAuditRecordsRequest>,
    ) -> Result<Response<ListAuditRecordsResponse>, Status> {
        let (request, group) = (request.into_inner(), &self.0.group);
        let limit =
            if request.limit == 0 { RECORDS_MAX } else { RECORDS_MAX.min(request.limit as usize) };
        let mut others = group.members();
        others.retain(|member| !request.is_local && member.raft_id != group.own_raft_id());
        let asked =
            join_all(others.iter().map(|member| self.of_manager(&member.addr, request.clone())));
        let (own, answers) = tokio::join!(self.own(request.clone(), limit), asked);
        let mut merged = own?;
        for (member, answer) in others.iter().zip(answers) {
            let (records, warnings) = answer.map_or_else(
                |why| (Vec::new(), vec![why.to_string()]),
                |answer| (answer.records, answer.warnings),
            );
            merged.records.extend(records);
            merged
                .warnings
                .extend(warnings.iter().map(|why| format!("manager {}: {why}", member.addr)));
        }
        merged.records.sort_by_key(|record| order(record.time));
        merged.records.drain(..merged.records.len().saturating_sub(limit));
        Ok(Response::new(merged))
    }
}

/// Why another manager's records are missing.
#[derive(Debug, thiserror::Error)]
enum MissingRecords {
    #[error(transparent)]
    Dial(#[from] skep_api::DialError),
    #[error("it is a stock manager, and keeps no audit log")]
    NoAuditLog,
    #[error("its records are missing: {}", .0.message())]
    Refused(Status),
    #[error("its records are missing: it does not answer")]
    TimedOut,
}

impl AuditService {
    async fn own(
        &self,
        request: ListAuditRecordsRequest,
        limit: usize,
    ) -> Result<ListAuditRecordsResponse, Status> {
        self.0.audit.flush().await;
        let folder = self.0.audit.folder().to_owned();
        let read = skep_host::spawn_blocking(move || read(&folder, &request, limit)).await;
        let read = read.map_err(io::Error::other).and_then(|read| read);
        let mut found =
            read.map_err(|error| Status::internal(format!("cannot read the audit log: {error}")))?;
        let gap = self.0.audit.unrecorded_gap();
        found
            .warnings
            .extend(gap.map(|what| format!("{what} could not be written; see 'skep doctor'")));
        Ok(ListAuditRecordsResponse { is_enabled: self.0.is_enabled(), ..found })
    }

    async fn of_manager(
        &self,
        addr: &str,
        request: ListAuditRecordsRequest,
    ) -> Result<ListAuditRecordsResponse, MissingRecords> {
        let channel = self.0.pool.get(addr)?;
        let mut client = AuditClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
        match timeout(
            MANAGER_TIMEOUT,
            client.list_audit_records(ListAuditRecordsRequest { is_local: true, ..request }),
        )
        .await
        {
            Ok(Ok(answer)) => Ok(answer.into_inner()),
            Ok(Err(status)) if status.code() == Code::Unimplemented => {
                Err(MissingRecords::NoAuditLog)
            }
            Ok(Err(status)) => Err(MissingRecords::Refused(status)),
            Err(_) => Err(MissingRecords::TimedOut),
        }
    }
}

fn order(time: Option<Timestamp>) -> Option<(i64, i32)> {
    time.map(|time| (time.seconds, time.nanos))
}

/// Reads the newest `limit` matching records of each series, the oldest first. Lost records might
/// have matched, so a gap record that the filters exclude becomes a warning.
fn read(
    folder: &Path,
    request: &ListAuditRecordsRequest,
    limit: usize,
) -> io::Result<ListAuditRecordsResponse> {
    let (mut records, mut warnings, mut gaps) = (Vec::new(), Vec::new(), Vec::new());
    let is_in_period = |time: &str| order(time.parse().ok()) >= order(request.since);

    for (name, series) in
        [("changes", Series::changes(folder)), ("refusals", Series::refusals(folder))]
    {
        let end = records.len() + limit;
        let unread = series.read(|record| {
            let gap = (record.action == RECORDS_LOST && is_in_period(&record.time))
                .then(|| record.time.clone());
            let record = AuditRecord::from(record);
            if matches(&record, request) {
                records.push(record);
            } else {
                gaps.extend(gap);
            }
            records.len() < end
        })?;

        if unread.damaged_lines > 0 {
            warnings
                .push(format!("{name}.log has {}", counted(unread.damaged_lines, "damaged line")));
        }
        if let Some(oldest) = unread.rotated_before.filter(|time| is_in_period(time)) {
            warnings.push(format!("{name} from before {oldest} are no longer kept"));
        }
    }

    if !gaps.is_empty() {
        warnings.push(format!("records may be missing before {}", shortened(&gaps)));
    }
    records.reverse();
    Ok(ListAuditRecordsResponse { records, warnings, is_enabled: true })
}

fn matches(record: &AuditRecord, request: &ListAuditRecordsRequest) -> bool {
    let is = |actual: &str, wanted: &str| wanted.is_empty() || actual == wanted;
    (!request.only_refused || record.result == REFUSED)
        && is(&record.user, &request.user)
        && is(&record.stack, &request.stack)
        && record.object.contains(&request.object)
        && order(record.time) >= order(request.since)
        && request.until.is_none_or(|until| order(record.time) <= order(Some(until)))
}
