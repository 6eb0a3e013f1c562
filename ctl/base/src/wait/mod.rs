//! How every command waits: the timeout, progress lines, Ctrl-C, exit code 3, and outages of the
//! daemon or the leader.
//!
//! A command supplies only the poll, which reads the state once. The connection dials again by
//! itself, so a poll after an outage needs nothing special, except that it must reopen a stream.

#[cfg(test)]
mod tests;
mod transient;

use std::{future::pending, time::Duration};

use tokio::time::{Instant, sleep, sleep_until};
use tonic::{Code, Status};

pub use self::transient::is_transient;
use self::transient::is_transient_in_poll;
use crate::{console::interrupted, errors::Failure};

/// How long the daemon or the leader may be unavailable during a wait. Enough for a reboot.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(180);
/// An outage is mentioned when it has lasted for this time, and for this many attempts.
const OUTAGE_NOTE_DELAY: Duration = Duration::from_secs(2);
const OUTAGE_NOTE_ATTEMPTS: u32 = 3;
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// Most operations end at once, so the interval starts short, and grows with the time waited.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(50);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// The first poll gets this time even if the timeout is shorter, so that `--wait 0s` looks once.
const FIRST_POLL_TIMEOUT: Duration = Duration::from_secs(2);

/// The result of one poll.
#[derive(Debug)]
pub enum Progress<T> {
    /// The operation has ended.
    Done(T),
    /// The operation continues. The line is shown, unless it is empty or the same as the last one.
    Running(String),
    /// The operation continues. The poll itself blocks until the next change, so it is repeated at
    /// once.
    Streaming,
}

/// Why a wait ended before its operation finished.
#[derive(Debug)]
pub enum Stop {
    /// This timeout has expired.
    TimedOut(Duration),
    /// The user has pressed Ctrl-C.
    Interrupted,
    /// The poll has failed for good, or an outage has lasted too long.
    Failed(Failure),
}

/// The messages that a command prints when it stops waiting while its operation continues.
#[derive(Debug)]
pub struct Messages {
    /// The message for a timeout, such as "the rotation did not finish".
    pub timed_out: String,
    /// Tells the user how to check on the operation after a timeout.
    pub hint: String,
    /// The whole message for Ctrl-C.
    pub interrupted: String,
}

impl Stop {
    /// Converts the reason to the command's error. Its exit code is 3, unless the poll itself
    /// failed.
    pub fn into_failure(self, messages: Messages) -> Failure {
        let Messages { timed_out, hint, interrupted } = messages;
        match self {
            Stop::TimedOut(limit) => Failure::NotConverged { what: timed_out, limit, hint },
            Stop::Interrupted => Failure::Paused(interrupted),
            Stop::Failed(failure) => failure,
        }
    }
}

/// The wait of a command. Its timeout runs from its creation.
#[derive(Debug)]
pub struct Wait {
    timeout: Option<Duration>,
    default_timeout: Option<Duration>,
    is_quiet: bool,
    started: Instant,
    last_line: String,
}

impl Wait {
    /// Takes the values of `--wait` and `--quiet`.
    pub fn new(timeout: Option<Duration>, is_quiet: bool) -> Wait {
        let (started, last_line) = (Instant::now(), String::new());
        Wait { timeout, default_timeout: None, is_quiet, started, last_line }
    }

    /// Sets a timeout for when `--wait` is not given. It measures the operation, so it starts again
    /// after an outage, and with each call of [`poll`](Self::poll).
    #[must_use]
    pub fn with_default_timeout(self, timeout: Duration) -> Wait {
        Wait { default_timeout: self.timeout.is_none().then_some(timeout), ..self }
    }

    /// Repeats `poll` until it is done. Dropping the future of a poll must be safe.
    pub async fn until<T>(
        &mut self,
        messages: Messages,
        poll: impl AsyncFnMut() -> Result<Progress<T>, Failure>,
    ) -> Result<T, Failure> {
        self.poll(poll).await.map_err(|stop| stop.into_failure(messages))
    }

    /// Polls like [`until`](Self::until), but returns the reason for stopping, so that the caller
    /// can base its messages on what the polls have seen.
    pub async fn poll<T>(
        &mut self,
        poll: impl AsyncFnMut() -> Result<Progress<T>, Failure>,
    ) -> Result<T, Stop> {
        unless(interrupted(), self.repeat(is_transient_in_poll, poll)).await
    }

    /// Repeats a request through an outage, whatever the timeout. An attempt that has failed may
    /// have been carried out, so the request must be safe to repeat.
    pub async fn retry<T>(
        &self,
        mut request: impl AsyncFnMut() -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let mut wait = Wait::new(None, self.is_quiet);
        let attempts = wait.repeat(is_transient, async || request().await.map(Progress::Done));
        unless(interrupted(), attempts).await.map_err(|stop| match stop {
            Stop::Failed(failure) => failure,
            Stop::TimedOut(_) | Stop::Interrupted => {
                Failure::Paused("interrupted; the last request may have been carried out".into())
            }
        })
    }

    /// Pauses between two steps of a command that has a loop of its own, because it also prompts
    /// and writes.
    pub async fn pause(&self) -> Result<(), Stop> {
        let pause = async {
            sleep(POLL_INTERVAL_MAX).await;
            Ok(())
        };
        unless(interrupted(), pause).await
    }

    /// Fails if the timeout has expired.
    pub fn check_timeout(&self) -> Result<(), Stop> {
        let expired = self.timeout.filter(|timeout| self.started.elapsed() >= *timeout);
        expired.map_or(Ok(()), |timeout| Err(Stop::TimedOut(timeout)))
    }

    /// Starts the timeout again.
    pub fn restart(&mut self) {
        self.started = Instant::now();
        self.last_line.clear();
    }

    /// Prints a line of progress, unless it is empty or the same as the last one.
    pub fn show(&mut self, line: String) {
        if !self.is_quiet && !line.is_empty() && line != self.last_line {
            eprintln!("{line}");
            self.last_line = line;
        }
    }

    async fn repeat<T>(
        &mut self,
        is_retried: fn(Code) -> bool,
        mut poll: impl AsyncFnMut() -> Result<Progress<T>, Failure>,
    ) -> Result<T, Stop> {
        let began = Instant::now();
        let mut available_since = began;
        let mut outage: Option<Outage> = None;
        let mut earliest_timeout = began + FIRST_POLL_TIMEOUT;

        loop {
            let polled_at = Instant::now();
            let silent_since = outage.as_ref().map_or(polled_at, |outage| outage.since);
            let polled = tokio::select! {
                biased;
                polled = poll() => polled,
                timeout = self.expired(earliest_timeout) => return Err(Stop::TimedOut(timeout)),
                () = sleep_until(silent_since + OUTAGE_TIMEOUT) => {
                    return Err(give_up(&outage.map_or_else(no_answer, |outage| outage.error)));
                }
            };
            earliest_timeout = began;

            // Choose the delay: polls slow down as the wait grows longer, and transient errors are
            // retried until `OUTAGE_TIMEOUT`.
            let delay = match polled {
                Ok(Progress::Done(result)) => return Ok(result),
                Ok(progress) => {
                    if outage.take().is_some() {
                        available_since = Instant::now();
                    }
                    if let Some(timeout) = self.default_timeout
                        && available_since.elapsed() >= timeout
                    {
                        return Err(Stop::TimedOut(timeout));
                    }
                    if let Progress::Running(line) = progress {
                        self.show(line);
                        (began.elapsed() / 4).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX)
                    } else {
                        Duration::ZERO
                    }
                }
                Err(error) if error.code().is_some_and(is_retried) => {
                    if silent_since.elapsed() >= OUTAGE_TIMEOUT {
                        return Err(give_up(&error));
                    }
                    outage = Some(self.record(outage, silent_since, error));
                    RETRY_DELAY
                }
                Err(error) => return Err(Stop::Failed(error)),
            };

            self.check_timeout()?;
            if !delay.is_zero() {
                tokio::select! {
                    biased;
                    timeout = self.expired(began) => return Err(Stop::TimedOut(timeout)),
                    () = sleep(delay) => {}
                }
            }
        }
    }

    /// Adds a failed attempt to the outage, and mentions a long outage once.
    fn record(&mut self, outage: Option<Outage>, since: Instant, error: Failure) -> Outage {
        let (attempts, was_noted) =
            outage.map_or((1, false), |outage| (outage.attempts + 1, outage.is_noted));
        let is_noted = attempts >= OUTAGE_NOTE_ATTEMPTS && since.elapsed() >= OUTAGE_NOTE_DELAY;
        if is_noted && !was_noted {
            let limit = humantime::format_duration(OUTAGE_TIMEOUT);
            self.show(error.in_outage(&format!("retrying for up to {limit}")).to_string());
        }
        Outage { since, error, attempts, is_noted }
    }

    /// Resolves with the timeout when it has expired, but not before `earliest`.
    async fn expired(&self, earliest: Instant) -> Duration {
        let Some(timeout) = self.timeout else { return pending().await };
        let Some(deadline) = self.started.checked_add(timeout) else { return pending().await };
        sleep_until(deadline.max(earliest)).await;
        timeout
    }
}

/// A series of failed attempts.
struct Outage {
    since: Instant,
    /// The error of the last attempt.
    error: Failure,
    attempts: u32,
    is_noted: bool,
}

fn no_answer() -> Failure {
    Failure::call("wait")(Status::unavailable("the daemon does not answer"))
}

fn give_up(error: &Failure) -> Stop {
    let limit = humantime::format_duration(OUTAGE_TIMEOUT);
    Stop::Failed(error.in_outage(&format!("gave up after {limit}, but the operation may continue")))
}

async fn unless<T>(
    interruption: impl Future<Output = ()>,
    waiting: impl Future<Output = Result<T, Stop>>,
) -> Result<T, Stop> {
    tokio::select! {
        biased;
        () = interruption => Err(Stop::Interrupted),
        result = waiting => result,
    }
}
