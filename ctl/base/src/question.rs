//! Questions that only a person at a terminal gets. A script has the warning before them.

use std::io::{self, IsTerminal as _};

use crate::{
    console::{Stream, is_captured},
    errors::{Failure, one_line},
    input,
};

/// Whether a person can answer.
pub fn has_terminal() -> bool {
    !is_captured() && io::stdin().is_terminal() && Stream::Err.is_terminal()
}

/// Whether the user answers no.
pub fn is_declined(question: &str) -> Result<bool, Failure> {
    Ok(has_terminal() && !input::confirmed(&format!("{question} [y/N] "))?)
}

/// Fails if the user does not accept a warning that begins with a noun, such as "service db gets…".
pub fn confirm(warning: &str) -> Result<(), Failure> {
    if is_declined(&one_line(&format!("The {warning}. Continue?")))? {
        return Err(Failure::Invalid("nothing was changed".into()));
    }
    Ok(())
}
