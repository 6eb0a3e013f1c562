//! What tasks write, each line once, also when the leader is lost in the middle.

use std::{collections::HashMap, time::Duration};

use skep_proto::{
    log_notice::is_notice,
    prost_types::Timestamp,
    swarmkit::{
        LogMessage, LogSelector, LogSubscriptionOptions, SubscribeLogsMessage, SubscribeLogsRequest,
    },
};
use tokio::time::{Instant, sleep};
use tonic::{Code, Status, Streaming};

use crate::backend::Backend;

/// How the managers begin what they say of logs that are not all there.
pub const INCOMPLETE: &str = "warning: incomplete log stream.";
/// Pause before logs that are followed are asked for again, after the leader was lost.
const AGAIN: Duration = Duration::from_millis(500);
/// Timeout for a new leader: longer than an election.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// More tasks than a service of ours has; beyond it lines may come twice after an interruption.
const TASKS_REMEMBERED_MAX: usize = 1_000_000;

/// How far each task's log has been read.
type Read = HashMap<String, Timestamp>;

/// The logs of a service or a task.
pub struct LogStream {
    backend: Backend,
    selector: LogSelector,
    options: LogSubscriptionOptions,
    stream: Option<Streaming<SubscribeLogsMessage>>,
    read: Read,
    /// What was read before an interruption. It comes again, and is left out.
    known: Read,
    lost_at: Option<Instant>,
}

impl LogStream {
    /// Asks for nothing yet.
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
            read: Read::new(),
            known: Read::new(),
            lost_at: None,
        }
    }

    /// The next lines; nothing after the last ones. An error is final.
    pub async fn next(&mut self) -> Result<Option<Vec<LogMessage>>, Status> {
        loop {
            let status = match &mut self.stream {
                None => match self.subscribe().await {
                    Ok(stream) => {
                        self.stream = Some(stream);
                        self.lost_at = None;
                        self.known.clone_from(&self.read);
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
            self.stream = None;
            let lost_at = *self.lost_at.get_or_insert_with(Instant::now);
            if !self.options.follow || !is_passing(&status) || lost_at.elapsed() >= SILENCE_MAX {
                return Err(status);
            }
            sleep(AGAIN).await;
        }
    }

    async fn subscribe(&self) -> Result<Streaming<SubscribeLogsMessage>, Status> {
        let mut options = self.options.clone();
        // After an interruption it goes on from the task that was read least far.
        if let Some(read) = self.read.values().min_by_key(|t| (t.seconds, t.nanos)) {
            options.since = Some(*read);
            options.tail = 0;
        }
        let request =
            SubscribeLogsRequest { selector: Some(self.selector.clone()), options: Some(options) };
        // No deadline: logs may take as long as they are.
        Ok(self.backend.logs().subscribe_logs(request).await?.into_inner())
    }

    fn unread(&mut self, mut lines: Vec<LogMessage>) -> Vec<LogMessage> {
        lines.retain(|line| {
            if is_notice(line) {
                // What a node said before comes again when it is back.
                self.known.clone_from(&self.read);
                return true;
            }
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
        });
        lines
    }
}

/// Whether it is worth asking again: there is no leader for a moment.
fn is_passing(status: &Status) -> bool {
    let passing = matches!(
        status.code(),
        Code::Unavailable | Code::Aborted | Code::Cancelled | Code::Unknown
    );
    passing && !status.message().contains(INCOMPLETE)
}
