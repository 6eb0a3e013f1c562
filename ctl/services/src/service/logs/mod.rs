//! `skep service logs`: what containers wrote, from all nodes that have it.
//!
//! A part that cannot be had (its node is down, its task has no node) is named on the standard
//! error when everything else is printed, and the command then ends with exit code 1: a script must
//! not take a part for the whole.

mod label;

use std::{
    io::{self, Write as _},
    time::SystemTime,
};

use skep_client::{
    backend::Backend,
    log_stream::{INCOMPLETE, LogStream},
};
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    name_arg::NameArg,
    session::Session,
};
use skep_docker_json::time_arg::{self, TimeArg};
use skep_input::InvalidValue;
use skep_proto::{
    log_notice::is_notice,
    swarmkit::{LogMessage, LogSelector, LogStream as LogStreamKind, LogSubscriptionOptions},
};
use tonic::Status;

use self::label::{Labels, Style};
use super::{Subject, runs, subject};

/// Fetch the logs of a service or task
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep service logs --tail 100 --follow web
  skep service logs --since 10m --timestamps web")]
pub struct Logs {
    #[command(flatten)]
    options: LogOptions,
    /// Show only this run of a scheduled job; see 'skep service runs SERVICE'
    #[arg(long, value_name = "NUMBER")]
    run: Option<u64>,
    /// Service (ID, ID prefix or name) or task (ID or ID prefix)
    #[arg(value_name = "SERVICE|TASK", add = NameArg::SERVICE_OR_TASK)]
    subject: String,
}

const ORIGIN: &str = "Origin of lines";

/// The options of commands that print logs.
#[derive(Debug, clap::Args)]
pub struct LogOptions {
    /// Show extra details provided to the log driver
    #[arg(long)]
    details: bool,
    /// Follow log output
    #[arg(short, long)]
    follow: bool,
    /// Show IDs of services and nodes instead of names
    #[arg(long, help_heading = ORIGIN)]
    no_resolve: bool,
    /// Do not show task IDs
    #[arg(long, help_heading = ORIGIN)]
    no_task_ids: bool,
    /// Do not truncate task IDs
    #[arg(long, help_heading = ORIGIN)]
    no_trunc: bool,
    /// Show the lines without their origin
    #[arg(long, alias = "no-log-prefix", help_heading = ORIGIN)]
    raw: bool,
    /// Show lines since a time (2026-01-02T15:04:05Z) or duration (10m)
    #[arg(long, value_name = "TIME", value_parser = time_arg::parse)]
    since: Option<TimeArg>,
    /// Show lines before a time or duration
    #[arg(long, value_name = "TIME", value_parser = time_arg::parse, conflicts_with = "follow")]
    until: Option<TimeArg>,
    /// Number of lines to show from the end of the log of each task, or 'all'
    #[arg(short = 'n', long, value_name = "NUMBER", default_value = "all", value_parser = tail)]
    tail: i64,
    /// Show timestamps
    #[arg(short, long)]
    timestamps: bool,
    /// Whether the containers' standard error goes to standard output too.
    #[arg(skip)]
    merges_streams: bool,
}

impl Logs {
    /// Prints the logs as they come.
    pub(crate) async fn run(self, session: Session) -> Result<(), Failure> {
        let connection = session.connection;
        let mut selector = LogSelector::default();
        let service_id = match subject(&connection, &self.subject).await? {
            Subject::Service(service) => {
                match self.run {
                    Some(number) => {
                        selector.task_ids = runs::task_ids(&connection, &service, number).await?
                    }
                    None => selector.service_ids.push(service.id.clone()),
                }
                service.id
            }
            Subject::Task(_) if self.run.is_some() => {
                return Err(Failure::Usage("--run needs a service, not a task".into()));
            }
            Subject::Task(task) => {
                selector.task_ids.push(task.id);
                task.service_id
            }
        };
        self.options.show(&connection, selector, vec![service_id], &self.subject).await
    }
}

impl LogOptions {
    /// Prints the logs of several services on standard output, as Compose does. `name` stands for
    /// them in errors.
    pub async fn show_services(
        mut self,
        connection: &Connection,
        service_ids: Vec<String>,
        name: &str,
    ) -> Result<(), Failure> {
        self.merges_streams = true;
        let selector = LogSelector { service_ids: service_ids.clone(), ..Default::default() };
        self.show(connection, selector, service_ids, name).await
    }

    async fn show(
        &self,
        connection: &Connection,
        selector: LogSelector,
        service_ids: Vec<String>,
        name: &str,
    ) -> Result<(), Failure> {
        let style = Style {
            with_ids: !self.no_task_ids,
            whole_ids: self.no_trunc,
            resolved: !self.no_resolve,
        };
        let mut labels =
            if self.raw { None } else { Some(Labels::new(connection, service_ids, style).await?) };
        let options = LogSubscriptionOptions {
            streams: Vec::new(),
            follow: self.follow,
            tail: self.tail,
            since: self.since.map(|since| since.timestamp(SystemTime::now())),
        };
        // The protocol has no such limit, so the nodes send the later lines too.
        let until = self.until.map(|until| until.timestamp(SystemTime::now()));
        let until = until.map(|until| (until.seconds, until.nanos));
        let mut stream = LogStream::new(Backend::new(connection.channel()), selector, options);
        loop {
            match stream.next().await {
                Ok(Some(mut messages)) => {
                    messages.retain(|message| is_notice(message) || !is_after(message, until));
                    self.print(&messages, &mut labels).await?;
                }
                Ok(None) => return Ok(()),
                Err(status) => return Err(failure(name, status, &labels)),
            }
        }
    }

    async fn print(
        &self,
        messages: &[LogMessage],
        labels: &mut Option<Labels>,
    ) -> Result<(), Failure> {
        let (mut out, mut err) = (Vec::new(), Vec::new());
        for message in messages {
            if is_notice(message) {
                let text = one_line(&String::from_utf8_lossy(&message.data));
                err.extend(format!("Warning: {}\n", with_names(&text, labels)).bytes());
                continue;
            }
            let label = match labels {
                Some(labels) => labels.of(message).await,
                None => String::new(),
            };
            let to = match message.stream() {
                LogStreamKind::Stderr if !self.merges_streams => &mut err,
                _ => &mut out,
            };
            self.write(message, &label, to);
        }
        io::stdout().lock().write_all(&out)?;
        io::stdout().lock().flush()?;
        // Standard error may be closed.
        let _ = io::stderr().lock().write_all(&err);
        Ok(())
    }

    fn write(&self, message: &LogMessage, label: &str, to: &mut Vec<u8>) {
        if let (true, Some(at)) = (self.timestamps, &message.timestamp) {
            to.extend(format!("{at} ").bytes());
        }
        to.extend(label.bytes());
        if self.details && !message.attrs.is_empty() {
            let pairs: Vec<String> =
                message.attrs.iter().map(|a| format!("{}={}", a.key, a.value)).collect();
            to.extend(format!("{} ", pairs.join(",")).bytes());
        }
        to.extend(message.data.strip_suffix(b"\n").unwrap_or(&message.data));
        to.push(b'\n');
    }
}

/// `limit` has seconds and nanoseconds.
fn is_after(message: &LogMessage, limit: Option<(i64, i32)>) -> bool {
    let (Some(at), Some(limit)) = (message.timestamp, limit) else { return false };
    (at.seconds, at.nanos) > limit
}

fn failure(name: &str, status: Status, labels: &Option<Labels>) -> Failure {
    match status.message().split_once(INCOMPLETE) {
        Some((_, why)) => {
            let why = one_line(why);
            let begin = "some logs could not be retrieved for the following reasons:";
            let why = with_names(why.trim_start_matches(begin).trim(), labels);
            Failure::IncompleteLogs { name: name.to_owned(), why }
        }
        None => Failure::call(format!("read the logs of {name}"))(status),
    }
}

/// Replaces the node IDs in a message of the managers with names, if log lines show names.
fn with_names(text: &str, labels: &Option<Labels>) -> String {
    labels.as_ref().map_or_else(|| text.to_owned(), |labels| labels.with_names(text))
}

/// Parses `--tail` into the API's encoding, which counts from the end with negative numbers: -1 is
/// no line, -2 the last line, and 0 all lines.
fn tail(text: &str) -> Result<i64, InvalidValue> {
    if text == "all" {
        return Ok(0);
    }
    let count: Option<i64> = text.parse().ok().filter(|count| *count >= 0);
    count
        .map(|count| -count - 1)
        .ok_or_else(|| InvalidValue::new("write a number of lines, or all"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tail_is_counted_from_the_end() {
        assert_eq!((tail("all"), tail("0"), tail("10")), (Ok(0), Ok(-1), Ok(-11)));
        assert!(tail("-1").is_err() && tail("x").is_err());
    }
}
