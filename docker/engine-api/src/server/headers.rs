//! The headers of every response, which identify the server.

use axum::response::Response;
use http::{HeaderName, HeaderValue, header::SERVER};

use super::version::{ApiVersion, NEWEST};

/// Adds the missing headers. An engine's response keeps its own, except for an API version that
/// this server rejects.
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
