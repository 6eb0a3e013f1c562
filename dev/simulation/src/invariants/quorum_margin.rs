//! A leader does not claim to tolerate more failures than it does, once it has had the time to
//! notice a fault. That it claims no less is part of [`convergence`](super::convergence).

use std::{collections::BTreeMap, time::Duration};

use crate::{
    Violation,
    world::{HostId, Machine, World},
};

/// The time to notice a member that does not answer: two of SwarmKit's election timeouts.
const SILENCE_NOTICED: Duration = Duration::from_secs(21);
/// The time to notice a hung disk: the members of a quiet group write every five minutes.
const HUNG_DISK_NOTICED: Duration = Duration::from_secs(335);
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Default)]
pub struct QuorumMargin {
    /// By leader and raft ID: the term, and since when the member has been of no use in it.
    useless_since: BTreeMap<(HostId, u64), (u64, Duration)>,
    next_check: Duration,
}

impl QuorumMargin {
    pub fn check(&mut self, world: &World) -> Result<(), Violation> {
        if world.now() < self.next_check {
            return Ok(());
        }
        self.next_check = world.now() + CHECK_INTERVAL;

        let before = std::mem::take(&mut self.useless_since);
        for leader in world.daemons().filter(|machine| machine.is_running()) {
            let Some(status) = leader.manager().map(|manager| manager.raft().status()) else {
                continue;
            };
            let Some(claimed) = status.tolerated_failures() else { continue };

            // A voter with a fault still counts as useful until the leader can have noticed the
            // fault.
            let mut useful = 0;
            for member in status.members.voters() {
                let runs_member = |machine: &&Machine| {
                    machine
                        .manager()
                        .is_some_and(|manager| manager.raft().status().own == member.raft_id)
                };
                let Some(noticed_after) = fault(world, leader, world.daemons().find(runs_member))
                else {
                    useful += 1;
                    continue;
                };
                let key = (leader.host.id, member.raft_id.0);
                let since = before
                    .get(&key)
                    .filter(|(term, _)| *term == status.term)
                    .map_or(world.now(), |(_, since)| *since);
                self.useless_since.insert(key, (status.term, since));
                useful += usize::from(world.now() < since + noticed_after);
            }

            let voters = status.members.voters().count();
            if claimed > useful.saturating_sub(voters / 2 + 1) {
                let name = &leader.host.name;
                return Err(violation!(
                    "{name} claims to tolerate {claimed} failures, but only {useful} of {voters} voters work"
                ));
            }
        }
        Ok(())
    }
}

/// Returns the time within which the leader must notice that a member cannot store its entries,
/// because it is down, cut off or has a hung disk. Returns `None` for a healthy member.
fn fault(world: &World, leader: &Machine, member: Option<&Machine>) -> Option<Duration> {
    let Some(member) = member.filter(|member| member.is_running()) else {
        return Some(SILENCE_NOTICED);
    };
    let (network, from, to) = (world.network.lock(), leader.host.id, member.host.id);
    if !(network.passes(from, to) && network.passes(to, from)) {
        return Some(SILENCE_NOTICED);
    }
    member.host.disk.is_hung().then_some(HUNG_DISK_NOTICED)
}
