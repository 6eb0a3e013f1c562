//! Times in Docker's JSON format, and relative times such as "3 minutes ago".

use std::time::{SystemTime, UNIX_EPOCH};

use serde::{Serialize, Serializer};
use skep_proto::prost_types::Timestamp;
use time::OffsetDateTime;

/// Formats how long ago `then` was, by this machine's clock.
pub fn ago(then: &Timestamp) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let seconds = i64::try_from(now).unwrap_or(i64::MAX).saturating_sub(then.seconds);
    format!("{} ago", span(u64::try_from(seconds).unwrap_or_default()))
}

/// Formats how long ago `then` was, or returns an empty string if there is no time.
pub fn ago_or_nothing(then: Option<&Timestamp>) -> String {
    then.map(ago).unwrap_or_default()
}

/// A time as Docker writes it: RFC 3339 with no more digits than it needs. One that is not known is
/// the beginning of Unix time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Time(Timestamp);

impl From<Timestamp> for Time {
    fn from(time: Timestamp) -> Time {
        Time(time)
    }
}

impl From<Option<Timestamp>> for Time {
    fn from(time: Option<Timestamp>) -> Time {
        Time(time.unwrap_or_default())
    }
}

impl Serialize for Time {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // Each task has four of them: the digits are set in place, without an allocation.
        let mut text = *b"0000-00-00T00:00:00.000000000Z";
        let time = OffsetDateTime::from_unix_timestamp(self.0.seconds);
        let time = time.unwrap_or(OffsetDateTime::UNIX_EPOCH);
        let year = u32::try_from(time.year()).unwrap_or_default();
        for (place, number) in [
            (0..4, year),
            (5..7, u8::from(time.month()).into()),
            (8..10, time.day().into()),
            (11..13, time.hour().into()),
            (14..16, time.minute().into()),
            (17..19, time.second().into()),
            (20..29, u32::try_from(self.0.nanos).unwrap_or_default()),
        ] {
            set_digits(&mut text[place], number);
        }
        let fraction = text[20..29].iter().rposition(|digit| *digit != b'0');
        let end = fraction.map_or(19, |last| 20 + last + 1);
        text[end] = b'Z';
        serializer.serialize_str(str::from_utf8(&text[..=end]).unwrap_or_default())
    }
}

fn set_digits(places: &mut [u8], mut number: u32) {
    for place in places.iter_mut().rev() {
        *place = b"0123456789"[(number % 10) as usize];
        number /= 10;
    }
}

/// Unix seconds as RFC 3339 has them.
pub fn timestamp(seconds: i64) -> String {
    Timestamp { seconds, nanos: 0 }.to_string()
}

/// Formats a duration in its largest unit.
fn span(seconds: u64) -> String {
    const MINUTE: u64 = 60;
    const HOUR: u64 = 60 * MINUTE;
    const DAY: u64 = 24 * HOUR;
    let (count, unit) = match seconds {
        0 => return "Less than a second".into(),
        _ if seconds < MINUTE => (seconds, "second"),
        _ if seconds < 2 * MINUTE => return "About a minute".into(),
        _ if seconds < HOUR => (seconds / MINUTE, "minute"),
        _ if seconds < 2 * HOUR => return "About an hour".into(),
        _ if seconds < 2 * DAY => (seconds / HOUR, "hour"),
        _ if seconds < 14 * DAY => (seconds / DAY, "day"),
        _ if seconds < 60 * DAY => (seconds / (7 * DAY), "week"),
        _ if seconds < 730 * DAY => (seconds / (30 * DAY), "month"),
        _ => (seconds / (365 * DAY), "year"),
    };
    format!("{count} {unit}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_has_the_digits_that_it_needs() {
        for (nanos, expected) in [
            (0, "2023-11-14T22:13:20Z"),
            (120_000_000, "2023-11-14T22:13:20.12Z"),
            (1, "2023-11-14T22:13:20.000000001Z"),
        ] {
            let time = Time(Timestamp { seconds: 1_700_000_000, nanos });
            assert_eq!(serde_json::to_value(time).unwrap(), expected);
        }
        assert_eq!(serde_json::to_value(Time::default()).unwrap(), "1970-01-01T00:00:00Z");
        let never = Time(Timestamp { seconds: i64::MAX, nanos: -1 });
        assert_eq!(serde_json::to_value(never).unwrap(), "1970-01-01T00:00:00Z");
    }

    #[test]
    fn a_span_is_said_in_its_largest_unit() {
        let table = [
            (0, "Less than a second"),
            (1, "1 second"),
            (59, "59 seconds"),
            (100, "About a minute"),
            (300, "5 minutes"),
            (3_700, "About an hour"),
            (7_200, "2 hours"),
            (259_200, "3 days"),
            (1_814_400, "3 weeks"),
            (7_776_000, "3 months"),
            (63_072_000, "2 years"),
        ];
        for (seconds, expected) in table {
            assert_eq!(span(seconds), expected);
        }
    }
}
