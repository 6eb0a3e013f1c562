//! The calls that a volume needs, and what their errors mean. Pure.

use skep_objects::volumes::cluster_volumes::{is_single_node, status_on};
use skep_proto::swarmkit::{Volume, VolumeInfo, volume_publish_status::State};
use skep_records::{ReadResult as _, cluster_volumes as records};
use skep_store::Tables;
use tonic::Code;

use crate::messages::{self, Strings};

/// A call to the plugin. Nodes have the swarm's IDs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    Create,
    Publish(String),
    Unpublish(String),
    Delete,
}

/// The result of a step.
pub enum Outcome {
    Created(VolumeInfo),
    Published(Strings),
    Unpublished,
    Deleted,
}

impl Step {
    /// Returns the plugin calls that the volume's state requires.
    pub fn all(volume: &Volume) -> Vec<Step> {
        // Also before a deletion, which needs the plugin's ID of the volume.
        if volume.volume_info.is_none() {
            return vec![Step::Create];
        }
        let statuses = &volume.publish_status;
        if volume.pending_delete && statuses.is_empty() {
            return vec![Step::Delete];
        }
        // A stock leader asks for the second node before the first has released the volume.
        let may_publish = !is_single_node(volume) || statuses.len() == 1;
        let steps = statuses.iter().filter_map(|status| match status.state() {
            State::PendingPublish if may_publish => Some(Step::Publish(status.node_id.clone())),
            State::PendingUnpublish => Some(Step::Unpublish(status.node_id.clone())),
            _ => None,
        });
        steps.collect()
    }

    pub fn path(&self) -> &'static str {
        match self {
            Step::Create => messages::CREATE,
            Step::Publish(_) => messages::PUBLISH,
            Step::Unpublish(_) => messages::UNPUBLISH,
            Step::Delete => messages::DELETE,
        }
    }

    pub fn verb(&self) -> &'static str {
        match self {
            Step::Create => "create",
            Step::Publish(_) => "attach",
            Step::Unpublish(_) => "detach",
            Step::Delete => "delete",
        }
    }

    pub fn node_id(&self) -> Option<&str> {
        match self {
            Step::Publish(node_id) | Step::Unpublish(node_id) => Some(node_id),
            Step::Create | Step::Delete => None,
        }
    }

    /// Whether an error of this step is stored. An update of the volume clears it.
    pub fn has_failed(&self, tables: &Tables, volume: &Volume) -> bool {
        match self.node_id() {
            Some(node) => status_on(volume, node).is_some_and(|status| !status.message.is_empty()),
            None => !records::get(tables, &volume.id).unreadable_as_absent().error.is_empty(),
        }
    }
}

/// Whether CSI forbids repeating the same request.
pub fn is_final(code: Code) -> bool {
    use Code::*;
    matches!(code, InvalidArgument | AlreadyExists | OutOfRange | Unimplemented)
}

/// Whether the plugin has refused the call, so that it had no effect.
pub fn is_refusal(code: Code) -> bool {
    use Code::*;
    is_final(code) || matches!(code, ResourceExhausted | PermissionDenied | Unauthenticated)
}
