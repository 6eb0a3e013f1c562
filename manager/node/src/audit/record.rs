//! One line of the audit log.

use serde::{Deserialize, Serialize};
use skep_client::identity::Identity;
use skep_proto::{reason::Reason, skep::AuditRecord};
use tonic::{Code, Status};

use crate::daemon::Daemon;

/// Length at which a field is truncated. Clients choose names and paths, so they need a limit.
const FIELD_BYTES_MAX: usize = 400;
/// Length at which the `object` field is truncated. It is larger because it may list many changes.
const OBJECT_BYTES_MAX: usize = 1000;

/// The `result` field of a refused call.
pub(super) const REFUSED: &str = "refused";
/// The `action` field of a placeholder for lost records.
pub(super) const RECORDS_LOST: &str = "RecordsLost";

/// A call, as [`AuditRecord`] describes it.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Record {
    pub time: String,
    pub manager: String,
    pub user: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub credential: String,
    pub source: String,
    pub action: String,
    pub object: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub stack: String,
    pub result: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
}

/// How a call ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Ok,
    /// The call was refused. The text names the missing permission or the rule.
    Refused(String),
    /// The call failed. Holds only the kind of the error, because its message may quote the
    /// request.
    Failed(String),
    /// The client disconnected, or the leader was lost, before the response.
    Unknown,
    /// The call was rate-limited. It is not recorded, so that one source cannot fill the log.
    Throttled,
}

impl Outcome {
    /// Classifies a call that was refused with this status.
    pub fn refusal(status: &Status) -> Outcome {
        match status.code() {
            Code::ResourceExhausted => Outcome::Throttled,
            _ => Outcome::Refused(status.message().to_owned()),
        }
    }

    /// Classifies a finished call by its gRPC status. No status means success.
    pub fn of(status: Option<&Status>) -> Outcome {
        let Some(status) = status.filter(|status| status.code() != Code::Ok) else {
            return Outcome::Ok;
        };
        match status.code() {
            Code::PermissionDenied | Code::Unauthenticated => Outcome::refusal(status),
            Code::DeadlineExceeded | Code::Cancelled => Outcome::Unknown,
            _ if Reason::OutcomeUnknown.is_in(status) => Outcome::Unknown,
            _ if Reason::VersionConflict.is_in(status) => {
                Outcome::Failed("VersionConflict".to_owned())
            }
            code => Outcome::Failed(format!("{code:?}")),
        }
    }
}

impl Record {
    /// Starts the record of a call to this daemon. If the call is not authenticated, the user name
    /// is only what the client claims.
    pub fn new(daemon: &Daemon, identity: &Identity, source: String, action: &str) -> Record {
        Record {
            manager: daemon.config().hostname.clone(),
            user: identity.name().to_owned(),
            credential: match identity {
                Identity::User { digest, .. } => crate::users::credential_id(digest),
                _ => String::new(),
            },
            source,
            action: action.to_owned(),
            ..Record::default()
        }
    }

    /// Builds the placeholder for records that were lost.
    pub(super) fn gap(manager: &str, what: String) -> Record {
        Record {
            manager: manager.to_owned(),
            action: RECORDS_LOST.to_owned(),
            object: what,
            result: "failed".to_owned(),
            ..Record::default()
        }
    }

    /// Completes the record with the call's outcome, and truncates long fields. Returns `None` for
    /// a throttled call, which is not logged.
    pub(super) fn ended(mut self, outcome: Outcome) -> Option<Record> {
        let (result, reason) = match outcome {
            Outcome::Ok => ("ok", String::new()),
            Outcome::Refused(why) => (REFUSED, why),
            Outcome::Failed(why) => ("failed", why),
            Outcome::Unknown => ("unknown", String::new()),
            Outcome::Throttled => return None,
        };
        (self.result, self.reason) = (result.to_owned(), reason);

        let others =
            [&mut self.user, &mut self.source, &mut self.action, &mut self.stack, &mut self.reason];
        let others = others.map(|text| (text, FIELD_BYTES_MAX));
        for (text, bytes_max) in others.into_iter().chain([(&mut self.object, OBJECT_BYTES_MAX)]) {
            if let Some((end, _)) = text.char_indices().find(|(at, _)| *at >= bytes_max) {
                *text = format!("{}…", &text[..end]);
            }
        }
        Some(self)
    }
}

impl From<Record> for AuditRecord {
    fn from(record: Record) -> AuditRecord {
        let Record {
            time,
            manager,
            user,
            credential,
            source,
            action,
            object,
            stack,
            result,
            reason,
        } = record;
        AuditRecord {
            time: time.parse().ok(),
            manager,
            user,
            credential,
            source,
            action,
            object,
            stack,
            result,
            reason,
        }
    }
}
