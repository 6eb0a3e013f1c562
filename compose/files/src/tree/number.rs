//! Converts unquoted numbers, booleans and timestamps to strings, as Docker does.

use super::timestamp;

/// Converts an unquoted value to a string as Docker does: `1.10` becomes `1.1`, and `0755` becomes
/// `493`. Values that YAML reads as strings are unchanged.
pub fn canonical(text: &str) -> String {
    match text {
        "true" | "True" | "TRUE" => return "true".into(),
        "false" | "False" | "FALSE" => return "false".into(),
        "-0" => return text.into(),
        _ => {}
    }
    if !text.starts_with(|c: char| c.is_ascii_digit() || matches!(c, '+' | '-' | '.')) {
        return text.into();
    }
    if let Some(timestamp) = timestamp::canonical(text) {
        return timestamp;
    }
    // After a leading point, underscores are allowed only between digits.
    let is_digit = |c: char| c.is_ascii_digit();
    let separates =
        |(at, _)| text[..at].ends_with(is_digit) && text[at + 1..].starts_with(is_digit);
    if text.starts_with('.') && !text.match_indices('_').all(separates) {
        return text.into();
    }
    let digits = text.replace('_', "");
    if let Some(number) = integer(&digits) {
        return number.to_string();
    }
    match is_decimal(&digits).then(|| digits.parse::<f64>()) {
        Some(Ok(number)) if number.is_finite() => float(number),
        _ => text.into(),
    }
}

/// Parses an integer as Go does: a leading `0`, `0o`, `0x` or `0b` selects the base.
fn integer(text: &str) -> Option<i128> {
    let (sign, digits) = match text.as_bytes().first()? {
        b'-' => (-1, &text[1..]),
        b'+' => (1, &text[1..]),
        _ => (1, text),
    };
    let lower = digits.to_ascii_lowercase();
    let (digits, radix) = match lower.as_bytes() {
        [b'0', b'x', ..] => (&lower[2..], 16),
        [b'0', b'b', ..] => (&lower[2..], 2),
        [b'0', b'o', ..] => (&lower[2..], 8),
        [b'0', _, ..] => (&lower[1..], 8),
        _ => (lower.as_str(), 10),
    };
    if !digits.starts_with(|c: char| c.is_ascii_alphanumeric()) {
        return None;
    }
    let number = sign * i128::from(u64::from_str_radix(digits, radix).ok()?);
    // Only a number without a sign may exceed 63 bits.
    (i64::try_from(number).is_ok() || !text.starts_with(['+', '-'])).then_some(number)
}

/// Whether the text is a decimal number, which excludes `inf` and `nan`.
fn is_decimal(text: &str) -> bool {
    let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
    let mantissa = digits.split(['e', 'E']).next().unwrap_or_default();
    let is_number = |c: char| c.is_ascii_digit() || c == '.';
    mantissa.contains(|c: char| c.is_ascii_digit())
        && mantissa.chars().all(is_number)
        && digits.chars().all(|c| is_number(c) || matches!(c, 'e' | 'E' | '-' | '+'))
}

/// Formats a float as Go does: the shortest form, with an exponent below 0.0001 and from a million.
fn float(number: f64) -> String {
    let scientific = format!("{number:e}");
    let Some((mantissa, exponent)) = scientific.split_once('e') else { return scientific };
    let exponent: i32 = exponent.parse().unwrap_or_default();
    if (-4..6).contains(&exponent) {
        return number.to_string();
    }
    let sign = if exponent < 0 { '-' } else { '+' };
    format!("{mantissa}e{sign}{:02}", exponent.abs())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_printed_as_by_docker() {
        for (written, printed) in [
            ("8080", "8080"),
            ("1.10", "1.1"),
            ("1.0", "1"),
            ("0755", "493"),
            ("0o755", "493"),
            ("0x1F", "31"),
            ("1_000", "1000"),
            ("-5", "-5"),
            ("+5", "5"),
            ("089", "89"),
            ("1e3", "1000"),
            ("1500000.0", "1.5e+06"),
            ("0.00001", "1e-05"),
            ("TRUE", "true"),
            ("2024-01-31", "2024-01-31 00:00:00 +0000 UTC"),
            ("2024-1-3T1:02:03.50+02:00", "2024-01-03 01:02:03.5 +0200 +0200"),
        ] {
            assert_eq!(canonical(written), printed, "{written}");
        }
    }

    #[test]
    fn strings_are_unchanged() {
        for text in [
            "yes",
            "on",
            "1.2.3",
            "22:22",
            "10s",
            "512m",
            "-",
            ".",
            "...",
            "+",
            "1e",
            "0x",
            "2024-02-30",
            "._5",
            "-Xmx512m",
            "99999999999999999999x",
            "infinity",
            "127.0.0.1",
        ] {
            assert_eq!(canonical(text), text);
        }
    }
}
