//! The text of an error with its causes. An error of this workspace names only its own level.

use std::error::Error;

use tonic::Status;

/// An error and its causes on one line, without saying anything twice.
pub fn chain(error: &(dyn Error + 'static)) -> String {
    with_causes(own_text(error), error.source())
}

/// The innermost cause of an error.
pub fn cause(mut error: &(dyn Error + 'static)) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    own_text(error)
}

/// The text of a failed call: a manager's answer, or why there is none. A broken connection alone
/// is a "transport error".
pub fn of_call(status: &Status) -> String {
    with_causes(status.message().to_owned(), status.source())
}

/// A status displays its fields and its causes as debug text, so only its message is used.
fn own_text(error: &(dyn Error + 'static)) -> String {
    let boxed = || error.downcast_ref::<Box<Status>>().map(|status| &**status);
    match error.downcast_ref::<Status>().or_else(boxed) {
        Some(status) if status.message().is_empty() => status.code().description().to_owned(),
        Some(status) => status.message().to_owned(),
        None => error.to_string(),
    }
}

fn with_causes(mut text: String, mut cause: Option<&(dyn Error + 'static)>) -> String {
    while let Some(error) = cause {
        let error_text = own_text(error);
        if !text.contains(&error_text) {
            text.push_str(": ");
            text.push_str(&error_text);
        }
        cause = error.source();
    }
    text
}
