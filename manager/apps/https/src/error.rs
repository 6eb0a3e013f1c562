//! The error of requests and orders.

use skep_proto::reason::Reason;
use skep_records::{ReadError, RecordError};
use skep_store::UpdateError;
use tonic::Status;

const TEXT_CHARS_MAX: usize = 400;

/// The error of an operation on a certificate.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HttpsError {
    #[error("no such certificate: {0} (see 'skep certificate ls')")]
    NotFound(String),
    /// The request is wrong, or the state does not allow it.
    #[error("{0}")]
    Invalid(String),
    /// The CA has answered with an error. That ends the order.
    #[error("the CA says: {0}")]
    Refused(String),
    #[error("the CA's rate limit is reached: {detail}")]
    RateLimited { detail: String, seconds: i64 },
    /// The CA or the DNS provider wants the request again soon. That is no failure yet.
    #[error("{peer} is busy: {detail}")]
    Busy { peer: &'static str, detail: String, seconds: i64 },
    /// The CA, the DNS provider or the proxies are away. The order can continue later.
    #[error("{0}")]
    Unavailable(String),
    /// The leadership has ended, or the operator has replaced the certificate.
    #[error("{0}")]
    Interrupted(String),
    /// Like `Interrupted`, but a write was in flight, and may have been committed.
    #[error("{0}")]
    OutcomeUnknown(String),
    #[error(transparent)]
    Record(#[from] RecordError),
}

pub type Result<T> = std::result::Result<T, HttpsError>;

pub fn invalid(why: impl ToString) -> HttpsError {
    HttpsError::Invalid(why.to_string())
}

/// Truncates another server's text and removes its control characters, for storage.
pub fn short(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(TEXT_CHARS_MAX).collect()
}

impl From<ReadError> for HttpsError {
    fn from(error: ReadError) -> Self {
        Self::Record(error.into())
    }
}

impl From<UpdateError<HttpsError>> for HttpsError {
    fn from(error: UpdateError<HttpsError>) -> Self {
        match error {
            UpdateError::Aborted(error) => error,
            UpdateError::Unknown => Self::OutcomeUnknown(error.to_string()),
            error => Self::Interrupted(error.to_string()),
        }
    }
}

impl From<HttpsError> for Status {
    fn from(error: HttpsError) -> Status {
        match error {
            HttpsError::NotFound(_) => Status::not_found(error.to_string()),
            HttpsError::Interrupted(_) => Status::aborted(error.to_string()),
            HttpsError::OutcomeUnknown(_) => {
                Reason::OutcomeUnknown.attach(Status::aborted(error.to_string()))
            }
            _ => Status::failed_precondition(error.to_string()),
        }
    }
}
