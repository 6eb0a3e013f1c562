//! Unquoted dates and times, which Docker parses and then prints in Go's format.

use jiff::civil::{Date, Time};

/// Formats a YAML timestamp as Go prints it: `2024-01-31 10:00:00 +0000 UTC`. `None` if the text is
/// not a timestamp.
pub fn canonical(text: &str) -> Option<String> {
    let (date, rest) = text.split_at(text.find(['T', 't', ' ']).unwrap_or(text.len()));
    let date = parse_date(date)?;
    let (time, zone) = match rest.chars().next() {
        None => (Time::midnight(), "Z"),
        Some(' ') => (parse_time(rest.trim_start_matches(' '))?, "Z"),
        Some(_) => {
            let (time, zone) = rest[1..].split_at(rest[1..].find(['Z', '+', '-'])?);
            (parse_time(time)?, zone)
        }
    };
    Some(format!("{date} {time} {}", format_zone(zone)?))
}

fn parse_date(text: &str) -> Option<Date> {
    let (year, rest) = text.split_once('-')?;
    let (month, day) = rest.split_once('-')?;
    let year = digits(year, 4).filter(|_| year.len() == 4)?;
    Date::new(year, digits(month, 2)?, digits(day, 2)?).ok()
}

fn parse_time(text: &str) -> Option<Time> {
    let (text, fraction) = text.split_once(['.', ',']).unwrap_or((text, "0"));
    let (hour, rest) = text.split_once(':')?;
    let (minute, second) = rest.split_once(':')?;
    if fraction.is_empty() || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let nanos = format!("{fraction:0<9.9}").parse().ok()?;
    Time::new(digits(hour, 2)?, digits(minute, 2)?, digits(second, 2)?, nanos).ok()
}

/// Formats a time zone as its offset and its name. Go repeats the offset if the zone has no name.
fn format_zone(zone: &str) -> Option<String> {
    if matches!(zone, "Z" | "+00:00" | "-00:00") {
        return Some("+0000 UTC".into());
    }
    let (hours, minutes) = zone.strip_prefix(['+', '-'])?.split_once(':')?;
    let is_valid =
        zone.len() == 6 && digits::<u8>(hours, 2)? <= 24 && digits::<u8>(minutes, 2)? < 60;
    let offset = zone.replace(':', "");
    is_valid.then(|| format!("{offset} {offset}"))
}

fn digits<N: std::str::FromStr>(text: &str, length_max: usize) -> Option<N> {
    let is_valid = text.len() <= length_max && text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| is_valid)
}
