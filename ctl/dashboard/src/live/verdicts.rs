//! The manager's latest answers about the health of the swarm, and the rows that combine them.
//!
//! The answers come at different intervals. One that has failed is forgotten, so a page never shows
//! what is not known as fine.

use skep_diagnosis::Finding;
use skep_proto::skep::{
    GetRaftStatusResponse, ListServiceHealthResponse, Quorum, health_verdict::Level,
};

use super::{
    headline::headline,
    managers,
    tables::{Kind, Tables},
};

/// The latest answers.
#[derive(Default)]
pub struct Verdicts {
    pub raft: Option<GetRaftStatusResponse>,
    pub diagnosis: Option<Diagnosis>,
    pub health: Option<ListServiceHealthResponse>,
}

/// The result of a diagnosis.
pub struct Diagnosis {
    pub findings: Vec<Finding>,
    pub quorum: Option<Quorum>,
    /// The raft group when the diagnosis began.
    pub group: Option<Group>,
}

/// The facts about the raft group whose change makes a diagnosis outdated.
#[derive(PartialEq)]
pub struct Group {
    leader_raft_id: u64,
    tolerated_failures: Option<u32>,
    voters: Vec<u64>,
}

impl Verdicts {
    /// Returns the raft group as it is now, or `None` if the daemon is no running manager.
    pub fn group(&self) -> Option<Group> {
        let raft = self.raft.as_ref()?;
        let voters = raft.members.iter().filter(|member| !member.learner);
        Some(Group {
            leader_raft_id: raft.leader_raft_id,
            tolerated_failures: raft.tolerated_failures,
            voters: voters.map(|member| member.raft_id).collect(),
        })
    }

    /// Returns the last diagnosis, unless the raft group has changed since it began.
    pub fn current_diagnosis(&self) -> Option<&Diagnosis> {
        self.diagnosis.as_ref().filter(|diagnosis| diagnosis.group == self.group())
    }
}

/// Changes the answers, and updates the rows that depend on several of them.
pub fn change(tables: &mut Tables, change: impl FnOnce(&mut Verdicts)) {
    let mut verdicts = std::mem::take(&mut tables.verdicts);
    change(&mut verdicts);
    let quorum = verdicts.current_diagnosis().and_then(|diagnosis| diagnosis.quorum.as_ref());
    managers::set(tables, verdicts.raft.as_ref(), quorum);
    tables.set_known(Kind::Headline, "all", Some(headline(&verdicts)));
    tables.verdicts = verdicts;
}

/// Returns the class by which pages choose the colour and the shape of a level.
pub fn class(level: Level) -> &'static str {
    match level {
        Level::Running => "ok",
        Level::Changing => "busy",
        Level::Warning => "warn",
        Level::Problem => "bad",
        Level::Unknown | Level::Idle | Level::Stopped => "off",
    }
}
