//! The words for states, roles and the like.

use skep_proto::swarmkit::{
    Node, NodeRole, TaskState,
    container_spec::Isolation,
    endpoint_spec::ResolutionMode,
    mount,
    node_spec::Availability,
    node_status,
    port_config::{Protocol, PublishMode},
    raft_member_status,
    restart_policy::RestartCondition,
    service_spec::Mode,
    update_config::{FailureAction, UpdateOrder},
    update_status::UpdateState,
};

/// What the word stands for, of `all` that there is a word for.
pub fn meaning<T: Copy, const N: usize>(
    word: &str,
    all: [T; N],
    word_of: fn(T) -> &'static str,
) -> Option<T> {
    all.into_iter().find(|one| word_of(*one) == word)
}

/// The first letter as a capital.
pub fn capitalized(word: &str) -> String {
    let mut letters = word.chars();
    letters.next().map_or_else(String::new, |first| first.to_uppercase().chain(letters).collect())
}

/// How a node is.
pub fn node_state(node: &Node) -> &'static str {
    match node.status.as_ref().map(|s| s.state()).unwrap_or_default() {
        node_status::State::Unknown => "unknown",
        node_status::State::Down => "down",
        node_status::State::Ready => "ready",
        node_status::State::Disconnected => "disconnected",
    }
}

/// Whether a node takes work.
pub fn availability(node: &Node) -> &'static str {
    availability_word(node.spec.as_ref().map(|s| s.availability()).unwrap_or_default())
}

/// The word of an availability.
pub fn availability_word(availability: Availability) -> &'static str {
    match availability {
        Availability::Active => "active",
        Availability::Pause => "pause",
        Availability::Drain => "drain",
    }
}

/// The word of a role.
pub fn role(role: NodeRole) -> &'static str {
    match role {
        NodeRole::Worker => "worker",
        NodeRole::Manager => "manager",
    }
}

/// Whether the leader reaches a manager.
pub fn reachability(node: &Node) -> &'static str {
    use raft_member_status::Reachability;
    match node.manager_status.as_ref().map(|s| s.reachability()).unwrap_or_default() {
        Reachability::Unknown => "unknown",
        Reachability::Unreachable => "unreachable",
        Reachability::Reachable => "reachable",
    }
}

/// The word of a task's state.
pub fn task_state(state: TaskState) -> &'static str {
    match state {
        TaskState::New => "new",
        TaskState::Pending => "pending",
        TaskState::Assigned => "assigned",
        TaskState::Accepted => "accepted",
        TaskState::Preparing => "preparing",
        TaskState::Ready => "ready",
        TaskState::Starting => "starting",
        TaskState::Running => "running",
        TaskState::Complete => "complete",
        TaskState::Shutdown => "shutdown",
        TaskState::Failed => "failed",
        TaskState::Rejected => "rejected",
        TaskState::Remove => "remove",
        TaskState::Orphaned => "orphaned",
    }
}

/// The word for how far an update is, as Docker spells it.
pub fn update_state(state: UpdateState) -> &'static str {
    match state {
        UpdateState::Unknown => "",
        UpdateState::Updating => "updating",
        UpdateState::Paused => "paused",
        UpdateState::Completed => "completed",
        UpdateState::RollbackStarted => "rollback_started",
        UpdateState::RollbackPaused => "rollback_paused",
        UpdateState::RollbackCompleted => "rollback_completed",
    }
}

/// The word for when a task that ended is replaced.
pub fn restart_condition(condition: RestartCondition) -> &'static str {
    match condition {
        RestartCondition::None => "none",
        RestartCondition::OnFailure => "on-failure",
        RestartCondition::Any => "any",
    }
}

/// The word for what an update does when tasks fail.
pub fn failure_action(action: FailureAction) -> &'static str {
    match action {
        FailureAction::Pause => "pause",
        FailureAction::Continue => "continue",
        FailureAction::Rollback => "rollback",
    }
}

/// The word for which of two tasks goes first in an update.
pub fn update_order(order: UpdateOrder) -> &'static str {
    match order {
        UpdateOrder::StopFirst => "stop-first",
        UpdateOrder::StartFirst => "start-first",
    }
}

/// The word of a service's mode.
pub fn mode(mode: Option<&Mode>) -> &'static str {
    match mode {
        Some(Mode::Replicated(_)) | None => "replicated",
        Some(Mode::Global(_)) => "global",
        Some(Mode::ReplicatedJob(_)) => "replicated-job",
        Some(Mode::GlobalJob(_)) => "global-job",
    }
}

/// The word for how a service's name is resolved.
pub fn resolution_mode(mode: ResolutionMode) -> &'static str {
    match mode {
        ResolutionMode::Vip => "vip",
        ResolutionMode::Dnsrr => "dnsrr",
    }
}

/// The word of a port's protocol.
pub fn protocol(protocol: Protocol) -> &'static str {
    match protocol {
        Protocol::Tcp => "tcp",
        Protocol::Udp => "udp",
        Protocol::Sctp => "sctp",
    }
}

/// The word for where a port is published.
pub fn publish_mode(mode: PublishMode) -> &'static str {
    match mode {
        PublishMode::Ingress => "ingress",
        PublishMode::Host => "host",
    }
}

/// The word for what is mounted.
pub fn mount_type(kind: mount::Type) -> &'static str {
    match kind {
        mount::Type::Bind => "bind",
        mount::Type::Volume => "volume",
        mount::Type::Tmpfs => "tmpfs",
        mount::Type::Npipe => "npipe",
        mount::Type::Cluster => "cluster",
    }
}

/// The word for how a container is kept apart on Windows.
pub fn isolation(isolation: Isolation) -> &'static str {
    match isolation {
        Isolation::Default => "default",
        Isolation::Process => "process",
        Isolation::Hyperv => "hyperv",
    }
}
