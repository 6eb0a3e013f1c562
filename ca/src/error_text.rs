//! Formats errors with their causes. The message of an error in this workspace does not include its
//! source.

use std::error::Error;

use tonic::Status;

/// Formats an error and its causes on one line, omitting causes whose text is already included.
pub fn chain(error: &(dyn Error + 'static)) -> String {
    with_causes(own_text(error), error.source())
}

/// Returns the text of an error's innermost cause.
pub fn cause(mut error: &(dyn Error + 'static)) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    own_text(error)
}

/// Formats a failed gRPC call: the manager's answer, or why there is none. Includes the causes,
/// because the message of a broken connection is only "transport error".
pub fn of_call(status: &Status) -> String {
    with_causes(status.message().to_owned(), status.source())
}

/// Returns an error's own message, without its causes. For a gRPC status that is its `message`,
/// because its `Display` prints all fields and causes as debug text.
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
