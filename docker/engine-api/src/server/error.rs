//! Errors as Docker's clients expect them: a status, and a JSON object with a message.

use axum::response::{IntoResponse, Response};
use http::StatusCode;
use serde::Serialize;
use skep_docker_client::EngineError;
use skep_proto::reason::Reason;
use tonic::{Code, Status};

use super::reply::Json;
use crate::{json::JsonError, shapes::SpecError};

/// The error of a request.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct ApiError {
    status: StatusCode,
    message: String,
}

#[derive(Serialize)]
struct Body<'e> {
    message: &'e str,
}

impl ApiError {
    /// Creates an error with this HTTP status.
    pub fn new(status: StatusCode, message: impl Into<String>) -> ApiError {
        ApiError { status, message: message.into() }
    }

    /// Returns the HTTP status.
    pub fn status(&self) -> StatusCode {
        self.status
    }

    /// Creates the error for an invalid request (400).
    pub fn bad_request(message: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::BAD_REQUEST, message)
    }

    /// Creates the error for an invalid request that the stock engine does not classify, and
    /// therefore answers with 500.
    pub fn unclassified(message: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, message)
    }

    /// Creates the error for an object that does not exist (404).
    pub fn not_found(message: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::NOT_FOUND, message)
    }

    /// Creates the error for a request that the daemon cannot serve in its current state (503).
    pub fn unavailable(message: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    /// Converts an error of the daemon itself. The message gets no `rpc error` prefix, because the
    /// stock engine does not use gRPC for these operations.
    pub fn of_daemon(status: Status) -> ApiError {
        ApiError::new(http_status(status.code()), status.message())
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        (self.status, Json(Body { message: &self.message })).into_response()
    }
}

/// Formats the message with the `rpc error` prefix of Go's gRPC library, because tools match on it.
impl From<Status> for ApiError {
    fn from(status: Status) -> ApiError {
        // A manager that is being demoted returns this error shortly before the daemon's status
        // changes.
        if Reason::NotManager.is_in(&status) {
            return ApiError::unavailable(status.message());
        }
        let http = http_status(status.code());
        let code = match status.code() {
            Code::Cancelled => "Canceled".to_owned(),
            code => format!("{code:?}"),
        };
        ApiError::new(http, format!("rpc error: code = {code} desc = {}", status.message()))
    }
}

fn http_status(code: Code) -> StatusCode {
    match code {
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => {
            StatusCode::BAD_REQUEST
        }
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists => StatusCode::CONFLICT,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

impl From<EngineError> for ApiError {
    fn from(error: EngineError) -> ApiError {
        ApiError::new(error.status(), error.to_string())
    }
}

impl From<JsonError> for ApiError {
    fn from(error: JsonError) -> ApiError {
        ApiError::bad_request(error.to_string())
    }
}

impl From<SpecError> for ApiError {
    fn from(error: SpecError) -> ApiError {
        ApiError::bad_request(error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_of_the_manager_keep_their_code() {
        for (status, expected, text) in [
            (Status::not_found("task x not found"), 404, "NotFound desc = task x not found"),
            (Status::failed_precondition("in use"), 400, "FailedPrecondition desc = in use"),
            (
                Status::unknown("update out of sequence"),
                500,
                "Unknown desc = update out of sequence",
            ),
            (Status::cancelled("gone"), 500, "Canceled desc = gone"),
        ] {
            let error = ApiError::from(status);
            assert_eq!(error.status.as_u16(), expected);
            assert_eq!(error.to_string(), format!("rpc error: code = {text}"));
        }
    }
}
