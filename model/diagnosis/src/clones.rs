//! What `skep doctor` and `skep status` advise for a machine that is a clone of another one.

use crate::{Action, Risk};

/// Says what the commands of [`reset`] do.
pub const RESET: &str = "To make the clone a new, empty node, run this on it, and then join it with \
    the command that 'skep swarm join-token worker' prints on a manager. It deletes the clone's \
    volumes:";

/// Returns the commands that remove the node's identity and its old data from a clone. `program` is
/// `skep`, or `docker` on a machine without `skepd`.
pub fn reset(program: &str) -> [Action; 2] {
    // They are for the shell of the clone, so the dashboard must not offer to run them here.
    [
        Action::shell(Risk::StopsTasks, format!("{program} swarm leave")),
        Action::shell(Risk::LosesData, "docker volume prune --all --force"),
    ]
}

/// Says how to keep the clone in place of the original.
pub const KEEP: &str = "To keep the clone instead, see 'A machine was cloned' in \
    docs/operations/recovery.md.";
