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

/// Returns whether to retry a poll that follows an accepted request. Accepts more codes than
/// [`is_transient`]. They would be permanent errors for a request, but here they describe the
/// daemon: it is locked after a restart, has dropped a slow watch, or does not know the method yet.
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
