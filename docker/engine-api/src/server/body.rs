//! Reads request bodies, with limits on size and time.

use std::time::Duration;

use axum::extract::{FromRequest, Request};
use bytes::Bytes;
use http::StatusCode;
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use tokio::time::timeout;

use super::error::ApiError;

/// The largest object: a config of 1000 KiB in base64, and room for a spec.
const BYTES_MAX: usize = 4 << 20;
/// Timeout for receiving the body.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);

/// The whole body of a request.
pub struct RequestBody(pub Bytes);

impl<S: Sync> FromRequest<S> for RequestBody {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> Result<Self, ApiError> {
        let too_large = || {
            let text = format!("the request is too large: at most {} MiB", BYTES_MAX >> 20);
            ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, text)
        };
        let body =
            timeout(BODY_TIMEOUT, Limited::new(request.into_body(), BYTES_MAX).collect()).await;
        let timed_out =
            |_| ApiError::new(StatusCode::REQUEST_TIMEOUT, "the request did not arrive in time");
        match body.map_err(timed_out)? {
            Ok(body) => Ok(RequestBody(body.to_bytes())),
            Err(error) if error.is::<LengthLimitError>() => Err(too_large()),
            Err(error) => Err(ApiError::bad_request(error.to_string())),
        }
    }
}
