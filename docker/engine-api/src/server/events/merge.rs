//! Merges the events of the swarm and of the engine into one stream.

use std::time::Duration;

use axum::body::Body;
use bytes::{Bytes, BytesMut};
use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use serde::Deserialize;
use tokio::time::timeout;

/// Neither source marks the end of its past events, so this much silence counts as their end.
const REPLAY_TIMEOUT: Duration = Duration::from_millis(500);

/// One JSON object with its line end.
type Line = Result<Bytes, axum::Error>;
pub type Lines = BoxStream<'static, Line>;

/// Splits a response body into lines.
pub fn lines(body: Body) -> Lines {
    stream::unfold((body.into_data_stream(), BytesMut::new()), |(mut body, mut rest)| async {
        loop {
            if let Some(end) = rest.iter().position(|byte| *byte == b'\n') {
                return Some((Ok(rest.split_to(end + 1).freeze()), (body, rest)));
            }
            match body.next().await? {
                Ok(bytes) => rest.extend_from_slice(&bytes),
                Err(error) => return Some((Err(error), (body, rest))),
            }
        }
    })
    .boxed()
}

struct Source {
    lines: Lines,
    next: Option<Line>,
    /// Whether it may still deliver past events.
    is_replaying: bool,
    has_ended: bool,
}

impl Source {
    async fn read(&mut self) {
        self.next = self.lines.next().await;
        self.has_ended = self.next.is_none();
    }

    async fn read_past(&mut self, now_nanos: i64) {
        if self.is_replaying && self.next.is_none() {
            let _ = timeout(REPLAY_TIMEOUT, self.read()).await;
            self.is_replaying = self.next.as_ref().is_some_and(|line| time_nanos(line) < now_nanos);
        }
    }
}

/// Events before `replay_until_nanos` are ordered by time; later ones are passed on as they arrive.
///
/// An `endless` stream ends with either source, so that the client reconnects instead of missing
/// half of the events.
pub fn merge(sources: [Lines; 2], replay_until_nanos: Option<i64>, endless: bool) -> Lines {
    let is_replaying = replay_until_nanos.is_some();
    let now = replay_until_nanos.unwrap_or_default();
    let sources = sources.map(|lines| Source { lines, next: None, is_replaying, has_ended: false });
    stream::unfold(sources, move |[mut a, mut b]| async move {
        tokio::join!(a.read_past(now), b.read_past(now));
        loop {
            let line = match (&a.next, &b.next) {
                (Some(of_a), Some(of_b)) if time_nanos(of_b) < time_nanos(of_a) => b.next.take(),
                _ => a.next.take().or_else(|| b.next.take()),
            };
            if let Some(line) = line {
                return Some((line, [a, b]));
            }
            if endless && (a.has_ended || b.has_ended) {
                return None;
            }
            tokio::select! {
                () = a.read(), if !a.has_ended => {}
                () = b.read(), if !b.has_ended => {}
                else => return None,
            }
        }
    })
    .boxed()
}

/// Returns the time of an event as a sort key. Errors sort last.
fn time_nanos(line: &Line) -> i64 {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Event {
        time_nano: i64,
    }
    let event = line.as_ref().ok().and_then(|line| serde_json::from_slice::<Event>(line).ok());
    event.map_or(i64::MAX, |event| event.time_nano)
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    fn events(times: &[i64]) -> Lines {
        let text: Vec<_> = times.iter().map(|time| format!("{{\"timeNano\":{time}}}\n")).collect();
        lines(text.concat().into())
    }

    async fn times(lines: Lines) -> Vec<i64> {
        lines.map(|line| time_nanos(&line)).collect().await
    }

    #[tokio::test(start_paused = true)]
    async fn past_events_are_ordered_although_one_source_is_slower() {
        let slow = events(&[1, 4, 5]).then(async |line| {
            sleep(REPLAY_TIMEOUT / 2).await;
            line
        });
        let merged = merge([events(&[2, 3, 6, 11]), slow.boxed()], Some(10), false);
        assert_eq!(times(merged).await, [1, 2, 3, 4, 5, 6, 11]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_source_blocks_neither_the_events_nor_the_end_of_the_other() {
        let merged = merge([stream::pending().boxed(), events(&[1, 2])], Some(10), true);
        assert_eq!(times(merged).await, [1, 2]);
    }
}
