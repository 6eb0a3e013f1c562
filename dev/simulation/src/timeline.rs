//! The timeline of a history: operations, faults, changes of the store and the logs of all
//! machines, in virtual time.

use std::{
    fmt::{self, Display, Write as _},
    hash::{DefaultHasher, Hasher as _},
    io::Write as _,
    sync::LazyLock,
    time::Duration,
};

use parking_lot::Mutex;
use tracing::{Event, Subscriber, field::Field};
use tracing_subscriber::{
    Layer,
    filter::{Targets, filter_fn},
    layer::{Context, SubscriberExt as _},
    util::SubscriberInitExt as _,
};

#[derive(Default)]
struct Timeline {
    now: Duration,
    /// The machine that runs.
    host: String,
    hasher: DefaultHasher,
    is_printed: bool,
    is_stopped: bool,
    /// The first panic. Tokio catches those of tasks.
    panic: Option<String>,
}

static TIMELINE: LazyLock<Mutex<Timeline>> = LazyLock::new(Mutex::default);

/// Collects the log events and panics of this process.
pub fn start(filter: Targets, is_printed: bool) -> anyhow::Result<()> {
    TIMELINE.lock().is_printed = is_printed;
    // Spans create hash maps. That changes the keys of all later ones, and so the history would
    // depend on the filter.
    let events = filter_fn(|metadata| metadata.is_event());
    tracing_subscriber::registry().with(LogEvents).with(filter).with(events).try_init()?;
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print(panic);
        if let Some(mut timeline) = TIMELINE.try_lock() {
            timeline.panic.get_or_insert(panic.to_string());
        }
    }));
    Ok(())
}

/// The virtual time since the start.
pub fn now() -> Duration {
    TIMELINE.lock().now
}

/// A hash of all lines so far.
pub fn fingerprint() -> u64 {
    TIMELINE.lock().hasher.finish()
}

pub(crate) fn set_now(now: Duration) {
    TIMELINE.lock().now = now;
}

/// Log events belong to this machine from now on.
pub(crate) fn set_host(name: &str) {
    name.clone_into(&mut TIMELINE.lock().host);
}

/// Ignores all further lines.
pub(crate) fn stop() {
    TIMELINE.lock().is_stopped = true;
}

pub(crate) fn take_panic() -> Option<String> {
    TIMELINE.lock().panic.take()
}

/// Adds a line.
pub(crate) fn record(source: &str, text: impl Display) {
    let line = format!("{:8.3} {source:<9} {text}\n", now().as_secs_f64());
    let mut timeline = TIMELINE.lock();
    if timeline.is_stopped {
        return;
    }
    timeline.hasher.write(line.as_bytes());
    // A reader such as `head` may have gone.
    timeline.is_printed =
        timeline.is_printed && std::io::stdout().write_all(line.as_bytes()).is_ok();
}

struct LogEvents;

impl<S: Subscriber> Layer<S> for LogEvents {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut text = event.metadata().level().to_string();
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            let _ = match field.name() {
                "message" => write!(text, " {value:?}"),
                // The limit of open files is that of the real machine.
                "limit" => Ok(()),
                name => write!(text, " {name}={value:?}"),
            };
        });
        let host = TIMELINE.lock().host.clone();
        record(&host, text);
    }
}
