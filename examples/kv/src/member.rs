//! A member as its clients see it: writes go to the leader, reads wait for a read barrier, and both
//! are retried during a leader change.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use prost::Message as _;
use skep_raft::Refusal;
use skep_raft_peers::{CallError, Group, GroupError, NotAdmitted, Owner};
use tokio::time::Instant;

use crate::{
    command::{Action, Admit, Command, CommandError, Node, Outcome},
    store::{Store, WriteError},
};

/// Timeout of a request: long enough for two elections.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay between attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(25);

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The request is invalid. Nothing was done.
    #[error(transparent)]
    Invalid(#[from] CommandError),
    /// The request failed for this reason, and certainly had no effect.
    #[error("{0}")]
    NotDone(String),
    /// The outcome is unknown.
    #[error("{0}")]
    Unknown(String),
}

impl From<WriteError> for CallError {
    fn from(error: WriteError) -> CallError {
        match error {
            WriteError::Refused(_) => CallError::NotDone(error.to_string()),
            WriteError::Unknown => CallError::Unknown(error.to_string()),
        }
    }
}

/// A member. All clones share it.
#[derive(Clone)]
pub struct Member {
    store: Store,
    group: Arc<OnceLock<Group>>,
}

impl Member {
    /// A member that is not in its group yet.
    pub fn new(store: Store) -> Member {
        Member { store, group: Arc::default() }
    }

    /// Sets the group after this node has become a member. Only the first call has an effect.
    pub fn entered(&self, group: Group) {
        let node = group.node().clone();
        self.store.connect(move |epoch, ticket, data| node.propose(epoch, ticket, data));
        let _ = self.group.set(group);
    }

    /// The store on this member.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// The group; an error before this node is a member.
    pub fn group(&self) -> Result<&Group, RequestError> {
        let group = self.group.get();
        group.ok_or_else(|| RequestError::NotDone("this node is not a member yet".to_owned()))
    }

    /// Executes a command on the leader. If the future is dropped, the command may still be
    /// executed.
    pub async fn write(&self, command: Command) -> Result<Outcome, RequestError> {
        command.check()?;
        let bytes = Bytes::from(command.encode_to_vec());
        let group = self.group()?;
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        loop {
            let why = match self.try_write(group, bytes.clone()).await {
                Ok(outcome) => return Ok(outcome),
                Err(CallError::Unknown(why)) => return Err(RequestError::Unknown(why)),
                Err(CallError::NotDone(why)) => why,
            };
            if Instant::now() >= deadline {
                return Err(RequestError::NotDone(why));
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    async fn try_write(&self, group: &Group, bytes: Bytes) -> Result<Outcome, CallError> {
        match self.store.write(bytes.clone()).await {
            // Another member leads, or is being elected.
            Err(WriteError::Refused(Refusal::NotLeader | Refusal::ShuttingDown)) => {}
            outcome => return Ok(outcome?),
        }
        let answer = group.call_leader(bytes).await?;
        let unreadable = |_| CallError::Unknown("invalid answer from the leader".to_owned());
        Outcome::decode(answer).map_err(unreadable)
    }

    /// Waits until every write that was acknowledged before the call is visible on this member.
    pub async fn barrier(&self) -> Result<(), RequestError> {
        let node = self.group()?.node();
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        loop {
            let error = match node.read_barrier().await {
                Ok(_) => return Ok(()),
                Err(error) => error,
            };
            if Instant::now() >= deadline {
                return Err(RequestError::NotDone(error.to_string()));
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    /// Allows nodes to become members, all or none: addresses by name.
    pub async fn admit(
        &self,
        nodes: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Outcome, RequestError> {
        let nodes = nodes.into_iter().map(|(name, addr)| Node { name, addr }).collect();
        self.write(Command::new(Action::Admit(Admit { nodes }))).await
    }

    /// Removes a member and its permission to join. `false` if there was no such member.
    pub async fn expel(&self, name: String) -> Result<bool, ExpelError> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let was_member = loop {
            match self.group()?.remove(&name).await {
                Ok(()) => break true,
                Err(GroupError::Unknown(_)) => break false,
                // The member may have been removed by an earlier attempt.
                Err(GroupError::Unavailable(_)) if Instant::now() < deadline => {}
                Err(error) => return Err(ExpelError::Group(error)),
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        };
        let outcome = self.write(Command::new(Action::Expel(name))).await?;
        Ok(was_member || outcome.before != 0)
    }
}

/// Why a member was not removed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ExpelError {
    /// A membership rule, or no leader.
    #[error(transparent)]
    Group(#[from] GroupError),
    /// The member was removed, but is still allowed to join again.
    #[error(transparent)]
    Request(#[from] RequestError),
}

#[async_trait]
impl Owner for Member {
    async fn admits(&self, name: &str, addr: &str) -> Result<(), NotAdmitted> {
        match self.store.state().admitted.get(name) {
            Some(at) if at == addr => Ok(()),
            Some(at) => Err(NotAdmitted(format!("{name} is expected at {at}, not at {addr}"))),
            None => Err(NotAdmitted(format!(
                "{name} is not expected: POST its id and address to /members"
            ))),
        }
    }

    async fn call(&self, body: Bytes) -> Result<Bytes, CallError> {
        // Validate commands here too: an invalid entry would stop every member.
        Command::decode_checked(&body).map_err(|error| CallError::NotDone(error.to_string()))?;
        let outcome = self.store.write(body).await?;
        Ok(outcome.encode_to_vec().into())
    }
}
