//! Streams the logs of tasks. Each line arrives whole and once, also across a change of leader.

use std::{collections::HashMap, time::Duration};

use skep_proto::{
    log_notice::is_notice,
    prost_types::Timestamp,
    reason::Reason,
    swarmkit::{
        LogMessage, LogSelector, LogSubscriptionOptions, SubscribeLogsMessage, SubscribeLogsRequest,
    },
};
use tokio::time::{Instant, sleep};
use tonic::{Code, Status, Streaming};

use crate::{backend::Backend, long_lines::LongLines};

/// The prefix of the managers' error for incomplete logs.
pub const INCOMPLETE: &str = "warning: incomplete log stream.";
/// Delay before subscribing again after the leader was lost.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// How long to keep resubscribing while there is no leader. Longer than an election takes.
const LEADER_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum number of tracked tasks. Beyond it, lines may repeat after an interruption.
const TASKS_REMEMBERED_MAX: usize = 1_000_000;

/// The timestamp of the last line read from each task, by task ID.
type Positions = HashMap<String, Timestamp>;

/// The logs of a service or a task.
pub struct LogStream {
    backend: Backend,
    selector: LogSelector,
    options: LogSubscriptionOptions,
    stream: Option<Streaming<SubscribeLogsMessage>>,
    read: Positions,
    /// The positions at the last interruption. Earlier lines are sent again, and are skipped.
    known: Positions,
    lost_at: Option<Instant>,
    /// `None` if the reader wants each piece of a long line as it arrives.
    long_lines: Option<LongLines>,
    /// How the stream has ended, until the reader has had the unfinished lines.
    end: Option<Result<(), Status>>,
}

impl LogStream {
    /// Creates the stream. It subscribes at the first read.
    pub fn new(
        backend: Backend,
        selector: LogSelector,
        options: LogSubscriptionOptions,
    ) -> LogStream {
        LogStream {
            backend,
            selector,
            options,
            stream: None,
            read: Positions::new(),
            known: Positions::new(),
            lost_at: None,
            long_lines: Some(LongLines::default()),
            end: None,
        }
    }

    /// Delivers a long line in the engine's pieces, for a reader that passes bytes on.
    pub fn in_pieces(self) -> LogStream {
        LogStream { long_lines: None, ..self }
    }

    /// Returns the next lines, or `None` at the end. An error is final.
    pub async fn next(&mut self) -> Result<Option<Vec<LogMessage>>, Status> {
        let end = match self.end.take() {
            Some(end) => end,
            None => match self.receive().await.transpose() {
                Some(Ok(lines)) => return Ok(Some(lines)),
                Some(Err(status)) => Err(status),
                None => Ok(()),
            },
        };

        let unfinished = self.take_unfinished(None);
        if unfinished.is_empty() {
            return end.map(|()| None);
        }
        self.end = Some(end);
        Ok(Some(unfinished))
    }

    async fn receive(&mut self) -> Result<Option<Vec<LogMessage>>, Status> {
        loop {
            let status = match &mut self.stream {
                None => match self.subscribe().await {
                    Ok(stream) => {
                        self.stream = Some(stream);
                        self.lost_at = None;
                        self.known.clone_from(&self.read);
                        // The nodes send these again from their start.
                        self.take_unfinished(None);
                        continue;
                    }
                    Err(status) => status,
                },
                Some(stream) => match stream.message().await {
                    Ok(Some(message)) => {
                        let lines = self.unread(message.messages);
                        if lines.is_empty() {
                            continue;
                        }
                        return Ok(Some(lines));
                    }
                    Ok(None) => return Ok(None),
                    Err(status) => status,
                },
            };

            // Only a followed stream resubscribes, and only until the timeout for a new leader.
            self.stream = None;
            let lost_at = *self.lost_at.get_or_insert_with(Instant::now);
            if !self.options.follow || !is_transient(&status) || lost_at.elapsed() >= LEADER_TIMEOUT
            {
                return Err(status);
            }
            sleep(RETRY_DELAY).await;
        }
    }

    async fn subscribe(&self) -> Result<Streaming<SubscribeLogsMessage>, Status> {
        let mut options = self.options.clone();
        // After an interruption, resume from the oldest position of any task.
        if let Some(read) = self.read.values().min_by_key(|t| (t.seconds, t.nanos)) {
            options.since = Some(*read);
            options.tail = 0;
        }
        let request =
            SubscribeLogsRequest { selector: Some(self.selector.clone()), options: Some(options) };
        // No deadline, because logs can be of any length.
        Ok(self.backend.logs().subscribe_logs(request).await?.into_inner())
    }

    /// Joins long lines, and drops the lines that were delivered before an interruption.
    fn unread(&mut self, messages: Vec<LogMessage>) -> Vec<LogMessage> {
        let mut lines = Vec::with_capacity(messages.len());
        for message in messages {
            if is_notice(&message) {
                // A node resends its earlier lines when it reconnects, also an unfinished one.
                self.known.clone_from(&self.read);
                let node_id = message.context.as_ref().map(|context| context.node_id.as_str());
                lines.extend(self.take_unfinished(node_id));
                lines.push(message);
                continue;
            }
            let line = match &mut self.long_lines {
                Some(long_lines) => long_lines.add(message),
                None => Some(message),
            };
            lines.extend(line.filter(|line| self.advance(line)));
        }
        lines
    }

    /// Advances the read position to a line. Returns false if the line was delivered before.
    fn advance(&mut self, line: &LogMessage) -> bool {
        let Some(at) = line.timestamp else { return true };
        let task = line.context.as_ref().map(|c| c.task_id.as_str()).unwrap_or_default();
        let moment = |t: &Timestamp| (t.seconds, t.nanos);
        if self.known.get(task).is_some_and(|last| moment(last) >= moment(&at)) {
            return false;
        }
        if self.read.len() < TASKS_REMEMBERED_MAX || self.read.contains_key(task) {
            self.read.insert(task.to_owned(), at);
        }
        true
    }

    fn take_unfinished(&mut self, node_id: Option<&str>) -> Vec<LogMessage> {
        self.long_lines.as_mut().map_or_default(|lines| lines.take_unfinished(node_id))
    }
}

/// Returns whether the error is transient, such as one during an election.
fn is_transient(status: &Status) -> bool {
    let transient = matches!(
        status.code(),
        Code::Unavailable | Code::Aborted | Code::Cancelled | Code::Unknown
    );
    transient && !Reason::IncompleteLogs.is_in(status)
}
