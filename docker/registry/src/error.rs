//! The errors of a lookup.

use std::time::Duration;

use http::StatusCode;
use reqwest::Url;

/// Why a registry lookup failed.
#[derive(Debug, thiserror::Error)]
pub enum RegistryError {
    /// No connection could be made, or it broke.
    #[error("cannot reach {host}: {why}")]
    Unreachable {
        /// The host of the registry or its token service.
        host: String,
        /// The cause.
        why: String,
    },
    /// The registry did not answer within the timeout.
    #[error("the registry {0} did not answer within {1:?}")]
    TimedOut(String, Duration),
    /// The response has an error status.
    #[error("{host}: {text}")]
    Refused {
        /// The host that responded.
        host: String,
        /// The status of the response.
        status: StatusCode,
        /// The error message in the response.
        text: String,
    },
    /// The response is malformed, or unsafe to follow.
    #[error("{host}: {why}")]
    Invalid {
        /// The host that responded.
        host: String,
        /// The reason why the response is invalid.
        why: String,
    },
}

impl RegistryError {
    /// Whether lookups of other images in the same registry would fail too.
    pub fn is_unreachable(&self) -> bool {
        matches!(self, RegistryError::Unreachable { .. } | RegistryError::TimedOut(..))
    }

    /// Whether the registry asks for fewer requests.
    pub fn is_rate_limit(&self) -> bool {
        matches!(self, RegistryError::Refused { status: StatusCode::TOO_MANY_REQUESTS, .. })
    }

    /// Whether the registry does not accept the login, or needs one.
    pub fn is_denied(&self) -> bool {
        let RegistryError::Refused { status, .. } = self else { return false };
        matches!(*status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN)
    }

    /// Whether the registry has no such image.
    pub fn is_not_found(&self) -> bool {
        matches!(self, RegistryError::Refused { status: StatusCode::NOT_FOUND, .. })
    }

    pub(crate) fn invalid(url: &Url, why: impl Into<String>) -> RegistryError {
        RegistryError::Invalid { host: url.host_str().unwrap_or_default().into(), why: why.into() }
    }

    pub(crate) fn unreachable(host: &str, why: impl Into<String>) -> RegistryError {
        RegistryError::Unreachable { host: host.to_owned(), why: why.into() }
    }
}
