//! One thing that a check found.

use crate::{Action, Id, Object, Remedy, Risk, Title, split_at_command, title};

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
    /// Information for the operator, not a fault.
    Note,
    /// The check found nothing wrong.
    Fine,
}

impl Severity {
    /// Returns the name of the severity in the output of `skep doctor`, and in metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Severity::Problem => "problem",
            Severity::Warning => "warning",
            Severity::Unchecked => "unchecked",
            Severity::Note => "note",
            Severity::Fine => "fine",
        }
    }
}

/// One thing that a check found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The kind of finding.
    pub id: Id,
    /// The severity of this finding.
    pub severity: Severity,
    /// A summary of the finding in one short line.
    pub title: Title,
    /// The description of the finding, in one sentence that can be read without the title.
    pub detail: String,
    /// The objects that the finding is about, the main one first.
    pub objects: Vec<Object>,
    /// The advice and commands that resolve the finding.
    pub remedy: Remedy,
    /// Whether the tasks that it misses are starting, so that it will probably end by itself.
    pub is_starting: bool,
    /// How far the problem reaches. Only notifications read this, so it is not sent to clients.
    pub extent: Extent,
}

/// How far a finding reaches beyond what its objects and its severity say. A finding whose extent
/// grows is sent to the receivers of notifications again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Extent {
    /// How bad the problem is, from 0 to [`Extent::LEVEL_MAX`].
    pub level: u32,
    /// The names of what it affects within its objects, such as the host names of a service.
    pub parts: Vec<String>,
    /// Whether no part works, on any node.
    pub is_total: bool,
}

impl Extent {
    /// The highest level. Each level can cause a message.
    pub const LEVEL_MAX: u32 = 10;
}

impl Finding {
    /// A finding without a remedy and objects.
    pub fn new(id: Id, severity: Severity, title: Title, detail: impl Into<String>) -> Finding {
        Finding {
            id,
            severity,
            title,
            detail: detail.into(),
            objects: Vec::new(),
            remedy: Remedy::default(),
            is_starting: false,
            extent: Extent::default(),
        }
    }

    /// Creates a problem.
    pub fn problem(id: Id, title: Title, detail: impl Into<String>) -> Finding {
        Finding::new(id, Severity::Problem, title, detail)
    }

    /// Creates a warning.
    pub fn warning(id: Id, title: Title, detail: impl Into<String>) -> Finding {
        Finding::new(id, Severity::Warning, title, detail)
    }

    /// Creates the finding of a check that found nothing wrong.
    pub fn fine(id: Id, detail: impl Into<String>) -> Finding {
        Finding::new(id, Severity::Fine, title!("nothing is wrong"), detail)
    }

    /// Adds a step to the text of the remedy. For text from elsewhere, use [`Finding::quote`].
    #[must_use]
    pub fn advice(mut self, risk: Risk, text: impl AsRef<str>) -> Finding {
        self.remedy.add_advice(risk, text.as_ref());
        self
    }

    /// Adds advice that contains an error or a hint. From its first command, the risk is unknown.
    #[must_use]
    pub fn quote(self, text: &str) -> Finding {
        let (plain, rest) = split_at_command(text);
        self.advice(Risk::None, plain).advice(Risk::Unknown, rest)
    }

    /// Adds actions to the remedy.
    #[must_use]
    pub fn actions(mut self, actions: impl IntoIterator<Item = Action>) -> Finding {
        self.remedy.actions.extend(actions);
        self
    }

    /// Adds objects.
    #[must_use]
    pub fn objects(mut self, objects: impl IntoIterator<Item = Object>) -> Finding {
        self.objects.extend(objects);
        self
    }

    /// Sets the level of the extent.
    #[must_use]
    pub fn level(mut self, level: u32) -> Finding {
        self.extent.level = level.min(Extent::LEVEL_MAX);
        self
    }

    /// Adds parts to the extent.
    #[must_use]
    pub fn parts(mut self, names: impl IntoIterator<Item = impl Into<String>>) -> Finding {
        self.extent.parts.extend(names.into_iter().map(Into::into));
        self
    }

    /// Returns whether the finding has the severity `Problem`, so that the operator must act.
    pub fn is_problem(&self) -> bool {
        self.severity == Severity::Problem
    }

    /// Returns whether somebody should be told of the finding. Advice on a spec is printed when it
    /// is deployed, and a single crash needs no action.
    pub fn is_worth_an_alert(&self) -> bool {
        self.severity <= Severity::Warning && ![Id::ServiceSpec, Id::TaskFailed].contains(&self.id)
    }

    /// Returns the actions of the remedy as shell command lines.
    pub fn command_lines(&self) -> Vec<String> {
        self.remedy.actions.iter().map(Action::line).collect()
    }

    /// Returns the IDs of the objects that have one. Notifications use them to tell findings apart.
    pub fn object_ids(&self) -> Vec<String> {
        let ids = self.objects.iter().map(|object| &object.id);
        ids.filter(|id| !id.is_empty()).cloned().collect()
    }
}

/// Joins the first few texts with commas, and says how many more there are.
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
}
