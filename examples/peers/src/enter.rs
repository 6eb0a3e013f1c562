//! How a node enters its group: it returns to the group in its folder, creates a new one, or joins
//! one.
//!
//! There must never be a second group, and no node may vote twice. See the crate documentation.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use futures::future::join_all;
use rand::Rng as _;
use skep_raft::{Member, RaftId, Start, StartError};
use tokio::time::Instant;
use tonic::{Code, Status};

use crate::{
    Security, ask,
    folder::{Folder, FolderError, Identity},
    transport::Shared,
    wire::{JoinReply, JoinRequest, NAME_BYTES_MAX, Whoami},
};

/// Interval between requests to the other nodes.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long a restarting node waits for the others to confirm its group.
const CHECK_TIMEOUT: Duration = Duration::from_millis(500);
/// Interval of log messages while waiting.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// Settings of a node.
#[derive(Clone, Debug)]
pub struct Setup {
    /// Unique name in the group; 1 to 255 bytes.
    pub name: String,
    /// Address for other members.
    pub addr: String,
    /// Folder for its files.
    pub folder: PathBuf,
    /// How it becomes a member the first time. After that, the folder has everything.
    pub bootstrap: Bootstrap,
    /// How the connections between members are secured.
    pub security: Security,
}

/// How a node becomes a member for the first time.
#[derive(Clone, Debug)]
pub enum Bootstrap {
    /// Together with these nodes, including itself: addresses by name, the same on all of them.
    Peers(BTreeMap<String, String>),
    /// Through any of these members.
    Join(Vec<String>),
}

/// Why a node could not enter its group.
#[derive(Debug, thiserror::Error)]
pub enum EnterError {
    /// The settings are inconsistent.
    #[error("{0}")]
    Setup(String),
    /// The folder cannot be used.
    #[error(transparent)]
    Folder(#[from] FolderError),
    /// The listener failed.
    #[error("cannot listen on the members' address")]
    Listen(#[source] std::io::Error),
    /// The raft node did not start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The member in this folder was permanently removed from the group.
    #[error(
        "this member was removed from its group; with an empty folder the node can join as a new one"
    )]
    Removed,
    /// The raft log is missing.
    #[error(
        "the folder's raft log is gone, and with it the votes of this member; \
         clear the whole folder, so that the node joins as a new member"
    )]
    LogLost,
    /// The other nodes have a different list or group.
    #[error("{0}")]
    Others(String),
    /// The leader refuses this node permanently.
    #[error("the group refused this node: {0}")]
    Refused(String),
}

impl Bootstrap {
    /// The list as text, equal on all nodes.
    pub(crate) fn listed(&self) -> String {
        let Bootstrap::Peers(all) = self else { return String::new() };
        let all: Vec<_> = all.iter().map(|(name, addr)| format!("{name}={addr}")).collect();
        all.join(",")
    }
}

impl Setup {
    pub(crate) fn check(&self) -> Result<(), EnterError> {
        let wrong = |text: String| Err(EnterError::Setup(text));
        if self.name.is_empty() || self.name.len() > NAME_BYTES_MAX {
            return wrong(format!("a name has 1 to {NAME_BYTES_MAX} bytes"));
        }
        match &self.bootstrap {
            Bootstrap::Peers(all) => match all.get(&self.name) {
                None => wrong(format!("{} is not among the nodes listed", self.name)),
                Some(addr) if *addr != self.addr => {
                    wrong(format!("{} is listed at {addr}, not at {}", self.name, self.addr))
                }
                Some(_) => Ok(()),
            },
            Bootstrap::Join(members) if members.is_empty() => {
                wrong("no member to join is given".to_owned())
            }
            Bootstrap::Join(_) => Ok(()),
        }
    }
}

/// Checks that the folder belongs to the same group as the nodes that answer. Does not wait for the
/// others: a group must be able to start while some are down.
pub(crate) async fn check_others(
    setup: &Setup,
    shared: &Shared,
    own: Option<u64>,
) -> Result<(), EnterError> {
    let others: Vec<_> = match &setup.bootstrap {
        Bootstrap::Peers(all) => all.values().filter(|addr| **addr != setup.addr).collect(),
        Bootstrap::Join(members) => members.iter().collect(),
    };
    let asked = others.into_iter().map(|addr| async move {
        let who = tokio::time::timeout(CHECK_TIMEOUT, ask::who(&shared.security, addr)).await;
        (addr, who.ok().and_then(Result::ok))
    });
    for (addr, who) in join_all(asked).await {
        if let Some(who) = who.filter(|who| who.member && Some(who.cluster) != own) {
            return Err(EnterError::Others(format!(
                "{} holds a member of group {:016x}, and {} at {addr} is one of {:016x}: the folder or \
                 the address is wrong",
                setup.folder.display(),
                own.unwrap_or_default(),
                who.name,
                who.cluster
            )));
        }
    }
    Ok(())
}

/// The next step, depending on the answers of the others.
#[derive(Debug, PartialEq, Eq)]
enum NextStep {
    /// The node at this address is a member: join through it.
    JoinThrough(String),
    /// This node creates the group.
    Create,
    /// Ask again later, for this reason.
    Wait(String),
    /// Waiting cannot help, for this reason.
    GiveUp(String),
}

/// Decides from the answers of the listed nodes; `None` if a node did not answer.
fn decide(
    own: &str,
    all: &BTreeMap<String, String>,
    listed: &str,
    answers: &BTreeMap<String, Option<Whoami>>,
) -> NextStep {
    let others = all.iter().filter(|(name, _)| *name != own);
    let mut missing = Vec::new();
    let mut member = None;
    for (name, addr) in others {
        match answers.get(name).and_then(Option::as_ref) {
            None => missing.push(format!("no answer from {name} at {addr}")),
            Some(who) if who.name != *name => {
                return NextStep::GiveUp(format!("at {addr} is {}, not {name}", who.name));
            }
            Some(who) if who.member => member = member.or(Some(addr.clone())),
            // That peer is returning to an existing group, so this node must not create another.
            Some(who) if !who.fresh => {
                missing.push(format!("{name} at {addr} is not back in its group yet"))
            }
            Some(who) if who.listed != listed => {
                return NextStep::GiveUp(format!(
                    "{name} was told to form a group of {:?}, and this node one of {listed:?}",
                    who.listed
                ));
            }
            Some(_) => {}
        }
    }
    let founder = all.keys().next().is_some_and(|first| first == own);
    match member {
        Some(addr) => NextStep::JoinThrough(addr),
        None if founder && missing.is_empty() => NextStep::Create,
        None if founder => NextStep::Wait(missing.join("; ")),
        None => NextStep::Wait("no node in the list is a member yet".to_owned()),
    }
}

/// Creates or joins a group, with an empty log. Waits as long as necessary.
pub(crate) async fn first_start(
    setup: &Setup,
    shared: &Shared,
    folder: &mut Folder,
) -> Result<Start, EnterError> {
    let mut said = WaitLog::default();
    loop {
        let why = match next(setup, shared).await {
            NextStep::Create => {
                let cluster = rand::rng().next_u64() | 1;
                folder.change(|identity| identity.cluster = Some(cluster))?;
                tracing::info!("creating group {cluster:016x}");
                let node_id = folder.identity().node_id();
                return Ok(Start::Bootstrap { node_id, addr: setup.addr.clone() });
            }
            NextStep::GiveUp(why) => return Err(EnterError::Others(why)),
            NextStep::Wait(why) => why,
            NextStep::JoinThrough(addr) => {
                match ask::join(&shared.security, &addr, request(setup, folder.identity())).await {
                    Ok(reply) => return joined(folder, reply),
                    Err(status) if is_final(&status) => {
                        return Err(EnterError::Refused(status.message().to_owned()));
                    }
                    Err(status) => status.message().to_owned(),
                }
            }
        };

        said.say(&why);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn next(setup: &Setup, shared: &Shared) -> NextStep {
    match &setup.bootstrap {
        Bootstrap::Peers(all) => {
            let others = all.iter().filter(|(name, _)| **name != setup.name);
            let asked = others.map(|(name, addr)| async {
                (name.clone(), ask::who(&shared.security, addr).await.ok())
            });
            let answers = join_all(asked).await.into_iter().collect();
            decide(&setup.name, all, &shared.listed, &answers)
        }
        Bootstrap::Join(members) => {
            let asked = members.iter().map(|addr| ask::who(&shared.security, addr));
            let answers = join_all(asked).await;
            let member = members
                .iter()
                .zip(answers)
                .find_map(|(addr, who)| who.is_ok_and(|who| who.member).then(|| addr.clone()));
            let nobody = || NextStep::Wait(format!("no member answers at {}", members.join(", ")));
            member.map_or_else(nobody, NextStep::JoinThrough)
        }
    }
}

pub(crate) fn request(setup: &Setup, identity: &Identity) -> JoinRequest {
    JoinRequest {
        name: setup.name.clone(),
        incarnation: identity.incarnation,
        addr: setup.addr.clone(),
        passed_on: false,
    }
}

/// The name is in use, so waiting cannot help.
fn is_final(status: &Status) -> bool {
    matches!(status.code(), Code::AlreadyExists | Code::InvalidArgument)
}

fn joined(folder: &mut Folder, reply: JoinReply) -> Result<Start, EnterError> {
    let member = |member: crate::wire::Member| Member {
        raft_id: RaftId(member.raft_id),
        node_id: member.node_id,
        addr: member.addr,
    };
    let members: Vec<_> = reply.members.into_iter().map(member).collect();
    let own = members.iter().find(|member| member.raft_id.0 == reply.raft_id).cloned();
    let own =
        own.filter(|member| member.raft_id.0 != 0 && reply.cluster != 0).ok_or_else(|| {
            EnterError::Others("the leader's answer lacks this member's id".to_owned())
        })?;
    folder.change(|identity| identity.cluster = Some(reply.cluster))?;
    tracing::info!("joining group {:016x} as member {}", reply.cluster, own.raft_id);
    Ok(Start::Join { own, members })
}

/// Logs the reason for waiting when it changes, and repeats it regularly.
#[derive(Default)]
pub(crate) struct WaitLog {
    last: Option<(String, Instant)>,
}

impl WaitLog {
    pub(crate) fn say(&mut self, why: &str) {
        let again =
            self.last.as_ref().is_none_or(|(said, at)| said != why || at.elapsed() >= LOG_INTERVAL);
        if again {
            tracing::info!("not a member yet: {why}");
            self.last = Some((why.to_owned(), Instant::now()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `2:new` answers and is not a member, `2:member` is one, `2:back` is returning to its group,
    /// `2:-` does not answer, `2:is 3` has another name.
    fn answers(script: &str, listed: &str) -> BTreeMap<String, Option<Whoami>> {
        let answer = |text: &str| {
            let (name, says) = text.split_once(':').unwrap();
            let name = name.to_owned();
            let who = Whoami {
                name: name.clone(),
                listed: listed.to_owned(),
                fresh: true,
                ..Whoami::default()
            };
            let who = match says {
                "new" => Some(who),
                "back" => Some(Whoami { fresh: false, ..who }),
                "member" => Some(Whoami { member: true, cluster: 9, fresh: false, ..who }),
                "other list" => Some(Whoami { listed: "9=i".to_owned(), ..who }),
                "-" => None,
                says => Some(Whoami { name: says.strip_prefix("is ").unwrap().to_owned(), ..who }),
            };
            (name, who)
        };
        script.split(", ").map(answer).collect()
    }

    #[test]
    fn a_node_creates_a_group_joins_one_or_waits() {
        let all: BTreeMap<_, _> =
            [("1", "a"), ("2", "b"), ("3", "c")].map(|(n, a)| (n.to_owned(), a.to_owned())).into();
        let listed = Bootstrap::Peers(all.clone()).listed();
        for (own, said, expected) in [
            ("1", "2:new, 3:new", "create"),
            ("1", "2:-, 3:new", "wait: no answer from 2 at b"),
            ("1", "2:-, 3:-", "wait: no answer from 2 at b; no answer from 3 at c"),
            // Node 1 lost its disk, so there is a group, even if some members are down.
            ("1", "2:-, 3:member", "join c"),
            ("1", "2:member, 3:new", "join b"),
            ("1", "2:back, 3:new", "wait: 2 at b is not back in its group yet"),
            ("1", "2:back, 3:member", "join c"),
            ("2", "1:new, 3:new", "wait: no node in the list is a member yet"),
            ("2", "1:-, 3:-", "wait: no node in the list is a member yet"),
            ("2", "1:member, 3:-", "join a"),
            ("3", "1:-, 2:member", "join b"),
            ("1", "2:is 7, 3:new", "give up: at b is 7, not 2"),
            (
                "1",
                "2:other list, 3:new",
                "give up: 2 was told to form a group of \"9=i\", and this node one of \"1=a,2=b,3=c\"",
            ),
        ] {
            let next = match decide(own, &all, &listed, &answers(said, &listed)) {
                NextStep::Create => "create".to_owned(),
                NextStep::JoinThrough(addr) => format!("join {addr}"),
                NextStep::Wait(why) => format!("wait: {why}"),
                NextStep::GiveUp(why) => format!("give up: {why}"),
            };
            assert_eq!(next, expected, "{own} hears {said}");
        }
        let alone = [("1".to_owned(), "a".to_owned())].into();
        assert_eq!(decide("1", &alone, "1=a", &BTreeMap::new()), NextStep::Create);
    }
}
