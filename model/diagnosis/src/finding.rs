//! One thing that a check found.

use std::borrow::Cow;

use skep_proto::skep::{DiagnosisFinding, DiagnosisSeverity};

/// Names in one sentence; more are counted.
const NAMES_SHOWN_MAX: usize = 10;

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Something does not work, or will fail unless it is dealt with.
    Problem,
    /// The swarm works, but may be degraded.
    Warning,
    /// The check could not run.
    Unchecked,
    /// Good to know.
    Note,
    /// The check found nothing wrong.
    Fine,
}

/// One thing that a check found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// Its kind: lower case with dashes, the same in all releases.
    pub id: Cow<'static, str>,
    /// The severity of this finding.
    pub severity: Severity,
    /// What was found, in one sentence.
    pub what: String,
    /// What to do about it, in one sentence. Empty if there is nothing to do.
    pub advice: String,
    /// The commands for that, ready for a shell.
    pub commands: Vec<String>,
    /// The ids of the objects that it is about.
    pub objects: Vec<String>,
}

impl Finding {
    /// A finding without commands and objects.
    pub fn new(
        id: &'static str,
        severity: Severity,
        what: impl Into<String>,
        advice: impl Into<String>,
    ) -> Finding {
        Finding {
            id: id.into(),
            severity,
            what: what.into(),
            advice: advice.into(),
            commands: Vec::new(),
            objects: Vec::new(),
        }
    }

    /// Creates the finding of a check that found nothing wrong.
    pub fn fine(id: &'static str, what: impl Into<String>) -> Finding {
        Finding::new(id, Severity::Fine, what, "")
    }

    /// Adds commands.
    #[must_use]
    pub fn commands(mut self, commands: impl IntoIterator<Item = String>) -> Finding {
        self.commands.extend(commands);
        self
    }

    /// Adds ids of objects.
    #[must_use]
    pub fn objects<'a>(mut self, ids: impl IntoIterator<Item = &'a String>) -> Finding {
        self.objects.extend(ids.into_iter().cloned());
        self
    }

    /// Whether it has to be dealt with.
    pub fn is_problem(&self) -> bool {
        self.severity == Severity::Problem
    }
}

impl From<Finding> for DiagnosisFinding {
    fn from(finding: Finding) -> DiagnosisFinding {
        let severity = match finding.severity {
            Severity::Problem => DiagnosisSeverity::Problem,
            Severity::Warning => DiagnosisSeverity::Warning,
            Severity::Unchecked => DiagnosisSeverity::Unchecked,
            Severity::Note | Severity::Fine => DiagnosisSeverity::Fine,
        };
        DiagnosisFinding {
            id: finding.id.into_owned(),
            severity: severity.into(),
            what: finding.what,
            advice: finding.advice,
            commands: finding.commands,
            object_ids: finding.objects,
            ..Default::default()
        }
    }
}

impl From<DiagnosisFinding> for Finding {
    fn from(finding: DiagnosisFinding) -> Finding {
        let severity = match finding.severity() {
            DiagnosisSeverity::Problem => Severity::Problem,
            DiagnosisSeverity::Warning => Severity::Warning,
            // A newer daemon may know others.
            DiagnosisSeverity::Unchecked | DiagnosisSeverity::Unspecified => Severity::Unchecked,
            DiagnosisSeverity::Fine => Severity::Fine,
        };
        Finding {
            id: finding.id.into(),
            severity,
            what: finding.what,
            advice: finding.advice,
            commands: finding.commands,
            objects: finding.object_ids,
        }
    }
}

/// The first of these, and how many more there are.
pub fn shortened<T: AsRef<str>>(texts: &[T]) -> String {
    let shown: Vec<&str> = texts.iter().take(NAMES_SHOWN_MAX).map(AsRef::as_ref).collect();
    match texts.len().saturating_sub(NAMES_SHOWN_MAX) {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}

/// A count with its noun.
pub fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// A command line for a shell. Each word is quoted where it has to be, so that names given by users
/// stay text.
pub fn command<'a>(words: impl IntoIterator<Item = &'a str>) -> String {
    // A NUL is all that quoting cannot express; no name and no constraint has one.
    shlex::Quoter::new().allow_nul(true).join(words).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_users_named_stays_text_in_a_shell() {
        let line = command(["skep", "service", "update", "$(reboot)", "it's; rm -rf ~", "web-1"]);
        assert_eq!(line, r#"skep service update '$(reboot)' "it's; rm -rf ~" web-1"#);
        let words = shlex::split(&line).unwrap();
        assert_eq!(words[3..], ["$(reboot)", "it's; rm -rf ~", "web-1"]);
    }

    #[test]
    fn a_finding_survives_the_wire() {
        let finding =
            Finding::new("node-down", Severity::Warning, "1 node is down: a", "Start it.")
                .commands(["skep node rm a".to_owned()])
                .objects(&["a".to_owned()]);
        assert_eq!(Finding::from(DiagnosisFinding::from(finding.clone())), finding);
        let of_a_newer_daemon = DiagnosisFinding { severity: 99, ..Default::default() };
        assert_eq!(Finding::from(of_a_newer_daemon).severity, Severity::Unchecked);
    }
}
