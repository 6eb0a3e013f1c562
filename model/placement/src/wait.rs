//! Why a task waits for its data. The reason is stored as the error in its status, which Docker's
//! clients show and leaders of other versions read. Only this file writes or reads that text.

use skep_objects::task::status_error;
use skep_proto::{ids::NodeId, skep::VolumePin, swarmkit::Task};
use skep_records::ReadError;

use crate::{
    Split,
    pinned_data::{self, Obstacle},
};

const NODE_UNKNOWN: &str = "the node that has its data is unknown";
const FOR_VOLUME: &str = "waiting for its volume";
const FOR_PATH: &str = "waiting for its host path";
const FOR_GROUP: &str = "waiting for its data group";
const CHECKING_PATHS: &str = "waiting for its host paths, which are being checked";

/// Why a task gets no node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DataWait {
    /// A record cannot be read.
    #[error("{NODE_UNKNOWN}: {0}")]
    Unreadable(#[from] ReadError),
    /// The task's data is on several nodes.
    #[error(
        "{FOR_VOLUME} {}, which is pinned on {}, apart from its other data; see 'skep volume move --help', or \
         'skep volume pin --add' for a second volume of that name", .0.name, .0.hostname
    )]
    Apart(Box<VolumePin>),
    /// The data of its group is on several nodes.
    #[error("{FOR_GROUP}: {0}")]
    Group(#[from] Split),
    /// A backup must not run on an empty volume.
    #[error(
        "{FOR_VOLUME} {0}, which is on no node or on several; name the node with 'skep volume pin'"
    )]
    NotPinned(String),
    /// A further replica must not take outdated data for its own.
    #[error(
        "{FOR_VOLUME} {name}, of which {hostname} has an old copy; delete that with 'skep volume rm', or use it with 'skep volume pin --add --force'"
    )]
    OldCopy {
        /// The volume.
        name: String,
        /// The node that the task would get.
        hostname: String,
    },
    /// The node lacks the data that the pin names, or must confirm it first.
    #[error("{FOR_VOLUME} {name}, which {obstacle}")]
    WrongData {
        /// The volume.
        name: String,
        /// The cause, and the ways out.
        obstacle: Box<Obstacle>,
    },
    /// The leader asks the node which data it has.
    #[error("{FOR_VOLUME}s, whose data is being checked")]
    CheckingVolumes,
    /// The leader has yet to ask nodes for its host paths.
    #[error("{CHECKING_PATHS}")]
    CheckingPaths,
    /// No node can give it a host path. The text has the path and the cause.
    #[error("{FOR_PATH} {0}")]
    MissingPath(String),
    /// An operation has locked the volume.
    #[error("{FOR_VOLUME} {name}, which is locked for {purpose}")]
    Locked {
        /// The volume.
        name: String,
        /// The purpose of the operation that holds the lock, such as `a move to node-2`.
        purpose: String,
    },
    /// The task is of a job that needs its volumes on this node for itself.
    #[error("{FOR_VOLUME}s, whose other users are stopped first")]
    InUse(NodeId),
}

impl DataWait {
    /// Formats the reason for use in a sentence that already names the data group.
    pub fn cause(&self) -> String {
        if let DataWait::Group(split) = self { split.to_string() } else { self.to_string() }
    }

    pub(crate) fn show_in(&self, task: &mut Task) {
        task.status.get_or_insert_default().err = self.to_string();
    }

    pub(crate) fn is_shown_by(&self, task: &Task) -> bool {
        status_error(task) == self.to_string()
    }
}

/// The part of a [`DataWait`] that can be read back from a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitKind {
    Unreadable,
    Group,
    CheckingPaths,
    MissingPath,
    /// Any reason about a volume.
    Volume,
}

impl WaitKind {
    /// `None` if the task does not wait for its data.
    pub fn of(task: &Task) -> Option<WaitKind> {
        match status_error(task) {
            CHECKING_PATHS => Some(WaitKind::CheckingPaths),
            text if text.starts_with(FOR_PATH) => Some(WaitKind::MissingPath),
            text if text.starts_with(FOR_VOLUME) => Some(WaitKind::Volume),
            text if text.starts_with(FOR_GROUP) => Some(WaitKind::Group),
            text => text.starts_with(NODE_UNKNOWN).then_some(WaitKind::Unreadable),
        }
    }
}

/// Whether the status of the task says that it waits for its data.
pub fn waits_for_data(task: &Task) -> bool {
    WaitKind::of(task).is_some()
}

/// Whether a line of progress quotes the wait for a volume that lacks its data.
pub fn mentions_lost_data(line: &str) -> bool {
    line.contains(pinned_data::FILL_ADVICE)
}
