//! The words for operations on volumes, and the commands for nodes.

use crate::skep::{
    LocalVolume, PinnedData, VolumeCommand, VolumeOperation,
    local_volume::State,
    pinned_data::State as DataState,
    volume_command::Action,
    volume_operation::{Kind, Phase},
};

impl LocalVolume {
    /// Returns a short text for an unusual state of the volume; empty if there is none.
    pub fn status(&self) -> &'static str {
        let data = self.pin.as_ref().and_then(|pin| pin.data.as_ref()).map(PinnedData::state);
        match self.state() {
            State::NodeRemoved => "node removed",
            _ if data == Some(DataState::Awaited) => "awaits data",
            _ if data == Some(DataState::Missing) => "missing",
            _ if data == Some(DataState::Old) => "old copy",
            _ if data == Some(DataState::Other) => "other data",
            _ if matches!(data, Some(DataState::Raised | DataState::Restored)) => "unconfirmed",
            State::Missing => "missing",
            _ if self.is_old => "old copy",
            State::NotReporting => "not reporting",
            State::Present => "",
        }
    }
}

impl VolumeOperation {
    /// Whether it is done, has failed or was cancelled.
    pub fn has_ended(&self) -> bool {
        self.phase() >= Phase::Done
    }

    /// Returns whether the operation includes the volume with this name.
    pub fn concerns(&self, name: &str) -> bool {
        self.volumes.iter().any(|volume| volume == name)
    }

    /// Whether its volumes and their tasks go to another node.
    pub fn changes_node(&self) -> bool {
        self.kind() == Kind::Move || self.node_id != self.to_node_id
    }

    /// Describes the operation's purpose, such as `a move to node-2`.
    pub fn purpose(&self) -> String {
        match self.kind() {
            Kind::Move => format!("a move to {}", self.to_hostname),
            Kind::Snapshot if self.is_for_backup => "a backup".to_owned(),
            Kind::Import if self.is_for_backup => "a restore".to_owned(),
            Kind::Snapshot => "an export".to_owned(),
            Kind::Import => "an import".to_owned(),
            Kind::Job => "a job".to_owned(),
        }
    }
}

impl Kind {
    /// Returns the name of this kind in lists and events.
    pub fn word(self) -> &'static str {
        match self {
            Kind::Move => "move",
            Kind::Snapshot => "export",
            Kind::Import => "import",
            Kind::Job => "job",
        }
    }
}

impl Phase {
    /// Returns the name of this phase in lists and events.
    pub fn word(self) -> &'static str {
        match self {
            Phase::Preparing => "preparing",
            Phase::Copying => "copying",
            Phase::Stopping => "stopping",
            Phase::Stopped => "stopped",
            Phase::Starting => "starting",
            Phase::Done => "done",
            Phase::Failed => "failed",
            Phase::Cancelled => "cancelled",
        }
    }
}

impl VolumeCommand {
    /// A command without further parameters.
    pub fn new(action: Action, name: &str, transfer_id: u64) -> VolumeCommand {
        VolumeCommand {
            action: action.into(),
            name: name.to_owned(),
            transfer_id,
            ..Default::default()
        }
    }

    /// Whether it carries the data of a volume, and so needs a connection of its own.
    pub fn is_bulk(&self) -> bool {
        matches!(
            self.action(),
            Action::Send
                | Action::SendLast
                | Action::Receive
                | Action::Pack
                | Action::Unpack
                | Action::UnpackPlain
        )
    }
}
