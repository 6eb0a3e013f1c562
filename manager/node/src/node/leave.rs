//! How a manager leaves the raft group, and the warning before it does.

use skep_ca::Role;

use super::Node;

/// Docker's advice to an operator who risks the quorum.
const LOST_CONSENSUS: &str = "The only way to restore a swarm that has lost consensus is to reinitialize it with \
    `--force-new-cluster`. Use `--force` to suppress this message.";

impl Node {
    /// Returns a warning about the effect of leaving the swarm, or `None` if that is harmless.
    pub fn leave_warning(&self) -> Option<String> {
        if self.identity().role != Role::Manager || self.original.is_some() {
            return None;
        }
        let Some(manager) = self.manager() else { return Some(LOST_CONSENSUS.to_owned()) };
        let status = manager.raft().status();
        let members = status.members.voters().count();
        if members <= 1 {
            return Some(
                "Removing the last manager erases all current state of the swarm. Use `--force` to ignore this message."
                    .to_owned(),
            );
        }

        let reachable =
            status.members.voters().filter(|member| status.reachable(member.raft_id)).count();
        Some(match manager.raft().check_removal(status.own) {
            Err(skep_raft::MembershipError::QuorumLoss { remaining, needed, .. }) => format!(
                "Removing this node leaves {} managers out of {members}; {needed} of the {remaining} remaining ones \
                 have to be reachable. Without a Raft quorum your swarm will be inaccessible. {LOST_CONSENSUS}",
                reachable.saturating_sub(1)
            ),
            _ => format!(
                "Demote it first (`skep node demote`), so that its place in the quorum is given up. {LOST_CONSENSUS}"
            ),
        })
    }

    /// Leaves the raft group for good, if this node is a manager: transfers the leadership and
    /// removes the member, as far as others can be reached and the quorum allows it. Bounded in
    /// time; errors are ignored.
    pub async fn leave_raft_group(&self) {
        self.leaving.cancel();
        if let Some(manager) = self.manager() {
            manager.leave_raft_group().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::{LOCALHOST, Machine};

    #[tokio::test]
    async fn the_last_manager_is_warned_that_leaving_erases_the_swarm() {
        let (machine, _) = Machine::manager_at(LOCALHOST).await;

        let refusal = machine.daemon.leave(false).await.unwrap_err().to_string();

        assert!(refusal.contains("Removing the last manager erases all"), "{refusal}");
    }
}
