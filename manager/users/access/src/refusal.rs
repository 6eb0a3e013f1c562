//! Why a call is refused.

use skep_objects::quote::bare;
use skep_store::Kind;
use tonic::{Code, Status};

/// Why a call is refused. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The credential is missing, unknown or expired.
    #[error("{0}")]
    Unauthenticated(String),
    /// A permission is missing, or a spec is not allowed.
    #[error("{0}")]
    Denied(String),
    /// The object does not exist, or is not visible to the caller.
    #[error("{kind} {} not found", bare(id))]
    NotFound { kind: Kind, id: String },
}

impl From<Refusal> for Status {
    fn from(refusal: Refusal) -> Status {
        let code = match refusal {
            Refusal::Unauthenticated(_) => Code::Unauthenticated,
            Refusal::Denied(_) => Code::PermissionDenied,
            Refusal::NotFound { .. } => Code::NotFound,
        };
        Status::new(code, refusal.to_string())
    }
}

/// A word for the command that a refusal suggests; `None` if it is not safe to paste.
pub(crate) fn shell_word(word: &str) -> Option<String> {
    let is_safe = |c: char| c.is_alphanumeric() || "-_./:=@+%# ".contains(c);
    let quote = if word.contains([' ', '#']) { "\"" } else { "" };
    (word.chars().all(is_safe) && !word.starts_with('-')).then(|| format!("{quote}{word}{quote}"))
}
