//! The commands for clients and operators.

use std::time::Duration;

use anyhow::Context as _;
use prost::Message as _;
use skep_orderer::{
    core::{
        chain::{Block, Hash, Header, Kind, check_link},
        consenters::Configuration,
    },
    wire::{
        AddMemberRequest, Consenter, DeliverRequest, Envelope, MembersResponse,
        RemoveMemberRequest, StatusRequest, orderer_client::OrdererClient,
    },
};
use tokio::time::{Instant, sleep};
use tonic::{
    Code, Status,
    transport::{Channel, Endpoint},
};

use crate::options::{At, Command, MemberCommand};

/// Timeout for retries, long enough for two elections.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Delay between retries.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Connection timeout.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum size of a message: a block has at most 1.5 MiB.
const MESSAGE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// A lazy connection to an orderer.
pub fn connect(addr: &str) -> anyhow::Result<OrdererClient<Channel>> {
    let endpoint = Endpoint::from_shared(format!("http://{addr}"));
    let endpoint =
        endpoint.with_context(|| format!("invalid address {addr:?}: expected HOST:PORT"))?;
    let channel = endpoint.connect_timeout(CONNECT_TIMEOUT).connect_lazy();
    Ok(OrdererClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX))
}

/// Adds the address of the orderer to an error.
fn failed(addr: &str, status: &Status) -> anyhow::Error {
    anyhow::anyhow!("{addr}: {}", status.message())
}

/// The first orderer in the list.
fn named(at: &At) -> anyhow::Result<&String> {
    at.at.first().context("set --at or ORDERER_AT")
}

/// Tries the orderers in turn until one answers or the timeout is over. Only for requests that can
/// be repeated.
async fn ask<T>(
    at: &At,
    call: impl AsyncFn(OrdererClient<Channel>) -> Result<T, Status>,
) -> anyhow::Result<T> {
    named(at)?;
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let mut last = None;
        for addr in &at.at {
            match call(connect(addr)?).await {
                Ok(answer) => return Ok(answer),
                Err(status) if is_lost(&status) => {
                    last = Some(failed(addr, &status));
                }
                Err(status) => return Err(failed(addr, &status)),
            }
        }
        if Instant::now() > deadline {
            return Err(last.context("no orderer was asked")?);
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Runs a command.
pub async fn run(command: Command) -> anyhow::Result<()> {
    match command {
        Command::Submit { at, submitter, id, payload } => {
            let envelope = Envelope { submitter, id, payload: payload.into() };
            // Safe to repeat, because the id identifies the envelope.
            let submit = async |mut client: OrdererClient<Channel>| {
                client.submit(envelope.clone()).await.map(tonic::Response::into_inner)
            };
            let ack = ask(&at, submit).await?;
            let before = if ack.duplicate { ", submitted before" } else { "" };
            println!("{} is in block {}{before}", ack.id, ack.block);
            Ok(())
        }
        Command::Deliver { at, from, follow, envelopes } => {
            deliver(&at, from, follow, envelopes).await
        }
        Command::Member { at, command } => member(&at, command).await,
        Command::Status { at } => {
            named(&at)?;
            for addr in &at.at {
                match connect(addr)?.status(StatusRequest {}).await {
                    Ok(status) => {
                        let status = status.into_inner();
                        let leader = match status.leader.as_str() {
                            "" => "no leader".to_owned(),
                            leader => format!("leader {leader}"),
                        };
                        let hash = Hash::from_slice(&status.last_hash).unwrap_or_default();
                        println!(
                            "orderer {}: {leader}, term {}, {} blocks, the last one {hash}",
                            status.id, status.term, status.height
                        );
                    }
                    Err(status) => println!("{addr}: {}", status.message()),
                }
            }
            Ok(())
        }
        Command::Bench(_) | Command::Certificates { .. } => unreachable!("done elsewhere"),
    }
}

fn print_members(members: &MembersResponse) {
    for Consenter { id, addr } in &members.consenters {
        println!("orderer {id} at {addr}");
    }
}

async fn member(at: &At, command: MemberCommand) -> anyhow::Result<()> {
    named(at)?;
    let mut unsure = None;
    for addr in &at.at {
        let mut client = connect(addr)?;
        let list = async |mut client: OrdererClient<Channel>| {
            let status = client.status(StatusRequest {}).await?;
            Ok(status.map(|status| MembersResponse { consenters: status.consenters }))
        };
        let members = match command.clone() {
            MemberCommand::Add { id, addr } => {
                let request = AddMemberRequest { consenter: Some(Consenter { id, addr }) };
                client.add_member(request).await
            }
            MemberCommand::Remove { id } => client.remove_member(RemoveMemberRequest { id }).await,
            MemberCommand::List => list(client.clone()).await,
        };
        let made = unsure.is_some();
        let members = match members {
            // An earlier attempt succeeded, on an orderer that then failed or was removed itself.
            Err(status)
                if made && matches!(status.code(), Code::AlreadyExists | Code::NotFound) =>
            {
                list(client).await
            }
            members => members,
        };
        match members {
            Ok(members) => {
                print_members(&members.into_inner());
                return Ok(());
            }
            Err(status) if is_lost(&status) => unsure = Some(failed(addr, &status)),
            Err(status) => return Err(failed(addr, &status)),
        }
    }
    Err(unsure.context("no orderer was asked")?)
}

/// Returns whether the status means that the orderer or the connection to it failed, so that
/// another orderer should be tried.
fn is_lost(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::Unavailable | Code::Aborted | Code::Unknown | Code::Cancelled | Code::Internal
    )
}

async fn deliver(at: &At, from: u64, follow: bool, envelopes: bool) -> anyhow::Result<()> {
    let addr = named(at)?;
    let mut client = connect(addr)?;
    let error = |status: Status| failed(addr, &status);
    let height = client.status(StatusRequest {}).await.map_err(error)?.into_inner().height;
    anyhow::ensure!(follow || from < height, "{addr}: the chain has {height} blocks");
    let through = (!follow).then(|| height - 1);
    let request = DeliverRequest { from, through };
    let mut blocks = client.deliver(request).await.map_err(error)?.into_inner();
    let mut last: Option<Header> = None;
    while let Some(block) = blocks.message().await.map_err(error)? {
        let block = Block::from_wire(block)?;
        if last.is_some() || from == 0 {
            check_link(last.as_ref(), &block.header)?;
        }
        block.check_data()?;
        last = Some(block.header);
        print_block(&block, envelopes)?;
    }
    Ok(())
}

fn print_block(block: &Block, envelopes: bool) -> anyhow::Result<()> {
    let Header { number, previous, .. } = block.header;
    let what = match block.kind {
        Kind::Envelopes => format!("{} envelopes", block.data.len()),
        Kind::Configuration => {
            let configuration = Configuration::decode(&block.data[0]);
            let configuration = configuration.context("its configuration is invalid")?;
            let ids: Vec<_> = configuration.consenters.into_keys().collect();
            format!("orderers {}", ids.join(", "))
        }
    };
    println!("block {number} {} after {previous}: {what}", block.header.hash());
    if envelopes && block.kind == Kind::Envelopes {
        for item in &block.data {
            let envelope = Envelope::decode(item.clone())?;
            let payload = String::from_utf8_lossy(&envelope.payload);
            println!("  {} {} {payload}", envelope.submitter, envelope.id);
        }
    }
    Ok(())
}
