//! Background activities that keep failing, as findings and metrics show them.
//!
//! A loop that retries logs each failure as a warning or an error with the field
//! `failing = "ACTIVITY"`, and with `subject` if it concerns one of many peers. It needs no other
//! connection to this module. An activity counts as failing from its third failure until the next
//! one is overdue.

use std::{
    collections::BTreeMap,
    fmt::{self, Write as _},
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use skep_proto::skep::RepeatedFailure;
use tracing::{
    Event, Subscriber,
    field::{Field, Visit},
};
use tracing_subscriber::{Layer, layer::Context};

/// Fewer failures, or a shorter series, are normal around an election.
const FAILURES_MIN: u64 = 3;
const DURATION_MIN: Duration = Duration::from_secs(4);
/// No loop waits longer before its first retry.
const FIRST_RETRY_MAX: Duration = Duration::from_secs(150);
/// A retry is overdue after twice the last delay and this much: nodes retry after a random time of
/// up to 8 s.
const RETRY_MARGIN: Duration = Duration::from_secs(10);
/// Subjects that are remembered for each activity.
const SUBJECTS_MAX: usize = 100;
const TEXT_CHARS_MAX: usize = 500;

/// There is one log for each process.
static FAILURES: Mutex<Failures> = Mutex::new(Failures(BTreeMap::new()));

/// The activities that keep failing.
pub fn current() -> Vec<RepeatedFailure> {
    FAILURES.lock().current(Instant::now())
}

/// By activity and subject.
struct Failures(BTreeMap<String, BTreeMap<String, Series>>);

struct Series {
    first: Instant,
    last: Instant,
    /// The series ends unless the activity fails again by then.
    until: Instant,
    count: u64,
    text: String,
}

impl Failures {
    fn record(&mut self, activity: String, subject: String, text: String, now: Instant) {
        let subjects = self.0.entry(activity).or_default();
        subjects.retain(|_, series| now <= series.until);
        if let Some(series) = subjects.get_mut(&subject) {
            series.until = now + 2 * (now - series.last) + RETRY_MARGIN;
            (series.last, series.count, series.text) = (now, series.count + 1, text);
        } else if subjects.len() < SUBJECTS_MAX {
            subjects.insert(
                subject,
                Series { first: now, last: now, until: now + FIRST_RETRY_MAX, count: 1, text },
            );
        }
    }

    fn current(&self, now: Instant) -> Vec<RepeatedFailure> {
        let all = self
            .0
            .iter()
            .flat_map(|(activity, subjects)| subjects.iter().map(move |own| (activity, own)));
        all.filter(|(_, (_, series))| {
            now <= series.until
                && series.count >= FAILURES_MIN
                && series.last - series.first >= DURATION_MIN
        })
        .map(|(activity, (subject, series))| RepeatedFailure {
            activity: activity.clone(),
            subject: subject.clone(),
            count: series.count,
            seconds: (now - series.first).as_secs(),
            text: series.text.clone(),
        })
        .collect()
    }
}

/// Records the events that have the field `failing`.
pub struct FailureLayer;

impl<S: Subscriber> Layer<S> for FailureLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if event.metadata().fields().field("failing").is_none() {
            return;
        }
        let mut fields = Fields::default();
        event.record(&mut fields);
        let text =
            fields.message.chars().chain(fields.details.chars()).take(TEXT_CHARS_MAX).collect();
        FAILURES.lock().record(fields.activity, fields.subject, text, Instant::now());
    }
}

#[derive(Default)]
struct Fields {
    activity: String,
    subject: String,
    message: String,
    details: String,
}

impl Visit for Fields {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.record_debug(field, &format_args!("{value}"));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        // Writing to a string cannot fail.
        let _ = match field.name() {
            "failing" => write!(self.activity, "{value:?}"),
            "subject" => write!(self.subject, "{value:?}"),
            "message" => write!(self.message, "{value:?}"),
            name => write!(self.details, "; {name}: {value:?}"),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_activity_fails_from_its_third_failure_until_the_next_one_is_overdue() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        for (times, now, is_failing) in [
            (&[0, 60][..], 61, false),
            (&[0, 60, 120], 250, true),
            (&[0, 60, 120], 251, false),
            (&[0, 1, 2], 3, false),
            (&[0, 2, 4, 8, 16, 32], 70, true),
            (&[0, 2, 4, 100], 101, false),
            (&[0, 200, 400], 401, false),
        ] {
            let mut failures = Failures(BTreeMap::new());
            for time in times {
                failures.record("backup".into(), String::new(), "disk full".into(), at(*time));
            }
            assert_eq!(!failures.current(at(now)).is_empty(), is_failing, "{times:?} at {now}");
        }
    }
}
