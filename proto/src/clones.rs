//! How a manager tells a node that another machine has its identity, as after a disk was cloned.

use tonic::{Code, Status};

/// The metadata key whose value is the address of the machine that has the identity.
const ORIGINAL: &str = "skep-original";

/// Describes the state of a clone. `original` is the address of the machine with its identity.
pub fn cause(original: &str) -> String {
    format!(
        "this machine is a clone: the machine at {original} is the same node, and was there first"
    )
}

/// Builds the error for a call of a clone.
pub fn refusal(original: &str) -> Status {
    let mut status = Status::already_exists(cause(original));
    if let Ok(value) = original.parse() {
        status.metadata_mut().insert(ORIGINAL, value);
    }
    status
}

/// Returns the address of the original, if the status is a [`refusal`].
pub fn original_in(status: &Status) -> Option<&str> {
    if status.code() != Code::AlreadyExists {
        return None;
    }
    status.metadata().get(ORIGINAL)?.to_str().ok()
}
