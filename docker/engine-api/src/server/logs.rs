//! The logs of services and tasks, in frames that separate standard output from standard error.

use std::{fmt::Write as _, sync::Arc};

use axum::{
    Extension, Router,
    body::Body,
    extract::{Path, State},
    response::{IntoResponse as _, Response},
    routing::get,
};
use futures::stream;
use http::{HeaderValue, header::CONTENT_TYPE};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use skep_proto::swarmkit::{
    self, LogMessage, LogSelector, LogStream as Source, LogSubscriptionOptions, TaskSpec,
    task_spec::Runtime,
};

use super::{
    Context, error::ApiError, events::time, find::find, parameters::Parameters, version::ApiVersion,
};
use crate::{log_stream::LogStream, shapes::time::timestamp};

const STDOUT: u8 = 1;
const STDERR: u8 = 2;
/// An error message from the server, which ends the stream.
const SYSTEM_ERROR: u8 = 3;
/// The characters that are not escaped in the details of a line.
const PLAIN: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

pub fn routes() -> Router<Arc<Context>> {
    Router::new()
        .route("/services/{id}/logs", get(of_service))
        .route("/tasks/{id}/logs", get(of_task))
}

async fn of_service(
    State(context): State<Arc<Context>>,
    Path(id): Path<String>,
    Extension(version): Extension<ApiVersion>,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let service = find::<swarmkit::Service>(&mut context.swarm().await?, &id).await?;
    let selector = LogSelector { service_ids: vec![service.id], ..Default::default() };
    logs(
        &context,
        selector,
        has_terminal(service.spec.as_ref().and_then(|spec| spec.task.as_deref())),
        version,
        &parameters,
    )
}

async fn of_task(
    State(context): State<Arc<Context>>,
    Path(id): Path<String>,
    Extension(version): Extension<ApiVersion>,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let task = find::<swarmkit::Task>(&mut context.swarm().await?, &id).await?;
    let selector = LogSelector { task_ids: vec![task.id], ..Default::default() };
    logs(&context, selector, has_terminal(task.spec.as_deref()), version, &parameters)
}

fn has_terminal(task: Option<&TaskSpec>) -> bool {
    matches!(task.and_then(|t| t.runtime.as_ref()), Some(Runtime::Container(c)) if c.tty)
}

fn logs(
    context: &Context,
    selector: LogSelector,
    is_raw: bool,
    version: ApiVersion,
    parameters: &Parameters,
) -> Result<Response, ApiError> {
    let wanted = [("stdout", Source::Stdout), ("stderr", Source::Stderr)];
    let wanted = wanted.into_iter().filter(|(name, _)| parameters.flag(name));
    let streams: Vec<i32> = wanted.map(|(_, source)| source.into()).collect();
    if streams.is_empty() {
        return Err(ApiError::bad_request("must specify at least one of 'stdout' or 'stderr'"));
    }
    let options = LogSubscriptionOptions {
        streams,
        follow: parameters.flag("follow"),
        tail: tail(parameters.get("tail")),
        since: time(parameters.get("since"))?,
    };
    let format = Format {
        timestamps: parameters.flag("timestamps"),
        details: parameters.flag("details"),
        is_raw,
    };
    let lines = LogStream::new(context.backend.clone(), selector, options);
    let frames = stream::unfold(Some(lines), move |lines| async move {
        let mut lines = lines?;
        match lines.next().await {
            Ok(Some(messages)) => {
                let mut frames = Vec::new();
                messages.iter().for_each(|message| format.write(message, &mut frames));
                Some((Ok(frames), Some(lines)))
            }
            Ok(None) => None,
            // Raw output has no frame for errors, so the response must break.
            Err(status) if is_raw => Some((Err(status), None)),
            Err(status) => {
                let text = format!("Error grabbing logs: {}", ApiError::from(status));
                let mut frame = Vec::new();
                format.frame(SYSTEM_ERROR, text.as_bytes(), &mut frame);
                Some((Ok(frame), None))
            }
        }
    });
    let mut response = Body::from_stream(frames).into_response();
    if version >= ApiVersion(42) {
        let kind = if is_raw {
            "application/vnd.docker.raw-stream"
        } else {
            "application/vnd.docker.multiplexed-stream"
        };
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    }
    Ok(response)
}

/// Converts the `tail` parameter for the protocol, which counts from the end with negative numbers:
/// -1 is no line, -2 is the last line, and 0 is all lines.
fn tail(text: &str) -> i64 {
    match text.parse::<i64>() {
        Ok(count) if count >= 0 => -count - 1,
        _ => 0,
    }
}

/// The format of log lines that the client requested.
#[derive(Clone, Copy)]
struct Format {
    timestamps: bool,
    details: bool,
    /// Whether the output has no frames, because a terminal has only one stream.
    is_raw: bool,
}

impl Format {
    fn write(self, message: &LogMessage, to: &mut Vec<u8>) {
        let mut line = String::new();
        if let (true, Some(at)) = (self.timestamps, &message.timestamp) {
            // Always nine digits, so that lines align.
            let seconds = timestamp(at.seconds);
            line = format!("{}.{:09}Z ", seconds.trim_end_matches('Z'), at.nanos);
        }
        if self.details {
            let _ = write!(line, "{} ", details(message));
        }
        let mut line = line.into_bytes();
        line.extend(message.data.strip_suffix(b"\n").unwrap_or(&message.data));
        line.push(b'\n');
        let stream = if message.stream() == Source::Stderr { STDERR } else { STDOUT };
        self.frame(stream, &line, to);
    }

    fn frame(self, stream: u8, payload: &[u8], to: &mut Vec<u8>) {
        if !self.is_raw {
            to.extend([stream, 0, 0, 0]);
            to.extend(u32::try_from(payload.len()).unwrap_or(u32::MAX).to_be_bytes());
        }
        to.extend(payload);
    }
}

/// Formats the details of a log line: the log driver's attributes, and the node, service and task
/// that it comes from.
fn details(message: &LogMessage) -> String {
    let context = message.context.clone().unwrap_or_default();
    let own = message.attrs.iter().map(|a| (a.key.as_str(), a.value.as_str()));
    let origin = [
        ("com.docker.swarm.node.id", context.node_id.as_str()),
        ("com.docker.swarm.service.id", context.service_id.as_str()),
        ("com.docker.swarm.task.id", context.task_id.as_str()),
    ];
    let encoded = |text| utf8_percent_encode(text, PLAIN);
    let pairs =
        own.chain(origin).map(|(key, value)| format!("{}={}", encoded(key), encoded(value)));
    pairs.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use skep_proto::{
        prost_types::Timestamp,
        swarmkit::{LogAttr, LogContext},
    };

    use super::*;

    #[test]
    fn a_line_has_its_time_and_origin_before_it() {
        let message = LogMessage {
            context: Some(LogContext {
                service_id: "s".into(),
                node_id: "n".into(),
                task_id: "t".into(),
            }),
            timestamp: Some(Timestamp { seconds: 1, nanos: 5 }),
            stream: Source::Stderr.into(),
            data: "hello\n".into(),
            attrs: vec![LogAttr { key: "a b".into(), value: "1,2".into() }],
        };
        let mut found = Vec::new();
        Format { timestamps: true, details: true, is_raw: false }.write(&message, &mut found);
        let line = "1970-01-01T00:00:01.000000005Z a%20b=1%2C2,com.docker.swarm.node.id=n,\
                    com.docker.swarm.service.id=s,com.docker.swarm.task.id=t hello\n";
        assert_eq!(found[..8], [2, 0, 0, 0, 0, 0, 0, u8::try_from(line.len()).unwrap()]);
        assert_eq!(String::from_utf8_lossy(&found[8..]), line);
    }

    #[test]
    fn the_tail_is_counted_from_the_end() {
        assert_eq!(["all", "", "0", "10", "-3", "x"].map(tail), [0, 0, -1, -11, 0, 0]);
    }
}
