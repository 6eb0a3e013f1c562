//! The due times of a cron expression in a time zone, in seconds since 1970.

use croner::Cron;
use jiff::{
    Timestamp,
    tz::{AmbiguousOffset, TimeZone},
};
use skep_input::{InvalidValue, duration::duration};
use skep_objects::quote::shown;

use crate::expression::{self, FORM};

/// The maximum length of a cron expression. This is enough to list every value of every field.
const EXPRESSION_CHARS_MAX: usize = 1000;

/// A time from which each valid expression has a next one: the beginning of 2024.
const ANY_TIME: i64 = 1_704_067_200;

/// When a job is due.
#[derive(Clone, Debug)]
pub struct Schedule {
    times: Times,
    zone: TimeZone,
    /// The expression and the time zone.
    text: String,
}

#[derive(Clone, Debug)]
enum Times {
    /// An expression for all hours. It follows the real time, also through an hour that clocks
    /// repeat.
    Hourly(Box<Cron>),
    /// An expression for some hours. Each time of day is due once: at its first occurrence, or when
    /// the clocks jump over it.
    Daily(Box<Cron>),
    /// The multiples of this many seconds.
    Every(i64),
}

/// Looks up a time zone by name.
pub(crate) fn time_zone(name: &str) -> Result<TimeZone, InvalidValue> {
    let zone = TimeZone::get(name).ok().filter(|zone| !zone.is_unknown());
    zone.ok_or_else(|| {
        let name = shown(name);
        InvalidValue::new(format!(
            "unknown time zone {name}; write a name such as Europe/Berlin or UTC"
        ))
    })
}

impl Schedule {
    /// Reads an expression, which is in UTC unless it begins with `CRON_TZ=ZONE`.
    pub fn from_text(text: &str) -> Result<Schedule, InvalidValue> {
        Schedule::parse(text, None)
    }

    /// Reads an expression, which may begin with `CRON_TZ=ZONE`. The error says what to write
    /// instead.
    pub(crate) fn parse(text: &str, zone: Option<TimeZone>) -> Result<Schedule, InvalidValue> {
        if text.len() > EXPRESSION_CHARS_MAX || !text.is_ascii() {
            return Err(InvalidValue::new(FORM));
        }
        // Quotes stay in the value of a label that a Compose file has in a list.
        let text = text.trim_matches(['"', '\'']);
        // A space beside a comma would begin another field. An empty entry means nothing.
        let entries = text.split(',').map(str::trim).filter(|entry| !entry.is_empty());
        let text = Vec::from_iter(entries).join(",");
        let mut words: Vec<&str> = text.split_whitespace().collect();
        let named = words
            .first()
            .and_then(|word| word.strip_prefix("CRON_TZ=").or(word.strip_prefix("TZ=")));
        let zone = match (named, zone) {
            (Some(_), Some(_)) => return Err(InvalidValue::new("name the time zone only once")),
            (Some(name), None) => {
                words.remove(0);
                time_zone(name)?
            }
            (None, zone) => zone.unwrap_or(TimeZone::UTC),
        };
        let expression = words.join(" ");
        let times = match words[..] {
            [word, interval] if word.eq_ignore_ascii_case("@every") => every(interval)?,
            _ => {
                let cron = Box::new(expression::parse(&words)?);
                let hours = words.iter().rev().nth(3).copied().unwrap_or(&expression);
                if ["*", "*/1", "0-23", "@hourly"].iter().any(|all| hours.eq_ignore_ascii_case(all))
                {
                    Times::Hourly(cron)
                } else {
                    Times::Daily(cron)
                }
            }
        };
        let text = format!("{expression} ({})", zone.iana_name().unwrap_or("UTC"));
        let schedule = Schedule { times, zone, text };
        match schedule.next(ANY_TIME) {
            Some(_) => Ok(schedule),
            None => Err(InvalidValue::new("this date never comes; check the day and the month")),
        }
    }

    /// Returns the first due time later than `after`.
    pub fn next(&self, after: i64) -> Option<i64> {
        match &self.times {
            Times::Every(interval) => {
                after.div_euclid(*interval).checked_add(1)?.checked_mul(*interval)
            }
            Times::Daily(cron) => self
                .next_time_of_day(cron, Timestamp::from_second(after).ok()?)
                .map(Timestamp::as_second),
            Times::Hourly(cron) => {
                let start =
                    Timestamp::from_second(after).ok()?.to_zoned_datetime(self.zone.clone());
                Some(cron.find_next_occurrence(&start, false).ok()?.timestamp().as_second())
                    .filter(|next| *next > after)
            }
        }
    }

    fn next_time_of_day(&self, cron: &Cron, after: Timestamp) -> Option<Timestamp> {
        // In UTC, the library matches the times that clocks show, each once.
        let mut shown = self.zone.to_datetime(after).to_zoned_datetime(TimeZone::UTC).ok()?;
        loop {
            shown = cron.find_next_occurrence(&shown, false).ok()?;
            let time = self.zone.to_ambiguous_timestamp(shown.datetime());
            let first = time.earlier().ok()?;
            let due = match time.offset() {
                AmbiguousOffset::Gap { .. } => self.zone.following(first).next()?.timestamp(),
                _ => first,
            };
            if due > after {
                return Some(due);
            }
        }
    }

    /// Returns the last due time up to `until`, given that `first` is a due time. Uses bisection,
    /// because there may be millions in between.
    pub fn last(&self, first: i64, mut until: i64) -> i64 {
        let mut last = first;
        while let Some(next) = self.next(last).filter(|next| *next <= until) {
            let middle = next.midpoint(until);
            match self.next(middle).filter(|later| *later <= until) {
                Some(later) => last = later,
                None => (last, until) = (next, middle),
            }
        }
        last
    }

    /// Formats a time in the schedule's time zone.
    pub fn local_time(&self, time: i64) -> String {
        let time = Timestamp::from_second(time).unwrap_or(Timestamp::MAX);
        time.to_zoned_datetime(self.zone.clone()).strftime("%Y-%m-%d %H:%M:%S %Z").to_string()
    }
}

impl std::fmt::Display for Schedule {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.text)
    }
}

fn every(interval: &str) -> Result<Times, InvalidValue> {
    let interval = duration(interval)?;
    let seconds = i64::try_from(interval.as_secs())
        .ok()
        .filter(|seconds| *seconds > 0 && interval.subsec_nanos() == 0);
    seconds.map(Times::Every).ok_or_else(|| {
        InvalidValue::new("write an interval of whole seconds, such as '@every 10m'")
    })
}
