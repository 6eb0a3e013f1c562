//! Texts without the secrets that they may repeat: log lines, errors of tasks, findings.

use std::collections::BTreeSet;

use aho_corasick::{AhoCorasick, BuildError, MatchKind};

use super::redact::{REMOVED, Redactor};

/// The minimum length of a value that is scrubbed as a secret. Shorter ones are words and numbers
/// that occur everywhere.
const SECRET_CHARS_MIN: usize = 6;
/// The prefixes of the swarm's own tokens and keys.
const OWN_SECRETS: [&str; 2] = ["SWMTKN-", "SWMKEY-"];

/// Replaces known secrets.
pub struct Scrubber {
    secrets: AhoCorasick,
    count: usize,
}

impl Scrubber {
    /// Creates a scrubber for the values that were redacted from the objects, except those that are
    /// shown elsewhere.
    pub fn new(redactor: &Redactor) -> Result<Scrubber, BuildError> {
        let is_secret = |text: &&String| {
            text.chars().count() >= SECRET_CHARS_MIN && !redactor.shown.contains(*text)
        };
        let plain = redactor.removed.iter().filter(is_secret);
        // In JSON some characters are written otherwise.
        let both = plain.flat_map(|text| {
            let quoted = serde_json::Value::from(text.as_str()).to_string();
            [text.clone(), quoted[1..quoted.len() - 1].to_owned()]
        });
        let secrets: BTreeSet<String> = both.collect();
        let count = secrets.len();
        let secrets =
            AhoCorasick::builder().match_kind(MatchKind::LeftmostLongest).build(secrets)?;
        Ok(Scrubber { secrets, count })
    }

    /// Replaces the secrets in a text with a placeholder.
    pub fn scrub(&self, text: &str) -> String {
        let text = self.secrets.replace_all(text, &vec![REMOVED; self.count]);
        OWN_SECRETS.iter().fold(text, |text, prefix| without_words(&text, prefix))
    }
}

/// Replaces each word that begins with `prefix` with a placeholder.
fn without_words(text: &str, prefix: &str) -> String {
    let mut parts = text.split(prefix);
    let mut kept = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let end = part.find(|c: char| !c.is_ascii_alphanumeric() && !"-+/".contains(c));
        kept.push_str(REMOVED);
        kept.push_str(&part[end.unwrap_or(part.len())..]);
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_removed_wherever_they_are_repeated() {
        let texts = |all: &[&str]| all.iter().map(|&text| text.to_owned()).collect();
        let mut redactor = Redactor::new(false);
        redactor.removed = texts(&["hunter2", "hunter2-long", "1", "manager-1", "a \"quoted\""]);
        redactor.shown = texts(&["manager-1"]);
        let scrubber = Scrubber::new(&redactor).unwrap();
        for (text, expected) in [
            ("exec: --password=hunter2: not found", "exec: --password=<removed>: not found"),
            ("hunter2-long 1 manager-1", "<removed> 1 manager-1"),
            (r#"{"Err":"a \"quoted\""}"#, r#"{"Err":"<removed>"}"#),
            ("token SWMTKN-1-abc-def, then SWMKEY-1-x/y+z", "token <removed>, then <removed>"),
            ("nothing", "nothing"),
        ] {
            assert_eq!(scrubber.scrub(text), expected);
        }
    }
}
