//! The last log lines of a task that has made a deployment fail. They usually name the cause.

use std::{
    collections::VecDeque,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use skep_client::log_stream::LogStream;
use skep_ctl_base::{connect::Connection, errors::one_line};
use skep_objects::{
    names,
    task::{
        created_at, is_of_job, state,
        task_end::{has_exited, status_time},
    },
};
use skep_proto::{
    log_notice::is_notice,
    prost_types::Timestamp,
    swarmkit::{
        LogSelector, LogSubscriptionOptions, Service, Task, TaskState, list_tasks_request::Filters,
    },
};
use tokio::time::timeout;

use crate::task;

const LINES_MAX: usize = 20;
const LINE_CHARS_MAX: usize = 500;
/// The error of the command does not wait longer for a node.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The end of a task's log.
pub struct LastLines {
    name: String,
    lines: VecDeque<String>,
}

/// Prints the result of [`LastLines::read`], if there is one.
pub async fn print_last_lines(
    connection: &Connection,
    service: &Service,
    since: Option<Timestamp>,
) {
    LastLines::read(connection, service, since).await.inspect(LastLines::print);
}

impl LastLines {
    /// Reads those of the service's last task that has exited with its current spec, or `since` the
    /// deployment began. `None` also if the managers do not give the log to this user.
    pub async fn read(
        connection: &Connection,
        service: &Service,
        since: Option<Timestamp>,
    ) -> Option<LastLines> {
        let since = since.and_then(|time| SystemTime::try_from(time).ok()).unwrap_or(UNIX_EPOCH);
        let (mut name, mut lines) = (String::new(), VecDeque::new());
        let read = async {
            let task = last_exited(connection, service, since).await?;
            name = format!("{} (task {})", names::service(service), task.id);
            let selector = LogSelector { task_ids: vec![task.id], ..Default::default() };
            // On the wire, the last n lines are -n - 1.
            let options =
                LogSubscriptionOptions { tail: -(LINES_MAX as i64) - 1, ..Default::default() };
            let mut stream = LogStream::new(connection.backend(), selector, options);
            while let Some(messages) = stream.next().await.ok()? {
                for message in messages.iter().filter(|message| !is_notice(message)) {
                    lines.push_back(harmless(&message.data));
                    lines.drain(..lines.len().saturating_sub(LINES_MAX));
                }
            }
            Some(())
        };
        // The lines that arrived before a timeout are still worth showing.
        let _ = timeout(TIMEOUT, read).await;
        (!lines.is_empty()).then_some(LastLines { name, lines })
    }

    /// Whether a line has this host name as a whole word.
    pub fn mention(&self, name: &str) -> bool {
        let is_separator = |c: char| !c.is_alphanumeric() && !matches!(c, '-' | '_' | '.');
        let mut words = self.lines.iter().flat_map(|line| line.split(is_separator));
        words.any(|word| word.trim_end_matches('.') == name)
    }

    /// Prints them on standard error.
    pub fn print(&self) {
        eprintln!("Last output of {}:", one_line(&self.name));
        self.lines.iter().for_each(|line| eprintln!("  | {line}"));
    }
}

async fn last_exited(
    connection: &Connection,
    service: &Service,
    since: SystemTime,
) -> Option<Task> {
    let filters = Filters { service_ids: vec![service.id.clone()], ..Default::default() };
    let is_cause = |task: &Task| {
        let has_failed = match TaskState::try_from(state(task)) {
            Ok(TaskState::Failed) => true,
            Ok(TaskState::Complete) => !is_of_job(task),
            _ => false,
        };
        has_failed
            && has_exited(task)
            && (task.spec_version == service.spec_version || status_time(task) >= since)
    };
    task::list(connection, filters).await.ok()?.into_iter().filter(is_cause).max_by_key(created_at)
}

/// A line that cannot move the cursor, or start another line. It keeps its indentation.
fn harmless(data: &[u8]) -> String {
    let text = String::from_utf8_lossy(data);
    let mut chars = text.trim_end().chars().map(|c| if c.is_control() { ' ' } else { c });
    let line: String = chars.by_ref().take(LINE_CHARS_MAX).collect();
    if chars.next().is_some() { line + "…" } else { line }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_short_and_has_no_control_characters() {
        assert_eq!(harmless(b"  at \x1b[2Jmain\r::error\xff\n"), "  at  [2Jmain ::error\u{fffd}");
        assert_eq!(harmless(&[b'x'; 9000]).chars().count(), LINE_CHARS_MAX + 1);
    }
}
