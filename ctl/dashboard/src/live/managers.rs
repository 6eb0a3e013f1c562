//! The rows of the raft group: its members, and its quorum. Pure.

use serde::Serialize;
use skep_diagnosis::quorum::{margin, quorum as needed};
use skep_proto::skep::{GetRaftStatusResponse, Quorum, RaftPeer};

use super::tables::{Kind, Tables};

#[derive(Serialize)]
struct ManagerRow<'m> {
    name: &'m str,
    address: &'m str,
    leader: bool,
    votes: bool,
    level: &'static str,
    text: &'static str,
    /// The entries that it lacks. Only the leader knows that.
    lag: Option<u64>,
    /// Why it cannot be demoted now, or an empty string.
    must_stay: String,
}

#[derive(Serialize)]
struct QuorumRow {
    voters: usize,
    working: usize,
    needed: usize,
    level: &'static str,
    text: String,
}

/// Sets the rows. Without `quorum`, no manager is shown as working. Without `raft`, there are none.
pub fn set(tables: &mut Tables, raft: Option<&GetRaftStatusResponse>, quorum: Option<&Quorum>) {
    let mut ids = Vec::new();
    if let Some(raft) = raft {
        for member in &raft.members {
            let id = tables.paired.row_id(&member.node_id);
            tables.set_known(Kind::Manager, &id, Some(manager_row(raft, member, quorum)));
            ids.push(id);
        }
    }
    tables.retain(Kind::Manager, |id| ids.iter().any(|current| current == id));
    tables.set_known(Kind::Quorum, "all", quorum.map(quorum_row));
}

fn manager_row<'m>(
    raft: &GetRaftStatusResponse,
    member: &'m RaftPeer,
    quorum: Option<&Quorum>,
) -> ManagerRow<'m> {
    let is_lost = quorum.is_some_and(|quorum| quorum.lost_ids.contains(&member.node_id));
    let leader = member.leader && !is_lost && quorum.is_none_or(|quorum| quorum.has_leader);
    let (level, text) = match quorum {
        _ if member.learner => ("busy", "catching up"),
        _ if is_lost => ("bad", "not working"),
        None => ("off", "not checked"),
        Some(quorum) if !quorum.has_leader => ("warn", "has no leader"),
        Some(_) if leader => ("ok", "leader"),
        Some(_) => ("ok", "follower"),
    };
    let quorum = quorum.filter(|_| !member.learner);
    ManagerRow {
        name: &member.hostname,
        address: &member.addr,
        leader,
        votes: !member.learner,
        level,
        text,
        lag: raft.serving_writes.then_some(member.lag_entries),
        must_stay: quorum.and_then(|quorum| why_it_must_stay(quorum, is_lost)).unwrap_or_default(),
    }
}

fn working(quorum: &Quorum) -> usize {
    (quorum.voters as usize).saturating_sub(quorum.lost_ids.len())
}

/// Returns why the leader would refuse the demotion of a voter.
fn why_it_must_stay(quorum: &Quorum, is_lost: bool) -> Option<String> {
    let others = (quorum.voters as usize).saturating_sub(1);
    let working = working(quorum).saturating_sub(usize::from(!is_lost));
    if others == 0 {
        return Some("It is the only manager. First promote or add another one.".to_owned());
    }
    margin(others, working).is_none().then(|| {
        format!(
            "The swarm would lose its quorum: {working} of the other {others} managers work, and {} are needed. First start or demote those that do not.",
            needed(others)
        )
    })
}

fn quorum_row(quorum: &Quorum) -> QuorumRow {
    let voters = quorum.voters as usize;
    let (level, text) = match quorum.margin {
        None => ("bad", "no majority".to_owned()),
        Some(_) if !quorum.has_leader => ("bad", "no leader".to_owned()),
        Some(0) => ("warn", "can lose none".to_owned()),
        Some(count) => ("ok", format!("can lose {count}")),
    };
    QuorumRow { voters, working: working(quorum), needed: needed(voters), level, text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manager_must_stay_if_the_others_would_have_no_majority() {
        for (voters, lost, is_lost, must_stay) in [
            (1, 0, false, true),
            (2, 0, false, false),
            (3, 0, false, false),
            (3, 1, false, true),
            (3, 1, true, false),
            (5, 1, false, false),
            (5, 2, false, true),
        ] {
            let quorum =
                Quorum { voters, lost_ids: vec![String::new(); lost], ..Default::default() };
            let found = why_it_must_stay(&quorum, is_lost);
            assert_eq!(found.is_some(), must_stay, "{lost} of {voters} are lost: {found:?}");
        }
    }
}
