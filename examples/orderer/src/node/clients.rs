//! The gRPC service for clients.

use std::{sync::Arc, time::Duration};

use futures::StreamExt as _;
use tokio::{
    sync::oneshot,
    time::{Instant, sleep, timeout},
};
use tonic::{Request, Response, Status, Streaming};

use super::{
    connections::no_leader,
    context::Waiter,
    read::{self, Items},
    submit::{Acks, Submissions},
};
use crate::{
    core::{
        chain::{Hash, Tip},
        consenters::{Change, ChangeError, Consenter, name_of},
        leader::Outcome,
        orderer::Orderer as Core,
    },
    ledger::Reader,
    wire::{
        self, Ack, AddMemberRequest, Block, ChangeRequest, DeliverRequest, Envelope, Header,
        IdentifyRequest, MembersResponse, RemoveMemberRequest, StatusRequest, StatusResponse,
        change_request, orderer_server::Orderer,
    },
};

/// Timeout for a change of the orderers, longer than the leader's timeout for a step.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(40);
/// Timeout for asking a new orderer for its identity.
const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval of the checks whether a change is complete.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum length of a name or an address.
const NAME_BYTES_MAX: usize = 255;

/// Shared by all services.
pub struct Services {
    /// This orderer's id.
    pub id: String,
    /// Accepts envelopes.
    pub submissions: Submissions,
    /// Reads blocks from the ledger.
    pub reader: Reader,
}

impl Services {
    /// Blocks from the ledger. Waits for missing ones.
    pub fn blocks(&self, from: u64, through: Option<u64>) -> Items<Block> {
        let height = self.submissions.shared.context.height();
        let read = |reader: &Reader, number| Ok(reader.block(number)?.to_wire());
        read::stream(self.reader.clone(), height, from, through, read::BLOCKS_MAX, read)
    }

    /// Headers from the ledger. Waits for missing ones.
    pub fn headers(&self, from: u64, through: u64) -> Items<Header> {
        let height = self.submissions.shared.context.height();
        let read = |reader: &Reader, number| Ok(reader.header(number)?.to_wire());
        read::stream(self.reader.clone(), height, from, Some(through), read::HEADERS_MAX, read)
    }
}

/// The gRPC service for clients.
pub struct Clients {
    /// Shared by all services.
    pub services: Arc<Services>,
}

#[tonic::async_trait]
impl Orderer for Clients {
    type BroadcastStream = Acks;
    type DeliverStream = Items<Block>;

    async fn submit(&self, request: Request<Envelope>) -> Result<Response<Ack>, Status> {
        let mut acks = self.services.submissions.broadcast(request.into_inner().into()).await?;
        let ack = acks.next().await;
        ack.unwrap_or_else(|| Err(Status::aborted("no answer"))).map(Response::new)
    }

    async fn broadcast(
        &self,
        request: Request<Streaming<Envelope>>,
    ) -> Result<Response<Acks>, Status> {
        self.services.submissions.broadcast(request.into_inner().into()).await.map(Response::new)
    }

    async fn deliver(
        &self,
        request: Request<DeliverRequest>,
    ) -> Result<Response<Items<Block>>, Status> {
        let DeliverRequest { from, through } = request.into_inner();
        Ok(Response::new(self.services.blocks(from, through)))
    }

    async fn add_member(
        &self,
        request: Request<AddMemberRequest>,
    ) -> Result<Response<MembersResponse>, Status> {
        let consenter = request.into_inner().consenter.unwrap_or_default();
        let wire::Consenter { id, addr } = consenter;
        for text in [&id, &addr] {
            if text.is_empty() || text.len() > NAME_BYTES_MAX {
                return Err(Status::invalid_argument("an id and an address are required"));
            }
        }
        self.change(Change::Add(Consenter { id, addr })).await
    }

    async fn remove_member(
        &self,
        request: Request<RemoveMemberRequest>,
    ) -> Result<Response<MembersResponse>, Status> {
        self.change(Change::Remove(request.into_inner().id)).await
    }

    async fn status(&self, _: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        let status = self.services.submissions.connections.node()?.status();
        let name = |raft_id| status.members.get(raft_id).map(|m| name_of(&m.node_id).to_owned());
        let members = status.members.members().map(|member| wire::Consenter {
            id: name_of(&member.node_id).to_owned(),
            addr: member.addr.clone(),
        });
        let (configuration, ledger) = self
            .services
            .submissions
            .shared
            .read(|core| (core.state().configuration().cloned(), core.ledger()));
        Ok(Response::new(StatusResponse {
            id: self.services.id.clone(),
            chain_id: configuration.as_ref().map_or(String::new(), |c| c.chain_id.clone()),
            leader: status.leader.and_then(name).unwrap_or_default(),
            term: status.term,
            height: ledger.map_or(0, |tip| tip.header.number + 1),
            last_hash: ledger.map_or(Hash::default(), |tip| tip.header.hash()).0.to_vec().into(),
            consenters: configuration.map_or(Vec::new(), |c| c.to_wire().consenters),
            members: members.collect(),
        }))
    }
}

impl Clients {
    /// Orders a change through the leader, and waits until raft's membership matches.
    async fn change(&self, change: Change) -> Result<Response<MembersResponse>, Status> {
        let connections = &self.services.submissions.connections;
        let block = if connections.node()?.status().leads() {
            order_change(&self.services, &change).await?
        } else {
            let change = match change.clone() {
                Change::Add(Consenter { id, addr }) => {
                    change_request::Change::Add(wire::Consenter { id, addr })
                }
                Change::Remove(id) => change_request::Change::Remove(id),
            };
            connections
                .leader()?
                .change(ChangeRequest { change: Some(change) })
                .await?
                .into_inner()
                .block
        };
        self.await_change(&change, block).await.map(Response::new)
    }

    /// Waits until the change is in this orderer's chain and in raft's membership. The change
    /// continues if the future is dropped.
    async fn await_change(&self, change: &Change, block: u64) -> Result<MembersResponse, Status> {
        let deadline = Instant::now() + CHANGE_TIMEOUT;
        loop {
            let (height, configuration, in_line) = self.services.submissions.shared.read(|core| {
                let height = Tip::next_number(core.state().tip());
                (height, core.state().configuration().cloned(), core.step().is_none())
            });
            if let Some(configuration) = configuration.filter(|_| height > block) {
                let in_chain = match change {
                    Change::Add(consenter) => configuration.admits(&consenter.id, &consenter.addr),
                    Change::Remove(id) => !configuration.consenters.contains_key(id),
                };
                if !in_chain {
                    let text = "the change was reverted, because raft could not make it in time";
                    return Err(Status::failed_precondition(text));
                }
                if in_line {
                    return Ok(MembersResponse { consenters: configuration.to_wire().consenters });
                }
            }
            if Instant::now() > deadline {
                return Err(Status::deadline_exceeded(
                    "the change is ordered, but not complete yet",
                ));
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Checks and orders a change on the leader. Returns the block number. The change may still happen
/// if the future is dropped.
pub async fn order_change(services: &Services, change: &Change) -> Result<u64, Status> {
    // Check the change first: a new orderer must identify itself, and a removal must keep the
    // quorum.
    match change {
        Change::Add(consenter) => {
            let known = |core: &Core<Waiter>| {
                core.state()
                    .configuration()
                    .is_some_and(|c| c.consenters.contains_key(&consenter.id))
            };
            if !services.submissions.shared.read(known) {
                identify(services, consenter).await?;
            }
        }
        Change::Remove(id) => {
            let node = services.submissions.connections.node()?;
            let status = node.status();
            let member = status.members.members().find(|m| name_of(&m.node_id) == id);
            if let Some(member) = member {
                let checked = node.check_removal(member.raft_id);
                checked.map_err(|error| Status::failed_precondition(error.to_string()))?;
            }
        }
    }

    let (waiter, outcome) = oneshot::channel();
    match services.submissions.shared.update(|core| core.change(change, waiter)) {
        Err(_) => return Err(no_leader()),
        Ok(Err(error)) => return Err(refused(&error)),
        Ok(Ok(())) => {}
    }

    match outcome.await {
        Ok(Outcome::Ordered { block, .. }) => Ok(block),
        Ok(Outcome::NotOrdered) => Err(no_leader()),
        Ok(Outcome::Unknown) | Err(_) => {
            Err(Status::aborted("the leader was lost; check the list of members"))
        }
    }
}

fn refused(error: &ChangeError) -> Status {
    let text = error.to_string();
    match error {
        ChangeError::Present(_) => Status::already_exists(text),
        ChangeError::Unknown(_) => Status::not_found(text),
        ChangeError::NoChain => Status::unavailable(text),
        ChangeError::InProgress
        | ChangeError::Taken { .. }
        | ChangeError::AddressTaken { .. }
        | ChangeError::Last(_) => Status::failed_precondition(text),
    }
}

/// Checks that an orderer with this id waits at its address, with an empty folder.
async fn identify(services: &Services, consenter: &Consenter) -> Result<(), Status> {
    let Consenter { id, addr } = consenter;
    let asking =
        async { services.submissions.connections.dial(addr)?.identify(IdentifyRequest {}).await };
    let found = timeout(IDENTIFY_TIMEOUT, asking).await;
    let why = match found {
        Err(_) => "nobody answers".to_owned(),
        Ok(Err(status)) => format!("nobody answers: {}", status.message()),
        Ok(Ok(found)) => match found.into_inner() {
            found if found.id != *id => format!("orderer {} answers there", found.id),
            found if found.member => "it already belongs to a chain".to_owned(),
            _ => return Ok(()),
        },
    };
    Err(Status::failed_precondition(format!(
        "orderer {id} at {addr} cannot be added: {why}; start it with --id {id} --join first"
    )))
}
