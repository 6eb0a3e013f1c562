//! The text of an error with its causes. An error of this workspace names only its own level.

use std::error::Error;

use tonic::Status;

/// An error and its causes on one line, without saying anything twice.
pub fn chain(error: &(dyn Error + 'static)) -> String {
    with_causes(error.to_string(), error.source())
}

/// The innermost cause of an error.
pub fn cause(mut error: &(dyn Error + 'static)) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}

/// The text of a failed call: a manager's answer, or why there is none. A broken connection alone
/// is a "transport error".
pub fn of_call(status: &Status) -> String {
    with_causes(status.message().to_owned(), status.source())
}

fn with_causes(mut text: String, mut cause: Option<&(dyn Error + 'static)>) -> String {
    while let Some(error) = cause {
        let error_text = error.to_string();
        if !text.contains(&error_text) {
            text.push_str(": ");
            text.push_str(&error_text);
        }
        cause = error.source();
    }
    text
}
