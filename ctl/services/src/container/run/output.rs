//! The output of a one-off task. The command attaches to the container before it starts, and so
//! gets every byte unchanged. Where the node has no `skepd`, it reads the log instead.

use std::{collections::HashMap, future::pending, io, pin::pin, time::Duration};

use skep_client::{
    backend::Backend,
    containers::{self, DETACH_KEYS, FrameReceiver, FrameSender},
    demux::Demux,
    log_stream::LogStream,
};
use skep_ctl_base::{console::Stream, errors::Failure};
use skep_proto::{
    log_notice::is_notice,
    skep::{ContainerCall, ContainerOperation as Operation},
    swarmkit::{LogMessage, LogSelector, LogSubscriptionOptions, Task},
};
use tokio::{
    signal::unix::{SignalKind, signal},
    time::{Instant, sleep},
};
use tonic::{Code, Status};

use super::job::{Job, has_run};
use crate::container::{
    broken,
    stdio::{Printer, send_stdin},
    terminal,
};

/// An engine takes the size only once the container runs, so it is sent until that works: often at
/// first, before a shell draws its prompt.
const RESIZE_RETRY_DELAY_MIN: Duration = Duration::from_millis(20);
const RESIZE_RETRY_DELAY_MAX: Duration = Duration::from_secs(2);

/// The way by which the output comes.
pub struct Output {
    backend: Backend,
    task_id: String,
    tty: bool,
    stdin: bool,
    attached: Option<(FrameSender, FrameReceiver)>,
}

impl Output {
    /// Attaches to the prepared task, if its node allows that.
    pub async fn open(
        job: &Job<'_>,
        task_id: &str,
        tty: bool,
        stdin: bool,
        is_stdin_asked: bool,
    ) -> Result<Output, Failure> {
        let backend = job.connection.backend();
        let query = format!("stream=1&stdout=1&stderr=1&stdin={stdin}&detachKeys={DETACH_KEYS}");
        let call = ContainerCall { query, ..ContainerCall::new(task_id, Operation::Attach) };
        let attach = async {
            let (sender, mut receiver) = containers::open(&backend, call).await?;
            receiver.success().await?;
            Ok::<_, Status>((sender, receiver))
        };
        let attached = match attach.await {
            Ok(attached) => Some(attached),
            // The node has no link, allows no access, or has an older `skepd`.
            Err(status)
                if !(stdin && is_stdin_asked)
                    && matches!(
                        status.code(),
                        Code::FailedPrecondition | Code::Unimplemented | Code::InvalidArgument
                    ) =>
            {
                if !Stream::Out.is_terminal() {
                    eprintln!(
                        "Note: skep cannot attach to tasks on this node, so the output comes from the task's log, which may change binary data"
                    );
                }
                None
            }
            Err(status) => return Err(broken("attach to the task".into(), status)),
        };
        Ok(Output { backend, task_id: task_id.to_owned(), tty, stdin, attached })
    }

    /// Returns whether the client is attached to the task, and so can send it input.
    pub fn is_attached(&self) -> bool {
        self.attached.is_some()
    }

    /// Prints all output, and returns the task as it has ended.
    pub async fn print(mut self, job: &Job<'_>, printer: &Printer) -> Result<Task, Failure> {
        let Some((sender, receiver)) = self.attached.take() else {
            return self.print_log(job, printer).await;
        };
        let mut copying = pin!(self.copy(receiver, printer));
        let task = tokio::select! {
            copied = &mut copying => {
                copied?;
                return job.ended().await;
            }
            task = job.ended() => task?,
            failure = send_stdin(sender.clone()), if self.stdin => return Err(failure),
            error = self.follow_terminal(), if self.tty => return Err(error.into()),
        };
        if has_run(&task) {
            // The reader of the output may be slow.
            tokio::select! {
                copied = copying => copied?,
                failure = job.keep() => return Err(failure),
            }
        }
        Ok(task)
    }

    async fn copy(&self, mut receiver: FrameReceiver, printer: &Printer) -> Result<(), Failure> {
        let mut demux = Demux::default();
        let failed = |status| broken("read the output of the task".into(), status);
        while let Some(mut data) = receiver.data().await.map_err(failed)? {
            if self.tty {
                printer.print(Stream::Out, data).await?;
                continue;
            }
            while let Some((stream, piece)) = demux.next(&mut data) {
                printer.print(stream.into(), piece).await?;
            }
        }
        Ok(())
    }

    /// Passes each size of the terminal on. Returns only if it cannot watch for changes.
    async fn follow_terminal(&self) -> io::Error {
        let mut resized = match signal(SignalKind::window_change()) {
            Ok(resized) => resized,
            Err(error) => return error,
        };
        let began = Instant::now();
        while let Some([rows, columns]) = terminal::size() {
            let query = format!("h={rows}&w={columns}");
            let call =
                ContainerCall { query, ..ContainerCall::new(&self.task_id, Operation::Resize) };
            if containers::ask(&self.backend, call).await.is_err() {
                let delay = began.elapsed() / 16;
                sleep(delay.clamp(RESIZE_RETRY_DELAY_MIN, RESIZE_RETRY_DELAY_MAX)).await;
            } else if resized.recv().await.is_none() {
                break;
            }
        }
        pending().await
    }

    /// A log that is followed has no end, so the rest is read when the task has ended.
    async fn print_log(&self, job: &Job<'_>, printer: &Printer) -> Result<Task, Failure> {
        let mut log = Log { output: self, printer, printed: HashMap::new() };
        let following = async {
            // Some log drivers cannot be read. The command continues, and the last read says so.
            match log.read(true).await {
                Err(Failure::Output(error)) => error,
                _ => pending().await,
            }
        };
        let task = tokio::select! {
            error = following => return Err(error.into()),
            task = job.ended() => task?,
        };
        if has_run(&task) {
            tokio::select! {
                read = log.read(false) => read?,
                failure = job.keep() => return Err(failure),
            }
        }
        Ok(task)
    }
}

/// The position of a message in its stream: its time, and its number among those of that time.
type Position = ((i64, i32), usize);

struct Log<'l> {
    output: &'l Output,
    printer: &'l Printer,
    /// The last message that was printed, for each stream.
    printed: HashMap<i32, Position>,
}

impl Log<'_> {
    /// Prints the messages that were not printed yet.
    async fn read(&mut self, follow: bool) -> Result<(), Failure> {
        let selector =
            LogSelector { task_ids: vec![self.output.task_id.clone()], ..Default::default() };
        let options = LogSubscriptionOptions { follow, ..Default::default() };
        let mut stream = LogStream::new(self.output.backend.clone(), selector, options).in_pieces();
        let mut read: HashMap<i32, Position> = HashMap::new();
        let failed = |status| Failure::call("read the log of the task")(status);
        while let Some(messages) = stream.next().await.map_err(failed)? {
            for message in messages.into_iter().filter(|message| !is_notice(message)) {
                let position = next_position(read.get(&message.stream), &message);
                read.insert(message.stream, position);
                if self.printed.get(&message.stream).is_none_or(|last| *last < position) {
                    self.printer.print(message.stream().into(), message.data).await?;
                    self.printed.insert(message.stream, position);
                }
            }
        }
        Ok(())
    }
}

/// Returns the position of a log message: its timestamp and a counter. The counter is needed
/// because the parts of a long line share a timestamp, and a clock may go back.
fn next_position(last: Option<&Position>, message: &LogMessage) -> Position {
    let time = message.timestamp.map_or((0, 0), |time| (time.seconds, time.nanos));
    match last {
        Some(&(last, count)) if time <= last => (last, count + 1),
        _ => (time, 0),
    }
}
