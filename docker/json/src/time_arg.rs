//! Points in time as users write them, for `--since`, `--until` and filters: a date, Unix seconds,
//! or a distance from now.

use std::time::{Duration, SystemTime};

use jiff::{civil::DateTime, tz::TimeZone};
use skep_input::{InvalidValue, duration::duration};
use skep_proto::prost_types::Timestamp;

/// A point in time as it was typed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeArg {
    At(Timestamp),
    /// This long before now.
    Ago(Duration),
    /// This long after now, typed as a negative duration.
    Ahead(Duration),
}

/// Length of a date such as `2026-01-02`.
const DATE_LEN: usize = 10;

/// Parses what Docker takes: RFC 3339, also without seconds, minutes or time of day; Unix seconds;
/// or a duration before now. A time without a zone is local.
pub fn parse(text: &str) -> Result<TimeArg, InvalidValue> {
    parse_in(text, &TimeZone::system())
}

fn parse_in(text: &str, local: &TimeZone) -> Result<TimeArg, InvalidValue> {
    let text = text.trim();
    // A number without a unit is Unix time: 0 is the epoch, not now.
    if let Some(at) = unix(text) {
        return Ok(TimeArg::At(at));
    }
    if let Ok(ago) = duration(text) {
        return Ok(TimeArg::Ago(ago));
    }
    if let Some(Ok(ahead)) = text.strip_prefix('-').map(duration) {
        return Ok(TimeArg::Ahead(ahead));
    }
    let invalid = "write a time such as 2026-01-02T15:04:05Z, or a duration such as 10m";
    let at = match with_time_of_day(text).parse::<jiff::Timestamp>() {
        Ok(at) => at,
        Err(_) => {
            let civil: DateTime = text.parse().map_err(|_| InvalidValue::new(invalid))?;
            civil
                .to_zoned_datetime(local.clone())
                .map_err(|_| InvalidValue::new(invalid))?
                .timestamp()
        }
    };
    Ok(TimeArg::At(Timestamp { seconds: at.as_second(), nanos: at.subsec_nanosecond() }))
}

/// Midnight, where a zone follows the date directly: `2026-01-02Z`.
fn with_time_of_day(text: &str) -> String {
    match text.split_at_checked(DATE_LEN) {
        Some((date, zone)) if zone.starts_with(['Z', 'z', '+', '-']) => {
            format!("{date}T00:00{zone}")
        }
        _ => text.to_owned(),
    }
}

/// Unix seconds, which may have a fraction.
fn unix(text: &str) -> Option<Timestamp> {
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let digits = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    if !digits(seconds.strip_prefix('-').unwrap_or(seconds))
        || !digits(fraction)
        || fraction.len() > 9
    {
        return None;
    }
    Some(Timestamp {
        seconds: seconds.parse().ok()?,
        nanos: format!("{fraction:0<9}").parse().ok()?,
    })
}

impl TimeArg {
    /// Resolves the argument to a point in time. Relative times count from `now`.
    pub fn timestamp(self, now: SystemTime) -> Timestamp {
        match self {
            TimeArg::At(at) => at,
            TimeArg::Ago(ago) => now.checked_sub(ago).map(Timestamp::from).unwrap_or_default(),
            TimeArg::Ahead(ahead) => now.checked_add(ahead).unwrap_or(now).into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use super::*;

    #[test]
    fn a_duration_is_a_distance_from_now() {
        let now = UNIX_EPOCH + Duration::from_secs(1_000);
        for (text, seconds) in [
            ("10m", 400),
            ("1m30s", 910),
            ("0s", 1_000),
            ("-10s", 1_010),
            ("-1m", 1_060),
            ("1h", -2_600),
        ] {
            assert_eq!(parse(text).map(|time| time.timestamp(now).seconds), Ok(seconds), "{text}");
        }
    }

    #[test]
    fn every_form_that_docker_takes_is_a_point_in_time() {
        let local = TimeZone::fixed(jiff::tz::offset(2));
        for (text, seconds, nanos) in [
            ("2026-01-02T15:04:05Z", 1_767_366_245, 0),
            ("2026-01-02T15:04:05.25Z", 1_767_366_245, 250_000_000),
            ("2026-01-02T15:04:05.123456789+01:00", 1_767_362_645, 123_456_789),
            ("2026-01-02T15:04:05+01:00", 1_767_362_645, 0),
            ("2026-01-02T15:04Z", 1_767_366_240, 0),
            ("2026-01-02T15:04+01:00", 1_767_362_640, 0),
            ("2026-01-02T15Z", 1_767_366_000, 0),
            ("2026-01-02Z", 1_767_312_000, 0),
            ("2026-01-02+01:00", 1_767_308_400, 0),
            ("2026-01-02T15:04:05", 1_767_359_045, 0),
            ("2026-01-02T15:04:05.5", 1_767_359_045, 500_000_000),
            ("2026-01-02 15:04:05", 1_767_359_045, 0),
            ("2026-01-02T15:04", 1_767_359_040, 0),
            ("2026-01-02T15", 1_767_358_800, 0),
            ("2026-01-02", 1_767_304_800, 0),
            ("1767366245", 1_767_366_245, 0),
            ("1767366245.5", 1_767_366_245, 500_000_000),
            ("1767366245.123456789", 1_767_366_245, 123_456_789),
            ("0", 0, 0),
        ] {
            let expected = TimeArg::At(Timestamp { seconds, nanos });
            assert_eq!(parse_in(text, &local), Ok(expected), "{text}");
        }

        for text in [
            "",
            "yesterday",
            "02.01.2026",
            "01/02/2026",
            "15:04",
            "2026-13-01",
            "1.",
            ".5",
            "--5",
            "--5s",
        ] {
            assert!(parse_in(text, &local).is_err(), "{text}");
        }
    }
}
