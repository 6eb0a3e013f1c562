//! The operations on the container of a task: which method carries each, and what it needs.

use crate::{
    roles::Permission,
    skep::{ContainerCall, ContainerFrame, ContainerOperation, container_frame::Kind},
};

/// The streaming methods of `skep.v1.Containers`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// Creates an exec, or attaches to a one-off task.
    Exec,
    /// Reads or writes files.
    Copy,
    /// Connects to a port.
    Forward,
    /// Everything else. It is not audited.
    GetStream,
}

impl ContainerOperation {
    /// Returns the only gRPC method that accepts this operation.
    pub fn method(self) -> Method {
        match self {
            Self::CreateExec | Self::Attach => Method::Exec,
            Self::GetArchive | Self::PutArchive => Method::Copy,
            Self::Forward => Method::Forward,
            _ => Method::GetStream,
        }
    }

    /// Returns the permission that a user needs in the task's stack for this operation. Deployers
    /// may also inspect.
    pub fn permission(self) -> Permission {
        match self {
            Self::Stats => Permission::View,
            Self::State | Self::Logs => Permission::Logs,
            Self::Attach | Self::Resize => Permission::Deploy,
            _ => Permission::Exec,
        }
    }

    /// Returns whether the operation is allowed only on the task of `skep run`: attach and resize.
    pub fn is_for_one_off(self) -> bool {
        matches!(self, Self::Attach | Self::Resize)
    }

    /// Whether it may carry much data, and so needs a connection of its own from the node.
    pub fn is_bulk(self) -> bool {
        matches!(
            self,
            Self::Logs
                | Self::StartExec
                | Self::Attach
                | Self::GetArchive
                | Self::PutArchive
                | Self::Forward
        )
    }
}

impl ContainerCall {
    /// A call without parameters.
    pub fn new(task_id: &str, operation: ContainerOperation) -> ContainerCall {
        ContainerCall {
            task_id: task_id.to_owned(),
            operation: operation.into(),
            ..Default::default()
        }
    }
}

impl ContainerFrame {
    /// Returns the call, if this is a client's first frame.
    pub fn call(&self) -> Option<&ContainerCall> {
        match &self.kind {
            Some(Kind::Call(call)) => Some(call),
            _ => None,
        }
    }
}

impl From<Kind> for ContainerFrame {
    fn from(kind: Kind) -> ContainerFrame {
        ContainerFrame { kind: Some(kind) }
    }
}
