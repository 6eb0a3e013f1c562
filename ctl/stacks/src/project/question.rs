//! Questions that only a person at a terminal gets. A script has the warning before them.

use std::io::{self, IsTerminal as _};

use skep_ctl_base::{
    console::{Stream, is_captured},
    errors::Failure,
    input,
};

/// Whether the user answers no.
pub fn is_declined(question: &str) -> Result<bool, Failure> {
    let has_terminal = !is_captured() && io::stdin().is_terminal() && Stream::Err.is_terminal();
    Ok(has_terminal && !input::confirmed(&format!("{question} [y/N] "))?)
}
