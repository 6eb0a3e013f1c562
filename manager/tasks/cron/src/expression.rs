//! Parses the fields of a cron expression, and names the field that is wrong.

use croner::{
    Cron,
    parser::{CronParser, Seconds, Year},
};
use skep_input::InvalidValue;
use skep_objects::quote::shown;

/// The advice for a text that is no expression at all.
pub(crate) const FORM: &str = "write minute, hour, day of month, month and weekday, such as '0 3 * * *', or @daily or '@every 10m'";

/// The name and the values of each field. The first one is optional.
const FIELDS: [(&str, &str); 6] = [
    ("second", "0 to 59"),
    ("minute", "0 to 59"),
    ("hour", "0 to 23"),
    ("day of month", "1 to 31"),
    ("month", "1 to 12, or three letters such as JAN"),
    ("weekday", "0 to 7, or three letters such as MON"),
];

/// Parses the words of an expression.
pub(crate) fn parse(words: &[&str]) -> Result<Cron, InvalidValue> {
    try_parse(words).ok_or_else(|| InvalidValue::new(wrong_field(words).unwrap_or(FORM.into())))
}

fn try_parse(words: &[&str]) -> Option<Cron> {
    let parser =
        CronParser::builder().seconds(Seconds::Optional).year(Year::Disallowed).sloppy_ranges(true);
    parser.build().parse(&words.join(" ")).ok()
}

/// Describes the first field that is invalid on its own.
fn wrong_field(words: &[&str]) -> Option<String> {
    let fields =
        &FIELDS[FIELDS.len().checked_sub(words.len()).filter(|omitted| *omitted <= 1)?..];
    let is_wrong = |at: &usize| {
        let mut alone = vec!["*"; words.len()];
        alone[*at] = words[*at];
        try_parse(&alone).is_none()
    };
    let at = (0..words.len()).find(is_wrong)?;
    let (word, (name, values)) = (words[at], fields[at]);
    let ranges = if word.contains('-') {
        "; a range must ascend, so split one that wraps around"
    } else {
        ""
    };
    Some(format!("the {name} {} is invalid: write {values}{ranges}", shown(word)))
}

#[cfg(test)]
mod tests {
    use crate::schedule::Schedule;

    #[test]
    fn other_spellings_have_the_same_times() {
        for (typed, clean) in [
            ("0 3, 15 * * *", "0 3,15 * * *"),
            ("0 3 ,15 * * *", "0 3,15 * * *"),
            ("0 3,,15 * * *", "0 3,15 * * *"),
            ("0 3 * * 1,5,", "0 3 * * 1,5"),
            ("@midnight", "0 0 * * *"),
            ("@MIDNIGHT", "0 0 * * *"),
        ] {
            let next = |text| Schedule::parse(text, None).unwrap().next(1_800_000_000);
            assert_eq!(next(typed), next(clean), "{typed}");
        }
    }

    #[test]
    fn the_error_names_the_field() {
        for (text, expected) in [
            ("0 24 * * *", "the hour \"24\" is invalid: write 0 to 23"),
            ("0 22-2 * * *", "a range must ascend"),
            ("0 3 * * Monday", "three letters such as MON"),
            ("61 0 3 * * *", "the second \"61\""),
            ("0 3 * *", "write minute, hour"),
        ] {
            let error = Schedule::parse(text, None).unwrap_err().to_string();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
