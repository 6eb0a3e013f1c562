//! A primary and a secondary name server for all zones, and a third one that may be down.

use std::{collections::BTreeMap, net::IpAddr, time::Duration};

use skep_proto::skep::DnsZone;
use tokio::time::Instant;

use super::ca::Outside;
use crate::{
    HttpsError,
    dns::{Dns, NameServer, Referral},
    error::Result,
};

#[derive(Default)]
pub struct Zones {
    /// When each TXT record was written, by its name and value.
    pub records: BTreeMap<(String, String), Instant>,
    /// A name can begin with `*`.
    pub referrals: BTreeMap<String, Referral>,
    /// The time until the secondary has a record.
    pub lag: Duration,
    pub has_dead_server: bool,
    pub refuses_writes: bool,
    pub lookups: usize,
}

impl Zones {
    /// Whether the CA finds the value, if it asks the secondary.
    pub fn proves(&self, name: &str, value: &str) -> bool {
        let mut name = &format!("_acme-challenge.{}", name.trim_start_matches("*."));
        while let Some(Referral::Alias(target)) = self.referrals.get(name) {
            name = target;
        }
        self.has(name, value, self.lag)
    }

    fn has(&self, name: &str, value: &str, lag: Duration) -> bool {
        self.records.get(&(name.into(), value.into())).is_some_and(|at| at.elapsed() >= lag)
    }

    fn check_write(&self) -> Result<()> {
        if self.refuses_writes {
            return Err(HttpsError::Unavailable("the key is refused".into()));
        }
        Ok(())
    }
}

#[async_trait::async_trait]
impl Dns for Outside {
    async fn referral(&self, _: Option<&DnsZone>, name: &str) -> Result<Option<Referral>> {
        self.request(|mut state, _| {
            state.zones.lookups += 1;
            let wildcard = format!("*.{}", name.split_once('.').unwrap().1);
            let referrals = &state.zones.referrals;
            Ok(referrals.get(name).or(referrals.get(&wildcard)).cloned())
        })
        .await
    }

    async fn complete(&self, zone: DnsZone) -> Result<DnsZone> {
        Ok(zone)
    }

    async fn add(&self, zone: &DnsZone, name: &str, value: &str) -> Result<()> {
        assert!(name.ends_with(&zone.name));
        self.request(|mut state, _| {
            state.zones.check_write()?;
            state.zones.records.entry((name.into(), value.into())).or_insert_with(Instant::now);
            Ok(())
        })
        .await
    }

    async fn remove(&self, _: &DnsZone, name: &str, value: &str) -> Result<()> {
        self.request(|mut state, _| {
            state.zones.check_write()?;
            state.zones.records.remove(&(name.into(), value.into()));
            Ok(())
        })
        .await
    }

    async fn name_servers(&self, _: &DnsZone) -> Result<Vec<NameServer>> {
        let count = self.request(|state, _| 2 + u8::from(state.zones.has_dead_server)).await;
        let server = |number| NameServer {
            name: format!("ns{number}"),
            addresses: vec![[192, 0, 2, number].into()],
        };
        Ok((1..=count).map(server).collect())
    }

    async fn serves(&self, server: IpAddr, name: &str, value: &str) -> Option<bool> {
        self.request(|state, _| match server.to_string().as_str() {
            "192.0.2.1" => Some(state.zones.has(name, value, Duration::ZERO)),
            "192.0.2.2" => Some(state.zones.has(name, value, state.zones.lag)),
            _ => None,
        })
        .await
    }
}
