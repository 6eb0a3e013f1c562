//! The logs of tasks, as server-sent events.

use std::time::SystemTime;

use axum::{
    Extension,
    extract::{Query, State},
    response::Response,
};
use bytes::Bytes;
use futures::stream;
use serde::Deserialize;
use serde_json::json;
use skep_client::{backend::Backend, log_stream::LogStream};
use skep_proto::{
    log_notice::is_notice,
    swarmkit::{LogMessage, LogSelector, LogStream as Output, LogSubscriptionOptions},
};

use crate::{live::unix_ms, reply::event_stream, routes::Context, sign_in::Browser};

/// Lines of each task that are sent at the beginning.
const TAIL_MAX: i64 = 10_000;

/// The query of a request for logs.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct LogsQuery {
    /// The IDs of the services whose logs are requested, separated by commas.
    service: String,
    task: String,
    tail: i64,
}

/// Answers with the last lines, and then with new ones.
pub async fn follow(
    State(context): State<Context>,
    Extension(browser): Extension<Browser>,
    Query(query): Query<LogsQuery>,
) -> Response {
    let ids = |ids: String| ids.split_terminator(',').map(str::to_owned).collect::<Vec<_>>();
    let selector = LogSelector {
        service_ids: ids(query.service),
        task_ids: ids(query.task),
        ..LogSelector::default()
    };
    let options = LogSubscriptionOptions {
        streams: Vec::new(),
        follow: true,
        // A negative number selects the last lines, as in SwarmKit.
        tail: -query.tail.clamp(1, TAIL_MAX) - 1,
        since: None,
    };
    let logs = LogStream::new(
        Backend::new(context.channel.on_behalf_of(&browser.on_behalf_of())),
        selector,
        options,
    );
    let frames = stream::unfold(Some(logs), |logs| async {
        let mut logs = logs?;
        Some(match logs.next().await {
            Ok(Some(lines)) => (frame("lines", &lines.iter().map(line).collect()), Some(logs)),
            Ok(None) => (frame("end", &json!("")), None),
            Err(status) => (frame("end", &json!(status.message())), None),
        })
    });
    event_stream(&context.streams, frames)
}

fn frame(event: &str, data: &serde_json::Value) -> Bytes {
    format!("event: {event}\ndata: {data}\n\n").into()
}

/// Time, task, kind and text.
fn line(message: &LogMessage) -> serde_json::Value {
    let at = message.timestamp.and_then(|at| SystemTime::try_from(at).ok()).map_or(0, unix_ms);
    let task = message.context.as_ref().map_or("", |context| &context.task_id);
    let kind = match message.stream() {
        _ if is_notice(message) => "notice",
        Output::Stderr => "err",
        Output::Stdout | Output::Unknown => "out",
    };
    let text = String::from_utf8_lossy(&message.data);
    // Without the escape sequences for colours.
    let text = anstream::adapter::strip_str(&text).to_string();
    json!([at, task, kind, text.trim_end_matches(['\n', '\r'])])
}
