//! DNS-01. `locate` finds the zone of a name's challenge, `publish` writes the TXT record and waits
//! for the name servers, and `cleanup` removes it. `zones` has the operator's requests.
//!
//! They reach the outside only through [`Dns`], and not at all while the swarm has no zone.

pub mod cleanup;
pub mod cloudflare;
mod exchange;
mod locate;
mod network;
mod publish;
mod rfc2136;
mod zones;

use std::{net::IpAddr, time::Duration};

use skep_proto::skep::DnsZone;

pub use self::{
    locate::{Location, has_zones, locate},
    network::Network,
    publish::{PROPAGATION_TIMEOUT, publish},
};
use crate::error::Result;

/// The timeout for writing a DNS record.
const WRITE_TIMEOUT: Duration = Duration::from_secs(25);
/// The seconds for which a resolver may keep a record. Cloudflare allows no fewer.
const TTL: u32 = 60;

/// A DNS answer that points elsewhere, in place of the records of a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Referral {
    /// A CNAME, with its target.
    Alias(String),
    /// The zone has delegated the name to other servers.
    Delegation,
}

/// An authoritative server.
#[derive(Clone, Debug)]
pub struct NameServer {
    pub name: String,
    pub addresses: Vec<IpAddr>,
}

/// Names are in lower case, and have no final dot.
#[async_trait::async_trait]
pub trait Dns: Send + Sync {
    /// Asks the servers of the zone, or without one the resolver of the machine.
    async fn referral(&self, zone: Option<&DnsZone>, name: &str) -> Result<Option<Referral>>;
    /// Adds what the provider knows about a new zone.
    async fn complete(&self, zone: DnsZone) -> Result<DnsZone>;
    /// Adds a TXT record beside those that the name has. It may exist already.
    async fn add(&self, zone: &DnsZone, name: &str, value: &str) -> Result<()>;
    /// Removes only the TXT record with this value. It may be gone already.
    async fn remove(&self, zone: &DnsZone, name: &str, value: &str) -> Result<()>;
    async fn name_servers(&self, zone: &DnsZone) -> Result<Vec<NameServer>>;
    /// Whether a server has the TXT record; `None` if it gives no authoritative answer.
    async fn serves(&self, server: IpAddr, name: &str, value: &str) -> Option<bool>;
}
