//! Which errors a command retries.

use tonic::Code;

/// Whether the same call may succeed later: the daemon restarts, there is no leader, or another
/// client has changed the same object, which has the code `Unknown`.
pub fn is_transient(code: Code) -> bool {
    matches!(
        code,
        Code::Unavailable
            | Code::Aborted
            | Code::Unknown
            | Code::Cancelled
            | Code::DeadlineExceeded
            | Code::Internal
    )
}

/// Like [`is_transient`], for a call that follows an accepted request. The further codes would
/// refuse a request for good, but here they describe the daemon: it is locked after its restart, it
/// has dropped a slow watch, or it does not know the method yet.
pub(super) fn is_transient_in_poll(code: Code) -> bool {
    is_transient(code)
        || matches!(
            code,
            Code::FailedPrecondition
                | Code::OutOfRange
                | Code::ResourceExhausted
                | Code::Unimplemented
        )
}
