//! Normalizes paths as the stock engine does: `%2F` separates like `/`, and a path with empty
//! segments or dots is redirected to its canonical form. This happens when a client appends `/info`
//! to an address that ends with a slash.

use axum::extract::Request;
use http::{
    HeaderValue, Uri,
    uri::{InvalidUri, PathAndQuery},
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::error::ApiError;

/// The characters that are percent-encoded in a path segment.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Normalizes the path of the request. Returns the location if the client must be redirected.
pub fn take(request: &mut Request) -> Result<Option<HeaderValue>, ApiError> {
    let path = request.uri().path();
    if !["%", "//", "/."].iter().any(|text| path.contains(text)) {
        return Ok(None);
    }
    if !has_valid_escapes(path) {
        return Err(ApiError::bad_request(format!("invalid path {path:?}: write % as %25")));
    }
    // No name contains invalid UTF-8, so lossy decoding is harmless.
    let decoded = percent_decode_str(path).decode_utf8_lossy();
    let cleaned = clean(&decoded);
    let is_clean = cleaned == decoded;
    let parts: Vec<_> =
        cleaned.split('/').map(|part| utf8_percent_encode(part, ENCODED).to_string()).collect();
    set(request, &parts.join("/")).map_err(|error| ApiError::bad_request(error.to_string()))?;
    if is_clean {
        return Ok(None);
    }
    let location = HeaderValue::from_str(&request.uri().to_string());
    location.map(Some).map_err(|error| ApiError::bad_request(error.to_string()))
}

/// Replaces the path of a request, and keeps the rest.
pub fn set(request: &mut Request, path: &str) -> Result<(), InvalidUri> {
    let path_and_query: PathAndQuery = match request.uri().query() {
        Some(query) => format!("{path}?{query}").parse()?,
        None => path.parse()?,
    };
    let mut parts = std::mem::take(request.uri_mut()).into_parts();
    parts.path_and_query = Some(path_and_query);
    *request.uri_mut() = Uri::from_parts(parts).unwrap_or_default();
    Ok(())
}

/// Returns whether two hexadecimal digits follow each `%` in the path.
fn has_valid_escapes(path: &str) -> bool {
    path.split('%').skip(1).all(|rest| {
        rest.as_bytes().get(..2).is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit))
    })
}

/// Removes empty segments and dots, and keeps a trailing slash.
fn clean(path: &str) -> String {
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop();
            }
            part => parts.push(part),
        }
    }
    let end = if path.ends_with('/') && !parts.is_empty() { "/" } else { "" };
    format!("/{}{end}", parts.join("/"))
}

#[cfg(test)]
mod tests {
    use axum::body::Body;

    use super::*;

    #[test]
    fn a_path_is_read_as_the_stock_engine_does() {
        for (uri, expected) in [
            ("/info", "/info"),
            ("/services/a%20b?x=%2F", "/services/a%20b?x=%2F"),
            ("/images/team%2Fapp:1/json", "/images/team/app%3A1/json"),
            ("/services/%ff", "/services/%EF%BF%BD"),
            ("/services/.a/", "/services/.a/"),
            ("/services/%", "refused"),
            ("/services/%a", "refused"),
            ("/services/%é", "refused"),
            ("//info?x=1", "301 /info?x=1"),
            ("/v1.41//services/", "301 /v1.41/services/"),
            ("/services/%2e%2E/nodes/./a", "301 /nodes/a"),
            ("/../..", "301 /"),
        ] {
            let mut request = Request::builder().uri(uri).body(Body::empty()).unwrap();
            let found = match take(&mut request) {
                Ok(None) => request.uri().to_string(),
                Ok(Some(location)) => format!("301 {}", location.to_str().unwrap()),
                Err(_) => "refused".to_owned(),
            };
            assert_eq!(found, expected, "{uri}");
        }
    }
}
