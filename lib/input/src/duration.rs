//! Parses and formats durations.

use std::time::Duration;

use crate::InvalidValue;

/// Units and their length in nanoseconds: Go's, and longer ones, which Docker does not know. `M` is
/// none of them: it would be minutes to some and months to others.
const UNITS: [(&[&str], f64); 10] = [
    (&["ns", "nsec"], 1.0),
    (&["us", "µs", "μs", "usec"], 1e3),
    (&["ms", "msec"], 1e6),
    (&["s", "sec", "secs", "second", "seconds"], 1e9),
    (&["m", "min", "mins", "minute", "minutes"], 60e9),
    (&["h", "hr", "hrs", "hour", "hours"], 3600e9),
    (&["d", "day", "days"], 86_400e9),
    (&["w", "week", "weeks"], 7.0 * 86_400e9),
    (&["month", "months"], 30.44 * 86_400e9),
    (&["y", "yr", "year", "years"], 365.25 * 86_400e9),
];

/// A duration as Docker's command line takes it, such as `1h30m`, `1.5s`, `500ms` or `0`; also in
/// days and longer units.
pub fn duration(text: &str) -> Result<Duration, InvalidValue> {
    let refused = || InvalidValue::new("write a duration such as 10s, 1m30s or 500ms");
    let text = text.strip_prefix('+').unwrap_or(text);
    if text == "0" {
        return Ok(Duration::ZERO);
    }
    if text.is_empty() {
        return Err(refused());
    }
    let mut nanos: f64 = 0.0;
    let mut rest = text;
    while !rest.is_empty() {
        let end = rest.find(|c: char| !c.is_ascii_digit() && c != '.').ok_or_else(refused)?;
        let (number, after) = rest.split_at(end);
        let end = after.find(|c: char| c.is_ascii_digit() || c == '.').unwrap_or(after.len());
        let (unit, after) = after.split_at(end);
        let unit = unit.trim();
        if unit == "M" {
            return Err(InvalidValue::new("ambiguous unit 'M': write 1m for a minute or 1month"));
        }
        let scale = UNITS.iter().find(|(names, _)| names.contains(&unit)).ok_or_else(refused)?.1;
        nanos += number.parse::<f64>().map_err(|_| refused())? * scale;
        rest = after;
    }
    // Go's durations end at 2^63 nanoseconds.
    if nanos >= i64::MAX as f64 {
        return Err(InvalidValue::new("duration too long"));
    }
    Ok(Duration::from_nanos(nanos.round() as u64))
}

/// A duration as Go writes it: `1m30s`, `1.5s`, `500ms`.
pub fn duration_text(duration: Duration) -> String {
    let (seconds, nanos) = (duration.as_secs(), duration.subsec_nanos());
    if seconds == 0 {
        let (scale, unit) = match nanos {
            0 => return "0s".into(),
            1..1_000 => (1.0, "ns"),
            1_000..1_000_000 => (1e3, "µs"),
            _ => (1e6, "ms"),
        };
        return format!("{}{unit}", f64::from(nanos) / scale);
    }
    let fraction = match nanos {
        0 => String::new(),
        nanos => format!(".{}", format!("{nanos:09}").trim_end_matches('0')),
    };
    let (hours, minutes, seconds) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    match (hours, minutes) {
        (0, 0) => format!("{seconds}{fraction}s"),
        (0, _) => format!("{minutes}m{seconds}{fraction}s"),
        _ => format!("{hours}h{minutes}m{seconds}{fraction}s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_those_of_go() {
        let table = [
            ("0", 0),
            ("0s", 0),
            ("1.5s", 1_500_000_000),
            (".5s", 500_000_000),
            ("5.s", 5_000_000_000),
            ("+5s", 5_000_000_000),
            ("1h30m", 5_400_000_000_000),
            ("500ms", 500_000_000),
            ("10us", 10_000),
            ("10µs", 10_000),
        ];
        for (text, nanos) in table {
            assert_eq!(duration(text), Ok(Duration::from_nanos(nanos)), "{text}");
        }
        for text in ["", "5", "s", "-1s", "1.2.3s", "1x", "5 ", "M", "9999999999h"] {
            assert!(duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn longer_units_are_spelled_so_that_nobody_mistakes_them() {
        for (text, hours) in [("90d", 2160), ("2 days", 48), ("1w", 168), ("1day 12h", 36)] {
            assert_eq!(duration(text), Ok(Duration::from_secs(hours * 3600)), "{text}");
        }
        assert_eq!(
            duration("1M"),
            Err(InvalidValue::new("ambiguous unit 'M': write 1m for a minute or 1month"))
        );
    }

    #[test]
    fn durations_are_written_as_they_are_read() {
        for text in ["0s", "5ns", "1.5µs", "500ms", "1.5s", "10s", "1m30s", "2h0m0s", "1h0m0.25s"]
        {
            assert_eq!(duration(text).map(duration_text).as_deref(), Ok(text));
        }
    }
}
