//! The API version in front of a path, as in `/v1.41/services`.

use std::fmt;

use axum::extract::Request;
use http::HeaderMap;

use super::{engine::RequestedVersion, error::ApiError, path};

/// A version of the API, 1.MINOR.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ApiVersion(pub u32);

/// The newest supported version. Paths without a version use it.
pub const NEWEST: ApiVersion = ApiVersion(56);
/// The oldest supported version.
pub const OLDEST: ApiVersion = ApiVersion(24);

/// The first version in which secrets and configs can be templates.
pub const TEMPLATES_SINCE: ApiVersion = ApiVersion(37);

impl ApiVersion {
    /// Parses a version that an engine reports.
    pub fn reported(text: &str) -> Option<ApiVersion> {
        text.strip_prefix("1.")?.parse().ok().map(ApiVersion)
    }

    /// Returns the newest API version of the engine that sent these headers.
    pub fn in_headers(headers: &HeaderMap) -> Option<ApiVersion> {
        ApiVersion::reported(headers.get("api-version")?.to_str().ok()?)
    }

    /// Rejects templated secrets and configs in API versions that predate them.
    pub fn refuse_old_templating(self, what: &str) -> Result<(), ApiError> {
        if self >= TEMPLATES_SINCE {
            return Ok(());
        }
        Err(ApiError::bad_request(format!(
            "{what} templating is not supported on the specified API version: {self}"
        )))
    }
}

impl fmt::Display for ApiVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "1.{}", self.0)
    }
}

/// Takes the version off the path, and puts it among the request's extensions.
pub fn take(request: &mut Request) -> Result<(), ApiError> {
    let path = request.uri().path();
    let found =
        path.strip_prefix("/v").and_then(|rest| rest.split_once('/')).filter(|(version, _)| {
            !version.is_empty() && version.bytes().all(|b| b.is_ascii_digit() || b == b'.')
        });
    let Some((version, rest)) = found else {
        request.extensions_mut().insert(NEWEST);
        return Ok(());
    };
    let parsed = parse(version)?;
    let rest = format!("/{rest}");
    path::set(request, &rest).map_err(|error| ApiError::bad_request(error.to_string()))?;
    request.extensions_mut().insert(parsed);
    request.extensions_mut().insert(RequestedVersion(parsed));
    Ok(())
}

fn parse(text: &str) -> Result<ApiVersion, ApiError> {
    let number = |text: &str| match text {
        "" => 0,
        digits => digits.parse().unwrap_or(u32::MAX),
    };
    let mut numbers = text.split('.').map(number);
    let version = match (numbers.next(), numbers.next()) {
        (Some(1), minor) => ApiVersion(minor.unwrap_or_default()),
        (None | Some(0), _) => ApiVersion(0),
        _ => ApiVersion(u32::MAX),
    };
    // 1.56.1 is newer than 1.56.
    if version > NEWEST || version == NEWEST && numbers.any(|number| number > 0) {
        return Err(ApiError::bad_request(format!(
            "client version {text} is too new. Maximum supported API version is {NEWEST}"
        )));
    }
    if version < OLDEST {
        return Err(ApiError::bad_request(format!(
            "client version {text} is too old. Minimum supported API version is {OLDEST}, please upgrade your \
             client to a newer version"
        )));
    }
    Ok(version)
}

#[cfg(test)]
mod tests {
    use axum::body::Body;

    use super::*;

    fn taken(uri: &str) -> Result<(String, ApiVersion), ApiError> {
        let mut request = Request::builder().uri(uri).body(Body::empty()).unwrap();
        take(&mut request)?;
        Ok((request.uri().to_string(), *request.extensions().get::<ApiVersion>().unwrap()))
    }

    #[test]
    fn the_version_may_be_left_out() {
        for (uri, rest, version) in [
            ("/v1.41/services?status=true", "/services?status=true", ApiVersion(41)),
            ("/v1.41/services/a%2Fb", "/services/a%2Fb", ApiVersion(41)),
            ("/services", "/services", NEWEST),
            ("/version", "/version", NEWEST),
            ("/volumes/x", "/volumes/x", NEWEST),
        ] {
            assert_eq!(taken(uri).unwrap(), (rest.to_owned(), version));
        }
    }

    #[test]
    fn versions_out_of_range_are_refused_by_name() {
        assert_eq!(
            taken("/v1.99/info").unwrap_err().to_string(),
            "client version 1.99 is too new. Maximum supported API version is 1.56"
        );
        assert!(
            taken("/v1.10/info")
                .unwrap_err()
                .to_string()
                .starts_with("client version 1.10 is too old.")
        );
        assert!(taken("/v99999999999999.1/info").is_err());
        assert!(taken("/v1.56.1/info").unwrap_err().to_string().contains("1.56.1 is too new"));
        assert_eq!(taken("/v1.41.1/info").unwrap().1, ApiVersion(41));
    }
}
