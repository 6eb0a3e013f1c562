//! `/events`: changes of the swarm's objects, merged with the events of the paired engine.

mod filter;
mod merge;
mod swarm;

use std::{sync::Arc, time::SystemTime};

use axum::{
    Extension,
    body::Body,
    extract::{Request, State},
    response::{IntoResponse as _, Response},
};
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::{
    HeaderMap,
    header::{ACCEPT, CONTENT_TYPE},
};
use skep_proto::prost_types::Timestamp;

use self::{merge::Lines, swarm::SwarmEvents};
use super::{
    Context,
    error::ApiError,
    parameters::{Filters, Parameters},
    read_ahead::read_ahead,
    version::ApiVersion,
};
use crate::events::{Query, unix_nanos};

/// The kinds of objects that the stock engine has events for.
const KINDS: [&str; 5] = ["node", "service", "network", "secret", "config"];
const JSON_LINES: &str = "application/jsonl";
/// RFC 7464: each object follows a record separator.
const JSON_SEQUENCE: &str = "application/json-seq";
const RECORD_SEPARATOR: &[u8] = b"\x1e";

/// Streams events, in every state of the node.
pub async fn events(
    State(context): State<Arc<Context>>,
    Extension(version): Extension<ApiVersion>,
    parameters: Parameters,
    mut request: Request,
) -> Result<Response, ApiError> {
    let content_type = content_type(request.headers(), version);
    // The engine must answer with plain lines.
    request.headers_mut().remove(ACCEPT);
    let local = match &context.engine {
        Some(engine) => match engine.pass(request).await? {
            refusal if !refusal.status().is_success() => return Ok(refusal),
            response => Some(merge::lines(response.into_body())),
        },
        None => None,
    };
    let filters = parameters.any_filters()?;
    let (since, until) = (time(parameters.get("since"))?, time(parameters.get("until"))?);
    let query = Query { kinds: KINDS.map(str::to_owned).into(), since, until };
    let mut lines = swarm_lines(SwarmEvents::open(&context.backend, query).await?, filters);
    if let Some(local) = local {
        let replay_until = since.map(|_| unix_nanos(SystemTime::now().into()));
        lines = merge::merge([lines, local], replay_until, until.is_none());
    }
    if content_type == JSON_SEQUENCE {
        lines = lines.map_ok(|line| [RECORD_SEPARATOR, &line].concat().into()).boxed();
    }
    Ok(([(CONTENT_TYPE, content_type)], Body::from_stream(read_ahead(lines))).into_response())
}

/// Chooses the first stream format that the client accepts, or else the default of its API version.
fn content_type(headers: &HeaderMap, version: ApiVersion) -> &'static str {
    let formats = [JSON_LINES, "application/x-ndjson", JSON_SEQUENCE];
    let values = headers.get_all(ACCEPT).into_iter().filter_map(|value| value.to_str().ok());
    let accepted = values
        .flat_map(|value| value.split([',', ';']))
        .find_map(|name| formats.into_iter().find(|format| *format == name.trim()));
    accepted.unwrap_or(if version >= ApiVersion(52) { JSON_LINES } else { "application/json" })
}

fn swarm_lines(events: SwarmEvents, filters: Filters) -> Lines {
    stream::try_unfold((events, filters), |(mut events, filters)| async {
        // An error breaks the connection, which clients report.
        while let Some(event) = events.next().await.map_err(axum::Error::new)? {
            if filter::matches(&event, &filters) {
                let mut line = serde_json::to_vec(&event).map_err(axum::Error::new)?;
                line.push(b'\n');
                return Ok(Some((Bytes::from(line), (events, filters))));
            }
        }
        Ok(None)
    })
    .boxed()
}

/// Seconds since 1970, with or without a fraction.
pub fn time(text: &str) -> Result<Option<Timestamp>, ApiError> {
    if text.is_empty() || text == "0" {
        return Ok(None);
    }
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    let nanos = format!("{fraction:0<9}");
    let parsed = (seconds.parse(), nanos.get(..9).unwrap_or_default().parse());
    match parsed {
        (Ok(seconds), Ok(nanos)) => Ok(Some(Timestamp { seconds, nanos })),
        _ => Err(ApiError::bad_request(format!("invalid time {text:?}: write seconds since 1970"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_seconds_with_a_fraction() {
        for (text, expected) in [
            ("", None),
            ("0", None),
            ("12", Some(Timestamp { seconds: 12, nanos: 0 })),
            ("12.5", Some(Timestamp { seconds: 12, nanos: 500_000_000 })),
            ("12.000000001", Some(Timestamp { seconds: 12, nanos: 1 })),
        ] {
            assert_eq!(time(text).unwrap(), expected, "{text}");
        }
        for text in ["x", "1.x", "10m", "1.é"] {
            assert!(time(text).is_err(), "{text}");
        }
    }
}
