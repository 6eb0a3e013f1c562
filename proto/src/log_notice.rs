//! Notices: messages from a manager within a stream of logs, for example that a node has
//! disconnected.
//!
//! SwarmKit's protocol has no field for them, and an error would end the stream for the other nodes
//! as well. So a notice is a line on standard error of one of that node's tasks, marked by an
//! attribute. A client that does not know notices prints it like any other line.

use crate::swarmkit::LogMessage;

/// The attribute of a notice.
pub const ATTRIBUTE: &str = "skep.notice";

/// Whether the line is a notice from a manager. A container can fake one, if its log driver adds
/// labels as attributes. So a notice may change how a line is printed, but must not affect any
/// decision.
pub fn is_notice(message: &LogMessage) -> bool {
    message.attrs.iter().any(|attribute| attribute.key == ATTRIBUTE)
}
