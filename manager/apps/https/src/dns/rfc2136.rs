//! The primary server of a zone, with dynamic updates (RFC 2136) and TSIG (RFC 8945).

use std::{io, time::SystemTime};

use hickory_proto::{
    op::{Message, OpCode, ResponseCode, UpdateMessage as _},
    rr::{
        DNSClass, RData, Record, RecordType, TSigner,
        rdata::{
            TXT,
            tsig::{TsigAlgorithm, TsigError},
        },
    },
};
use skep_objects::quote::bare;
use skep_proto::skep::DnsZone;
use tokio::net::lookup_host;

use super::{
    TTL,
    exchange::{absolute, over_tcp, question},
};
use crate::{
    HttpsError,
    error::{Result, invalid},
};

/// The difference between the clocks that is allowed; RFC 8945 recommends it.
const FUDGE_SECONDS: u16 = 300;
const ADDRESSES_MAX: usize = 3;

pub async fn add(zone: &DnsZone, name: &str, value: &str) -> Result<()> {
    update(zone, name, Record::from_rdata(absolute(name)?, TTL, txt(value)?)).await
}

pub async fn remove(zone: &DnsZone, name: &str, value: &str) -> Result<()> {
    let mut record = Record::from_rdata(absolute(name)?, 0, txt(value)?);
    // This class deletes only the record with the same data.
    record.dns_class = DNSClass::NONE;
    update(zone, name, record).await
}

pub fn txt(value: &str) -> Result<RData> {
    Ok(RData::TXT(TXT::try_from(value.to_owned()).map_err(invalid)?))
}

async fn update(zone: &DnsZone, name: &str, record: Record) -> Result<()> {
    let mut message = question(&zone.name, RecordType::SOA)?;
    message.metadata.op_code = OpCode::Update;
    message.add_update(record);
    send(zone, message, &format!("change the TXT record {name}")).await.map(drop)
}

/// Queries the zone's primary server. The query is signed like an update, because a server with
/// several views chooses one by the key.
pub async fn ask(zone: &DnsZone, name: &str, kind: RecordType) -> Result<Message> {
    send(zone, question(name, kind)?, &format!("give the records of {name}")).await
}

async fn send(zone: &DnsZone, mut message: Message, action: &str) -> Result<Message> {
    let (server, now) = (bare(&zone.server), crate::seconds(SystemTime::now()).unsigned_abs());
    let verifier = message.finalize(&signer(zone)?, now).map_err(invalid)?;
    let bytes = exchange(&zone.server, &message.to_vec().map_err(invalid)?).await;
    let bytes = bytes.map_err(|error| {
        HttpsError::Unavailable(format!(
            "the leader cannot reach the DNS server {server} over TCP: {error}"
        ))
    })?;
    let answer = Message::from_vec(&bytes)
        .map_err(|_| invalid(format!("the answer of {server} is not DNS; check its port")))?;
    let is_signed = verifier.is_some_and(|mut verifier| verifier.verify(&bytes).is_ok());
    match refusal(zone, &answer, is_signed) {
        // A server can fail for a moment, and the order can then continue.
        Some(why) => Err(HttpsError::Unavailable(format!(
            "the DNS server {server} does not {action}: {why}"
        ))),
        None => Ok(answer),
    }
}

fn refusal(zone: &DnsZone, answer: &Message, is_signed: bool) -> Option<String> {
    let (key, name) = (bare(&zone.key_name), &zone.name);
    let tsig_error = answer.signature().and_then(|record| record.data.error);
    Some(match (tsig_error, answer.metadata.response_code) {
        (Some(TsigError::BadTime), _) => "its clock and the leader's differ; correct them".into(),
        (Some(TsigError::BadSig), _) => {
            format!("its key {key} has another secret; give it to 'skep certificate dns add'")
        }
        // Knot also says this of a key that it knows, if the key may not make the change.
        (Some(_), _) => format!("it does not accept the key {key} for that; check its settings"),
        (None, ResponseCode::NoError | ResponseCode::NXDomain) if is_signed => return None,
        (None, ResponseCode::NoError | ResponseCode::NXDomain) => {
            "its answer has no valid signature; name the zone's primary server".into()
        }
        (None, ResponseCode::Refused | ResponseCode::NotAuth | ResponseCode::NotZone) => format!(
            "it must be the primary server of a zone {name}, and allow the key {key} to change \
             this record"
        ),
        (None, code) => format!("it says '{code}'; see its log"),
    })
}

fn signer(zone: &DnsZone) -> Result<TSigner> {
    let algorithm = match zone.key_algorithm.as_str() {
        "hmac-sha256" => TsigAlgorithm::HmacSha256,
        "hmac-sha384" => TsigAlgorithm::HmacSha384,
        "hmac-sha512" => TsigAlgorithm::HmacSha512,
        _ => {
            return Err(invalid(
                "the key's algorithm must be hmac-sha256, hmac-sha384 or hmac-sha512; make a new \
                 key with 'tsig-keygen NAME' or 'keymgr -t NAME'",
            ));
        }
    };
    let name = absolute(zone.key_name.trim_end_matches('.'))
        .map_err(|_| invalid("the key's name must be valid in the DNS"))?;
    TSigner::new(zone.secret.to_vec(), algorithm, name.to_lowercase(), FUDGE_SECONDS)
        .map_err(invalid)
}

async fn exchange(server: &str, request: &[u8]) -> io::Result<Vec<u8>> {
    let mut outcome = Err(io::Error::other("it has no address"));
    for address in Vec::from_iter(lookup_host(server).await?.take(ADDRESSES_MAX)) {
        outcome = over_tcp(address, request).await;
        if outcome.is_ok() {
            break;
        }
    }
    outcome
}
