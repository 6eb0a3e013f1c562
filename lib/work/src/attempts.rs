//! Logs and records how the attempts of one loop went.

use std::{
    fmt::Display,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use tokio::time::Instant;
use tracing::{debug, warn};

use crate::{
    Activity,
    failures::{self, Reporter, Source},
};

/// The minimum interval between two log lines for the same error.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

static NEXT_NUMBER: AtomicU64 = AtomicU64::new(0);

/// Why an attempt has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    message: &'static str,
    error: String,
    pub(crate) delay_min: Duration,
}

impl Failure {
    /// `message` is the text of the log line, such as "cannot notify".
    pub fn new(message: &'static str, error: impl Display) -> Failure {
        Failure { message, error: error.to_string(), delay_min: Duration::ZERO }
    }

    /// Delays the retry by at least this time, as `Retry-After` does. The caller bounds it.
    pub fn retry_after(self, delay_min: Duration) -> Failure {
        Failure { delay_min, ..self }
    }
}

/// The attempts of an activity for one subject. Their failures stay in the record until a success,
/// or until this is dropped.
pub struct Attempts {
    activity: Activity,
    source: Source,
    failing_since: Option<Instant>,
    last_logged: Option<(Instant, Failure)>,
}

impl Attempts {
    /// The target of its log lines. They are recorded already.
    pub const LOG_TARGET: &str = module_path!();

    /// `subject` names the object or peer, or is empty.
    pub fn new(activity: Activity, subject: String) -> Attempts {
        let reporter = Reporter::Attempts(NEXT_NUMBER.fetch_add(1, Ordering::Relaxed));
        let source = Source { subject, reporter };
        Attempts { activity, source, failing_since: None, last_logged: None }
    }

    /// Logs and records a failure.
    pub fn failed(&mut self, failure: Failure) {
        let Failure { message, error, .. } = &failure;
        let subject = Some(self.source.subject.as_str()).filter(|subject| !subject.is_empty());
        let failing_since = self.failing_since.get_or_insert_with(Instant::now);
        if failing_since.elapsed() < self.activity.grace_period() {
            debug!(subject, %error, "{message}");
            return;
        }
        failures::add(self.activity, self.source.clone(), &format!("{message}; error: {error}"));
        let is_repeated =
            |(at, last): &(Instant, Failure)| at.elapsed() < LOG_INTERVAL && *last == failure;
        if !self.last_logged.as_ref().is_some_and(is_repeated) {
            warn!(failing = self.activity.id(), subject, %error, "{message}");
            self.last_logged = Some((Instant::now(), failure));
        }
    }

    /// Ends the failures. Call it only if the work is done, or no longer needed.
    pub fn succeeded(&mut self) {
        if self.failing_since.take().is_some() {
            failures::end(self.activity, &self.source);
        }
    }

    /// Ends an attempt that had several parts. It has failed if any of them has.
    pub fn ended<E: Display>(&mut self, message: &'static str, parts: Vec<Result<(), E>>) {
        match parts.into_iter().find_map(Result::err) {
            Some(error) => self.failed(Failure::new(message, error)),
            None => self.succeeded(),
        }
    }

    /// Whether the last attempt has failed.
    pub fn has_failed(&self) -> bool {
        self.failing_since.is_some()
    }
}

impl Drop for Attempts {
    fn drop(&mut self) {
        self.succeeded();
    }
}
