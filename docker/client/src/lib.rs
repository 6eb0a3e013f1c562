//! Calls to a Docker Engine through its socket, for both programs. The answers are the types of
//! `skep-docker-types`, which this crate exports too.

#![forbid(unsafe_code)]

mod calls;
#[cfg(test)]
mod tests;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use bytes::Bytes;
pub use http::Method;
use http::{Request, Response, StatusCode, header::CONTENT_TYPE};
use hyper::body::Incoming;
use serde::de::DeserializeOwned;
use serde_json::Value;
pub use skep_docker_types::*;
use skep_unix_http::Reply;
use tokio::time::timeout;
use tonic::Status;

pub use self::calls::encoded;

/// The timeout of a call, unless the caller sets another.
const TIMEOUT: Duration = Duration::from_secs(20);
/// The progress of a push is the largest response.
const RESPONSE_BYTES_MAX: usize = 256 << 20;

/// Why a call to the engine has failed.
#[derive(Debug, thiserror::Error)]
pub enum EngineError {
    /// There is no complete and valid answer.
    #[error(
        "Cannot connect to the Docker Engine of this machine at unix://{socket}: {cause}. Is it running?"
    )]
    Unreachable { socket: PathBuf, cause: String },
    #[error("{message}")]
    Refused { status: StatusCode, message: String },
}

pub type Result<T, E = EngineError> = std::result::Result<T, E>;

impl EngineError {
    pub fn status(&self) -> StatusCode {
        match self {
            EngineError::Unreachable { .. } => StatusCode::SERVICE_UNAVAILABLE,
            EngineError::Refused { status, .. } => *status,
        }
    }

    pub fn is_not_found(&self) -> bool {
        self.status() == StatusCode::NOT_FOUND
    }

    /// Returns the cause alone, for a message that names the engine itself.
    pub fn cause(&self) -> &str {
        let (EngineError::Unreachable { cause, .. } | EngineError::Refused { message: cause, .. }) =
            self;
        cause
    }
}

impl From<EngineError> for Status {
    fn from(error: EngineError) -> Status {
        match error.status() {
            StatusCode::NOT_FOUND => Status::not_found(error.to_string()),
            StatusCode::BAD_GATEWAY | StatusCode::SERVICE_UNAVAILABLE => {
                Status::unavailable(error.to_string())
            }
            _ => Status::failed_precondition(error.to_string()),
        }
    }
}

/// Turns the error for a missing object into `None`.
pub fn optional<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.is_not_found() => Ok(None),
        result => result.map(Some),
    }
}

/// The socket of an engine, which may be down for a while. Dropping a call cancels it.
#[derive(Clone, Debug)]
pub struct Engine {
    socket: PathBuf,
    timeout: Duration,
}

impl Engine {
    pub fn new(socket: &Path) -> Engine {
        Engine { socket: socket.to_owned(), timeout: TIMEOUT }
    }

    /// Returns the same engine, with another timeout for each call.
    pub fn within(&self, timeout: Duration) -> Engine {
        Engine { socket: self.socket.clone(), timeout }
    }

    pub fn socket(&self) -> &Path {
        &self.socket
    }

    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        self.parse(&self.call(Method::GET, path, &Value::Null).await?)
    }

    /// Creates or changes an object. With `Value::Null`, the request has no body.
    pub async fn post(&self, path: &str, body: &Value) -> Result<()> {
        self.call(Method::POST, path, body).await.map(drop)
    }

    /// Creates a container or an exec, and returns its ID.
    pub async fn create(&self, path: &str, body: &Value) -> Result<String> {
        Ok(self.parse::<Created>(&self.call(Method::POST, path, body).await?)?.id)
    }

    pub async fn delete(&self, path: &str) -> Result<()> {
        self.call(Method::DELETE, path, &Value::Null).await.map(drop)
    }

    /// Sends a request, and returns the whole body of its answer.
    pub async fn call(&self, method: Method, path: &str, body: &Value) -> Result<Bytes> {
        let call = async { self.read(self.open(method, path, body, &[]).await?).await };
        timeout(self.timeout, call).await.map_err(|_| self.failed("the request timed out"))?
    }

    /// Sends a request with further headers, and returns the response as a stream, whatever its
    /// status. It has no timeout.
    pub async fn open(
        &self,
        method: Method,
        path: &str,
        body: &Value,
        headers: &[(&str, &str)],
    ) -> Result<Response<Incoming>> {
        let mut head = Request::builder().method(method).uri(path);
        for (name, value) in headers {
            head = head.header(*name, *value);
        }
        let request = match body {
            Value::Null => head.body(String::new()),
            body => head.header(CONTENT_TYPE, "application/json").body(body.to_string()),
        };
        let request = request.map_err(|error| self.failed(error))?;
        // Unboxed, this large future would be a part of every caller's.
        let sent = Box::pin(skep_unix_http::send(&self.socket, request)).await;
        sent.map_err(|error| self.failed(error))
    }

    /// Reads the body of a response. An error status becomes the engine's refusal.
    pub async fn read<B>(&self, response: Response<B>) -> Result<Bytes>
    where
        B: hyper::body::Body<Error: Into<Box<dyn std::error::Error + Send + Sync>>>,
    {
        let reply = Reply::read(response, RESPONSE_BYTES_MAX).await;
        let Reply { status, body } = reply.map_err(|error| self.failed(error))?;
        // The second status is that of a container which is started or stopped already.
        if status.is_success() || status == StatusCode::NOT_MODIFIED {
            return Ok(body);
        }
        let message = self.parse::<Message>(&body).map_or(status.to_string(), |it| it.message);
        Err(EngineError::Refused { status, message })
    }

    pub fn parse<T: DeserializeOwned>(&self, json: &[u8]) -> Result<T> {
        serde_json::from_slice(json).map_err(|error| self.failed(error))
    }

    /// Builds the error for a call without a valid answer.
    pub fn failed(&self, cause: impl ToString) -> EngineError {
        EngineError::Unreachable { socket: self.socket.clone(), cause: cause.to_string() }
    }
}
