//! The advice of `skep doctor` and `skep status` for a machine that is a clone of another one.

use crate::{Action, Risk};

/// Says what the commands of [`reset`] do.
pub const RESET: &str = "To make the clone a new, empty node, run this on it. Then give it a host \
    name of its own, and join it with the command that 'skep swarm join-token worker' prints on a \
    manager. This deletes the clone's stopped containers and its volumes:";

/// Returns the commands that remove the node's identity and its old data from a clone. `program` is
/// `skep`, or `docker` on a machine without `skepd`.
pub fn reset(program: &str) -> [Action; 3] {
    // They are for the shell of the clone, so the dashboard must not offer to run them here.
    [
        Action::shell(Risk::StopsTasks, format!("{program} swarm leave")),
        // The stopped containers of its tasks would keep their volumes.
        Action::shell(Risk::LosesData, "docker container prune --force"),
        Action::shell(Risk::LosesData, "docker volume prune --all --force"),
    ]
}

/// Says how to keep the clone in place of the original.
pub const KEEP: &str = "To keep the clone instead, see 'A machine was cloned' in \
    docs/operations/recovery.md.";
