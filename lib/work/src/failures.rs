//! The record of activities that keep failing.
//!
//! An activity counts as failing from its third failure in a row. If it reports through
//! [`Attempts`](crate::Attempts), that lasts until its first success. Other loops only log their
//! failures, with the field `failing = ACTIVITY.id()`, and with `subject` if they concern one of
//! many peers. Those failures end with [`Activity::succeeded`], or when the next one is overdue.
//!
//! Nothing is recorded until a program asks for it, so that the managers of a simulation, which
//! share a process, stay independent.

use std::{cell::RefCell, collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::Activity;

/// Fewer failures, or a shorter series, are normal around an election.
const FAILURES_MIN: u64 = 3;
const DURATION_MIN: Duration = Duration::from_secs(4);
/// No loop that only logs waits longer before its first retry.
const FIRST_RETRY_MAX: Duration = Duration::from_secs(150);
/// A retry is overdue after twice the last delay and this much: nodes retry after a random time of
/// up to 8 s.
const RETRY_MARGIN: Duration = Duration::from_secs(10);
/// Subjects that are remembered for each activity.
const SUBJECTS_MAX: usize = 100;
const TEXT_CHARS_MAX: usize = 500;

static OF_PROCESS: Mutex<Option<Record>> = Mutex::new(None);

thread_local! {
    static OF_THREAD: RefCell<Option<Record>> = const { RefCell::new(None) };
}

/// An activity that keeps failing for one subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failing {
    /// The activity that fails.
    pub activity: Activity,
    /// The object or peer that it fails for, or empty.
    pub subject: String,
    /// Failures in a row.
    pub count: u64,
    /// The time since the first of them.
    pub duration: Duration,
    /// The last error.
    pub text: String,
}

/// Starts to record the failures of this process.
pub fn record_in_process() {
    OF_PROCESS.lock().get_or_insert_default();
}

/// Starts a separate record for this thread, for a test with a runtime of one thread.
pub fn record_in_thread() {
    OF_THREAD.set(Some(Record::default()));
}

/// Returns the activities that keep failing.
pub fn current() -> Vec<Failing> {
    with_record(|record| record.current(Instant::now())).unwrap_or_default()
}

/// Records a log line that has the field `failing`.
pub fn add_logged(activity: Activity, subject: String, text: &str) {
    add(activity, Source { subject, reporter: Reporter::Log }, text);
}

impl Activity {
    /// Ends the failures that this activity has logged without a subject.
    pub fn succeeded(self) {
        end(self, &Source { subject: String::new(), reporter: Reporter::Log });
    }
}

/// Where a series of failures comes from.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Source {
    pub subject: String,
    pub reporter: Reporter,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reporter {
    Log,
    /// Each has a number, so that the success of one loop does not hide the failure of another.
    Attempts(u64),
}

pub(crate) fn add(activity: Activity, source: Source, text: &str) {
    let text = text.chars().take(TEXT_CHARS_MAX).collect();
    with_record(|record| record.add(activity, source, text, Instant::now()));
}

pub(crate) fn end(activity: Activity, source: &Source) {
    with_record(|record| record.0.get_mut(&activity)?.remove(source));
}

fn with_record<T>(action: impl FnOnce(&mut Record) -> T) -> Option<T> {
    // Workers may be dropped while their thread ends.
    if OF_THREAD.try_with(|record| record.borrow().is_some()).unwrap_or(false) {
        OF_THREAD.with_borrow_mut(|record| record.as_mut().map(action))
    } else {
        OF_PROCESS.lock().as_mut().map(action)
    }
}

#[derive(Default)]
struct Record(BTreeMap<Activity, BTreeMap<Source, Series>>);

struct Series {
    first: Instant,
    last: Instant,
    /// The time by which the next failure is expected. A series that is known only from the log
    /// ends if none has come by then.
    overdue_at: Instant,
    count: u64,
    text: String,
}

impl Series {
    fn continues(&self, source: &Source, now: Instant) -> bool {
        source.reporter != Reporter::Log || now <= self.overdue_at
    }
}

impl Record {
    fn add(&mut self, activity: Activity, source: Source, text: String, now: Instant) {
        let sources = self.0.entry(activity).or_default();
        sources.retain(|source, series| series.continues(source, now));
        if let Some(series) = sources.get_mut(&source) {
            series.overdue_at = now + 2 * (now - series.last) + RETRY_MARGIN;
            (series.last, series.count, series.text) = (now, series.count + 1, text);
        } else if sources.len() < SUBJECTS_MAX {
            let overdue_at = now + FIRST_RETRY_MAX;
            sources.insert(source, Series { first: now, last: now, overdue_at, count: 1, text });
        }
    }

    fn current(&self, now: Instant) -> Vec<Failing> {
        let mut failing = Vec::new();
        for (&activity, sources) in &self.0 {
            for (source, series) in sources {
                if series.continues(source, now)
                    && series.count >= FAILURES_MIN
                    && series.last - series.first >= DURATION_MIN
                {
                    failing.push(Failing {
                        activity,
                        subject: source.subject.clone(),
                        count: series.count,
                        duration: now - series.first,
                        text: series.text.clone(),
                    });
                }
            }
        }
        failing
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[test]
    fn logged_failures_count_from_the_third_until_the_next_one_is_overdue() {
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
            let mut record = Record::default();
            for time in times {
                let source = Source { subject: String::new(), reporter: Reporter::Log };
                record.add(Activity::RaftSnapshot, source, "disk full".into(), at(*time));
            }
            assert_eq!(!record.current(at(now)).is_empty(), is_failing, "{times:?} at {now}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn logged_failures_are_bounded_and_end_at_a_success() {
        record_in_thread();
        for _ in 0..FAILURES_MIN {
            add_logged(Activity::Pairing, String::new(), "refused");
            for number in 0..2 * SUBJECTS_MAX {
                add_logged(Activity::NodeUnknown, number.to_string(), &"x".repeat(9000));
            }
            sleep(DURATION_MIN).await;
        }
        assert_eq!(current().len(), SUBJECTS_MAX + 1);
        Activity::Pairing.succeeded();
        assert!(current().iter().all(|failing| failing.text.len() == TEXT_CHARS_MAX));
    }
}
