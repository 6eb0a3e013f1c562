//! Buffers events for slow clients.
//!
//! A formatted event is small, but in the manager's memory it holds an object before and after a
//! change. So events are formatted as they arrive, and queued. A client that stalls while the queue
//! is full is disconnected.

use std::{pin::pin, time::Duration};

use bytes::Bytes;
use futures::{Stream, StreamExt as _, stream};
use tokio::{
    sync::mpsc::{self, Sender, error::SendTimeoutError},
    task::JoinHandle,
};

/// Maximum number of queued lines. A line has a few hundred bytes.
const QUEUED_MAX: usize = 4096;
/// How long a client may stall while the queue is full.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Reads lines as they arrive, and queues them for the client. An error is the last item.
pub fn read_ahead(
    lines: impl Stream<Item = Result<Bytes, axum::Error>> + Send + 'static,
) -> impl Stream<Item = Result<Bytes, axum::Error>> + Send + 'static {
    let (queue, waiting) = mpsc::channel(QUEUED_MAX);
    let reading = tokio::spawn(read(lines, queue));
    stream::unfold(Some((waiting, reading)), |state| async {
        let (mut waiting, reading) = state?;
        match waiting.recv().await {
            Some(line) => Some((Ok(line), Some((waiting, reading)))),
            None => Some((Err(failure(reading).await?), None)),
        }
    })
}

/// Runs until the lines end or the client disconnects.
async fn read(
    lines: impl Stream<Item = Result<Bytes, axum::Error>>,
    queue: Sender<Bytes>,
) -> Result<(), axum::Error> {
    let mut lines = pin!(lines);
    loop {
        let line = tokio::select! {
            line = lines.next() => line,
            () = queue.closed() => None,
        };
        let Some(line) = line else { return Ok(()) };
        if let Err(SendTimeoutError::Timeout(_)) = queue.send_timeout(line?, STALL_TIMEOUT).await {
            return Err(axum::Error::new(format!(
                "the client read nothing for {STALL_TIMEOUT:?}, and {QUEUED_MAX} events are queued"
            )));
        }
    }
}

async fn failure(reading: JoinHandle<Result<(), axum::Error>>) -> Option<axum::Error> {
    reading.await.unwrap_or_else(|error| Err(axum::Error::new(error))).err()
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    fn lines(count: usize) -> impl Stream<Item = Result<Bytes, axum::Error>> + Send + 'static {
        stream::iter((0..count).map(|number| Ok(Bytes::from(number.to_string()))))
    }

    #[tokio::test(start_paused = true)]
    async fn a_reader_gets_every_line_and_the_error_at_the_end() {
        let failed = stream::once(async { Err(axum::Error::new("gone")) });
        let read: Vec<_> = read_ahead(lines(2 * QUEUED_MAX).chain(failed)).collect().await;
        assert_eq!(read.len(), 2 * QUEUED_MAX + 1);
        assert_eq!(read[QUEUED_MAX].as_ref().unwrap(), &QUEUED_MAX.to_string());
        assert_eq!(read.last().unwrap().as_ref().unwrap_err().to_string(), "gone");
    }

    #[tokio::test(start_paused = true)]
    async fn a_reader_that_stands_still_is_given_up() {
        let start = Instant::now();
        let mut read = pin!(read_ahead(lines(2 * QUEUED_MAX)));
        tokio::time::sleep(2 * STALL_TIMEOUT).await;
        let mut count = 0;
        let error = loop {
            match read.next().await.unwrap() {
                Ok(_) => count += 1,
                Err(error) => break error,
            }
        };
        assert_eq!(count, QUEUED_MAX);
        assert!(error.to_string().starts_with("the client read nothing for 60s"), "{error}");
        assert_eq!(start.elapsed(), 2 * STALL_TIMEOUT);
        assert!(read.next().await.is_none());
    }
}
