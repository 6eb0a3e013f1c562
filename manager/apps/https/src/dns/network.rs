//! The real name servers and providers.

use std::{collections::BTreeSet, net::IpAddr, time::Duration};

use futures::future::{join_all, select_ok};
use hickory_proto::{
    op::{Message, ResponseCode},
    rr::{RData, RecordType},
};
use skep_proto::skep::{DnsProvider, DnsZone};
use tokio::{net::lookup_host, sync::OnceCell, time::timeout};

use super::{
    Dns, NameServer, Referral,
    cloudflare::Cloudflare,
    exchange::{PORT, absolute, ask, question},
    locate::{domain_name, is_within},
    rfc2136,
};
use crate::{
    HttpsError,
    error::{Result, invalid},
    transport::Internet,
};

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of name servers to query. Zones have up to 13, each with few addresses.
const SERVERS_MAX: usize = 16;
const ADDRESSES_MAX: usize = 8;

#[derive(Default)]
pub struct Network {
    cloudflare: OnceCell<Internet>,
}

impl Network {
    async fn cloudflare<'a>(&'a self, zone: &'a DnsZone) -> Result<Cloudflare<'a>> {
        let transport = self.cloudflare.get_or_try_init(|| Internet::new("Cloudflare", "")).await?;
        Ok(Cloudflare { transport, zone })
    }
}

#[async_trait::async_trait]
impl Dns for Network {
    async fn referral(&self, zone: Option<&DnsZone>, name: &str) -> Result<Option<Referral>> {
        let answer = match zone {
            Some(zone) if zone.provider() == DnsProvider::Rfc2136 => {
                rfc2136::ask(zone, name, RecordType::CNAME).await?
            }
            Some(zone) => {
                let servers = self.name_servers(zone).await?;
                let addresses = servers.into_iter().flat_map(|server| server.addresses).collect();
                // A firewall may allow only the machine's own resolver.
                match first_answer(addresses, &question(name, RecordType::CNAME)?).await {
                    Some(answer) => answer,
                    None => resolve_alias(name).await?,
                }
            }
            None => resolve_alias(name).await?,
        };
        referral(&answer, name)
    }

    async fn complete(&self, zone: DnsZone) -> Result<DnsZone> {
        match zone.provider() {
            DnsProvider::Rfc2136 => Ok(zone),
            DnsProvider::Cloudflare => self.cloudflare(&zone).await?.complete().await,
        }
    }

    async fn add(&self, zone: &DnsZone, name: &str, value: &str) -> Result<()> {
        match zone.provider() {
            DnsProvider::Rfc2136 => rfc2136::add(zone, name, value).await,
            DnsProvider::Cloudflare => self.cloudflare(zone).await?.add(name, value).await,
        }
    }

    async fn remove(&self, zone: &DnsZone, name: &str, value: &str) -> Result<()> {
        match zone.provider() {
            DnsProvider::Rfc2136 => rfc2136::remove(zone, name, value).await,
            DnsProvider::Cloudflare => self.cloudflare(zone).await?.remove(name, value).await,
        }
    }

    async fn name_servers(&self, zone: &DnsZone) -> Result<Vec<NameServer>> {
        let mut names = zone.name_servers.clone();
        if zone.provider() == DnsProvider::Rfc2136 {
            let answer = rfc2136::ask(zone, &zone.name, RecordType::NS).await?;
            names.extend(answer.answers.iter().filter_map(|record| match &record.data {
                RData::NS(server) => domain_name(&server.0.to_ascii()),
                _ => None,
            }));
        }
        let servers = names.into_iter().take(SERVERS_MAX).map(|name| async move {
            let addresses = addresses(zone, &name).await.into_iter().take(ADDRESSES_MAX).collect();
            NameServer { name, addresses }
        });
        Ok(join_all(servers).await)
    }

    async fn serves(&self, server: IpAddr, name: &str, value: &str) -> Option<bool> {
        let answer = ask(server, &question(name, RecordType::TXT).ok()?).await.ok()?;
        let wanted = rfc2136::txt(value).ok()?;
        let has_it = answer.answers.iter().any(|record| record.data == wanted);
        answer.metadata.authoritative.then_some(has_it)
    }
}

fn referral(answer: &Message, name: &str) -> Result<Option<Referral>> {
    let owner = absolute(name)?;
    for record in answer.answers.iter().filter(|record| record.name == owner) {
        if let RData::CNAME(target) = &record.data {
            let target = domain_name(&target.0.to_ascii())
                .ok_or_else(|| invalid(format!("the CNAME of {name} has an invalid target")))?;
            return Ok(Some(Referral::Alias(target)));
        }
    }
    let has = |kind| answer.authorities.iter().any(|record| record.record_type() == kind);
    let is_delegated =
        !answer.metadata.authoritative && has(RecordType::NS) && !has(RecordType::SOA);
    Ok(is_delegated.then_some(Referral::Delegation))
}

/// Resolves the addresses of a name server. For a name within the zone, the primary server is asked
/// first, because the machine's resolver may not know the name, or may answer from another DNS
/// view.
async fn addresses(zone: &DnsZone, name: &str) -> BTreeSet<IpAddr> {
    let mut found = BTreeSet::new();
    if zone.provider() == DnsProvider::Rfc2136 && is_within(name, &zone.name) {
        for kind in [RecordType::A, RecordType::AAAA] {
            if let Ok(answer) = rfc2136::ask(zone, name, kind).await {
                found.extend(answer.answers.iter().filter_map(|record| record.data.ip_addr()));
            }
        }
    }
    if found.is_empty()
        && let Ok(Ok(resolved)) = timeout(LOOKUP_TIMEOUT, lookup_host((name, PORT))).await
    {
        found.extend(resolved.map(|address| address.ip()));
    }
    found
}

/// Asks the resolvers of the machine for a CNAME.
async fn resolve_alias(name: &str) -> Result<Message> {
    let settings = tokio::fs::read_to_string("/etc/resolv.conf").await.unwrap_or_default();
    let resolvers = settings.lines().filter_map(|line| {
        line.strip_prefix("nameserver")?.split_whitespace().next()?.parse::<IpAddr>().ok()
    });
    let resolvers = Vec::from_iter(resolvers.take(ADDRESSES_MAX));
    let mut question = question(name, RecordType::CNAME)?;
    question.metadata.recursion_desired = true;
    for resolver in resolvers {
        if let Some(answer) = first_answer(vec![resolver], &question).await {
            return Ok(answer);
        }
    }
    Err(HttpsError::Unavailable(format!(
        "the leader cannot look up {name}; check the servers in its /etc/resolv.conf"
    )))
}

async fn first_answer(servers: Vec<IpAddr>, question: &Message) -> Option<Message> {
    if servers.is_empty() {
        return None;
    }
    let answers = servers.into_iter().map(|server| {
        Box::pin(async move {
            let answer = ask(server, question).await.map_err(drop)?;
            let code = answer.metadata.response_code;
            matches!(code, ResponseCode::NoError | ResponseCode::NXDomain)
                .then_some(answer)
                .ok_or(())
        })
    });
    select_ok(answers).await.ok().map(|(answer, _)| answer)
}
