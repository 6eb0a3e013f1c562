//! The error type of the simulation's checks.

use std::fmt;

/// An invariant that does not hold, or a condition that is not met yet.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Violation(String);

impl Violation {
    /// A violation with this description.
    pub fn new(what: impl fmt::Display) -> Violation {
        Violation(what.to_string())
    }
}

/// Makes a [`Violation`], with the arguments of `format!`.
macro_rules! violation {
    ($($arguments:tt)*) => { $crate::Violation::new(format_args!($($arguments)*)) };
}
