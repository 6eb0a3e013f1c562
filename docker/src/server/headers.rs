//! The headers that every answer has, by which clients know the server.

use axum::response::Response;
use http::{HeaderName, HeaderValue, header::SERVER};

use super::version::{ApiVersion, NEWEST};

/// Adds those that are missing: an engine's answer keeps its own, except for a version that this server would refuse.
pub fn add(response: &mut Response) {
    if ApiVersion::in_headers(response.headers()).is_none_or(|version| version > NEWEST) {
        response.headers_mut().remove("api-version");
    }
    let newest = NEWEST.to_string();
    let server = concat!("Skep/", env!("CARGO_PKG_VERSION"), " (linux)");
    for (name, value) in [
        (HeaderName::from_static("api-version"), newest.as_str()),
        (HeaderName::from_static("docker-experimental"), "false"),
        (HeaderName::from_static("ostype"), "linux"),
        (SERVER, server),
    ] {
        if let Ok(value) = HeaderValue::from_str(value) {
            response.headers_mut().entry(name).or_insert(value);
        }
    }
}
