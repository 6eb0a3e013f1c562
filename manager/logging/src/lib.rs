//! Writes log lines to standard error, as text or JSON. A separate thread writes them, so that a
//! stalled reader blocks nothing.

#![forbid(unsafe_code)]

pub mod failures;
pub mod recent;

use std::{io::IsTerminal as _, time::Duration};

use skep_work::Activity;
use tracing_appender::non_blocking::{ErrorCounter, NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::{
    EnvFilter, Layer as _,
    filter::LevelFilter,
    fmt::{self, writer::MakeWriterExt as _},
    layer::SubscriberExt as _,
    util::{SubscriberInitExt as _, TryInitError},
};

/// Maximum lines queued for standard error. Further ones are dropped.
const QUEUED_LINES_MAX: usize = 16_384;
const DROP_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum LogFormat {
    /// For people.
    Text,
    /// One JSON object a line.
    Json,
}

/// Why the logger was not installed.
#[derive(Debug, thiserror::Error)]
pub enum LoggerError {
    /// The value of `--log-level` is wrong.
    #[error(
        "--log-level {0:?} is not understood: use error, warn, info, debug or trace, also per module as in \
         info,skep_raft=debug"
    )]
    InvalidLevel(String),
    /// The process already has a logger.
    #[error("the logger cannot be installed: {0}")]
    AlreadyInstalled(#[from] TryInitError),
}

/// The installed logger. Dropping it writes the queued lines, for at most a second.
pub struct Logger {
    dropped: ErrorCounter,
    _flush: WorkerGuard,
}

impl Logger {
    /// Reports dropped lines. Never returns.
    pub fn report_drops(&self) -> impl Future<Output = ()> + use<> {
        let counter = self.dropped.clone();
        async move {
            let mut reported = 0;
            loop {
                tokio::time::sleep(DROP_CHECK_INTERVAL).await;
                let dropped = counter.dropped_lines();
                if dropped > reported {
                    tracing::warn!(
                        failing = Activity::Logging.id(),
                        lines = dropped - reported,
                        "log lines were dropped, because standard error is not read"
                    );
                    reported = dropped;
                }
            }
        }
    }
}

/// Installs the logger. Fails if the level is invalid.
pub fn install(format: LogFormat, level: &str) -> Result<Logger, LoggerError> {
    let refused = || LoggerError::InvalidLevel(level.to_owned());
    let directives = directives(level).ok_or_else(refused)?;
    let filter = EnvFilter::try_new(directives).map_err(|_| refused())?;
    let queue =
        NonBlockingBuilder::default().buffered_lines_limit(QUEUED_LINES_MAX).thread_name("logger");
    let (stderr, flush) = queue.finish(std::io::stderr());
    let logger = Logger { dropped: stderr.error_counter(), _flush: flush };
    let lines = fmt::layer().with_writer(stderr.and(recent::RecentLines));
    let lines = match format {
        // Colours only on a terminal.
        LogFormat::Text => lines.with_ansi(std::io::stderr().is_terminal()).boxed(),
        LogFormat::Json => lines.json().boxed(),
    };
    tracing_subscriber::registry()
        .with(lines.with_filter(filter))
        .with(failures::FailureLayer.with_filter(LevelFilter::WARN))
        .try_init()?;
    skep_work::failures::record_in_process();
    Ok(logger)
}

/// Translates the level option for the filter, which would take any unknown word for a module name
/// and then log only that module.
fn directives(text: &str) -> Option<String> {
    let level = |word: &str| {
        Some(match word.trim().to_ascii_lowercase().as_str() {
            "off" | "none" => "off",
            "error" | "err" | "fatal" | "critical" | "1" => "error",
            "warn" | "warning" | "2" => "warn",
            "info" | "notice" | "3" => "info",
            "debug" | "4" => "debug",
            "trace" | "5" => "trace",
            _ => return None,
        })
    };
    // Errors are logged by default, even if only a module is named.
    let mut directives = vec!["error".to_owned()];
    for given in text.split(',').map(str::trim).filter(|given| !given.is_empty()) {
        match given.rsplit_once('=') {
            Some((module, of)) if !module.contains('[') => {
                directives.push(format!("{}={}", module.trim(), level(of)?));
            }
            _ if given.contains('[') => directives.push(given.to_owned()),
            _ => match level(given) {
                Some(level) => directives.push(level.to_owned()),
                None if given.contains(['_', ':']) => directives.push(format!("{given}=trace")),
                None => return None,
            },
        }
    }
    (directives.len() > 1).then(|| directives.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_log_levels_are_accepted() {
        for (typed, expected) in [
            ("info", "error,info"),
            ("warning", "error,warn"),
            ("WARN", "error,warn"),
            ("info, skep_raft=Debug", "error,info,skep_raft=debug"),
            ("skep_raft=debug", "error,skep_raft=debug"),
            ("info,skep_raft", "error,info,skep_raft=trace"),
            ("off", "error,off"),
        ] {
            assert_eq!(directives(typed).as_deref(), Some(expected), "{typed}");
            assert!(EnvFilter::try_new(expected).is_ok());
        }
        for typed in ["verbose", "informations", "", ",", "skep_raft=loud", "info;debug"] {
            assert_eq!(directives(typed), None, "{typed}");
        }
    }
}
