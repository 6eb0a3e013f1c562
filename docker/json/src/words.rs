//! Docker's names for enum values such as states and roles.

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

/// Returns the value in `all` that has this name.
pub fn meaning<T: Copy, const N: usize>(
    word: &str,
    all: [T; N],
    word_of: fn(T) -> &'static str,
) -> Option<T> {
    all.into_iter().find(|one| word_of(*one) == word)
}

/// Capitalizes the first letter.
pub fn capitalized(word: &str) -> String {
    let mut letters = word.chars();
    let mut text = String::with_capacity(word.len());
    text.extend(letters.next().into_iter().flat_map(char::to_uppercase));
    text + letters.as_str()
}

/// Returns Docker's name for the state of a node.
pub fn node_state(node: &Node) -> &'static str {
    match node.status.as_ref().map(|s| s.state()).unwrap_or_default() {
        node_status::State::Unknown => "unknown",
        node_status::State::Down => "down",
        node_status::State::Ready => "ready",
        node_status::State::Disconnected => "disconnected",
    }
}

/// Returns Docker's name for the availability of a node.
pub fn availability(node: &Node) -> &'static str {
    availability_word(node.spec.as_ref().map(|s| s.availability()).unwrap_or_default())
}

/// Returns Docker's name for an availability.
pub fn availability_word(availability: Availability) -> &'static str {
    match availability {
        Availability::Active => "active",
        Availability::Pause => "pause",
        Availability::Drain => "drain",
    }
}

/// Returns Docker's name for a role.
pub fn role(role: NodeRole) -> &'static str {
    match role {
        NodeRole::Worker => "worker",
        NodeRole::Manager => "manager",
    }
}

/// Returns the API's word for whether the leader can reach this manager.
pub fn reachability(node: &Node) -> &'static str {
    use raft_member_status::Reachability;
    match node.manager_status.as_ref().map(|s| s.reachability()).unwrap_or_default() {
        Reachability::Unknown => "unknown",
        Reachability::Unreachable => "unreachable",
        Reachability::Reachable => "reachable",
    }
}

/// Returns Docker's name for a task's state.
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

/// Returns Docker's name for an update's state.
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

/// Returns Docker's name for a restart condition.
pub fn restart_condition(condition: RestartCondition) -> &'static str {
    match condition {
        RestartCondition::None => "none",
        RestartCondition::OnFailure => "on-failure",
        RestartCondition::Any => "any",
    }
}

/// Returns Docker's name for an update's failure action.
pub fn failure_action(action: FailureAction) -> &'static str {
    match action {
        FailureAction::Pause => "pause",
        FailureAction::Continue => "continue",
        FailureAction::Rollback => "rollback",
    }
}

/// Returns Docker's name for an update order.
pub fn update_order(order: UpdateOrder) -> &'static str {
    match order {
        UpdateOrder::StopFirst => "stop-first",
        UpdateOrder::StartFirst => "start-first",
    }
}

/// Returns Docker's name for a service's mode.
pub fn mode(mode: Option<&Mode>) -> &'static str {
    match mode {
        Some(Mode::Replicated(_)) | None => "replicated",
        Some(Mode::Global(_)) => "global",
        Some(Mode::ReplicatedJob(_)) => "replicated-job",
        Some(Mode::GlobalJob(_)) => "global-job",
    }
}

/// Returns Docker's name for an endpoint's resolution mode.
pub fn resolution_mode(mode: ResolutionMode) -> &'static str {
    match mode {
        ResolutionMode::Vip => "vip",
        ResolutionMode::Dnsrr => "dnsrr",
    }
}

/// Returns Docker's name for a port's protocol.
pub fn protocol(protocol: Protocol) -> &'static str {
    match protocol {
        Protocol::Tcp => "tcp",
        Protocol::Udp => "udp",
        Protocol::Sctp => "sctp",
    }
}

/// Returns Docker's name for a port's publish mode.
pub fn publish_mode(mode: PublishMode) -> &'static str {
    match mode {
        PublishMode::Ingress => "ingress",
        PublishMode::Host => "host",
    }
}

/// Returns Docker's name for a mount type.
pub fn mount_type(kind: mount::Type) -> &'static str {
    match kind {
        mount::Type::Bind => "bind",
        mount::Type::Volume => "volume",
        mount::Type::Tmpfs => "tmpfs",
        mount::Type::Npipe => "npipe",
        mount::Type::Cluster => "cluster",
    }
}

/// Returns Docker's name for a Windows container's isolation mode.
pub fn isolation(isolation: Isolation) -> &'static str {
    match isolation {
        Isolation::Default => "default",
        Isolation::Process => "process",
        Isolation::Hyperv => "hyperv",
    }
}
