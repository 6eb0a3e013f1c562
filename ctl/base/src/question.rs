//! Questions before a change that can lose data. Without a terminal, the answer is no.

use std::io::{self, IsTerminal as _};

use crate::{
    console::{Stream, is_captured},
    errors::{Failure, one_line},
    input,
};

/// Returns whether a person can answer a prompt: standard input and standard error are terminals,
/// and the output is not captured.
pub fn has_terminal() -> bool {
    !is_captured() && io::stdin().is_terminal() && Stream::Err.is_terminal()
}

/// Whether a question can get the answer yes. A dry run then shows what follows from that answer.
pub fn can_be_accepted() -> bool {
    has_terminal() || is_captured()
}

/// Asks a person, and returns whether the answer is yes. The user of the dashboard has answered
/// already, in the dialog that has shown the command's dry run.
pub fn is_accepted(question: &str) -> Result<bool, Failure> {
    if !has_terminal() {
        return Ok(is_captured());
    }
    input::confirmed(&format!("{} [y/N] ", one_line(question)))
}

/// Fails unless the answer is yes. `otherwise` is the result without it, for the error.
pub fn confirm(question: &str, otherwise: &str) -> Result<(), Failure> {
    if !can_be_accepted() {
        let text = format!("{otherwise}; without a terminal, add --yes");
        return Err(Failure::Invalid(one_line(&text)));
    }
    if !is_accepted(question)? {
        return Err(Failure::Invalid(one_line(&format!("aborted: {otherwise}"))));
    }
    Ok(())
}

/// Asks like [`confirm`], with a warning that begins with a noun, such as "service db gets…".
pub fn confirm_warning(warning: &str) -> Result<(), Failure> {
    let unchanged = "nothing was changed";
    let otherwise =
        if has_terminal() { unchanged.to_owned() } else { format!("{warning}; {unchanged}") };
    confirm(&format!("The {warning}. Continue?"), &otherwise)
}
