//! A summary of what a call has changed, for the audit log. Only the leader knows that, but the
//! manager that was called writes the record, so the summary travels in a response header.

use http::HeaderMap;
use tonic::{
    Response,
    metadata::{MetadataMap, MetadataValue},
};

const HEADER: &str = "skep-changes-bin";
/// Further changes are counted.
const SUMMARY_BYTES_MAX: usize = 800;

/// A response whose summary is `start`, and as many of the changes as fit.
pub fn response<T>(message: T, start: &str, changes: Vec<String>) -> Response<T> {
    let mut text = start.to_owned();
    for (index, change) in changes.iter().enumerate() {
        if text.len() + change.len() > SUMMARY_BYTES_MAX {
            text = format!("{text}; and {} more", changes.len() - index);
            break;
        }
        text = if text.is_empty() { change.clone() } else { format!("{text}; {change}") };
    }
    let mut response = Response::new(message);
    if !text.is_empty() {
        response.metadata_mut().insert_bin(HEADER, MetadataValue::from_bytes(text.as_bytes()));
    }
    response
}

/// Reads the audit summary from the headers of a response, if they have one.
pub fn of(headers: &HeaderMap) -> Option<String> {
    let metadata =
        headers.contains_key(HEADER).then(|| MetadataMap::from_headers(headers.clone()))?;
    String::from_utf8(metadata.get_bin(HEADER)?.to_bytes().ok()?.into()).ok()
}
