//! Installs the rules of the ports, and restores them after a firewall or the engine removed them.

use std::{collections::BTreeSet, fs, time::Duration};

use rustix::net::netlink::NETFILTER;
use skep_host::spawn_blocking;
use skep_netlink::{attribute, find, request_to};
use tokio::time::Instant;
use tracing::warn;

use super::{
    conntrack, iptables, is_running,
    ruleset::{self, Forward, TABLE},
};
use crate::nftables;

/// From the kernel's `nf_tables.h`.
const GET_TABLE: u16 = 0xa01;
const GET_GENERATION: u16 = 0xa10;
const IPV4_HEADER: [u8; 4] = [2, 0, 0, 0];
const NFTA_TABLE_NAME: u16 = 1;
const NFTA_GEN_ID: u16 = 1;
/// The interval between checks after a failure, and with iptables-legacy, whose changes the
/// generation does not count.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);

pub struct Forwarding {
    ports: Vec<Forward>,
    /// Whether the tables are wanted, or still have to be deleted.
    is_used: bool,
    /// The processes that have been targets. Their open connections still need the tables.
    served: BTreeSet<u32>,
    /// How `nft` listed the tables when they were written.
    written: Option<String>,
    /// The generation of the machine's rules before the last check.
    generation: Option<Vec<u8>>,
    recheck_at: Option<Instant>,
    /// Why the last check has failed.
    problem: Option<String>,
}

impl Default for Forwarding {
    fn default() -> Forwarding {
        Forwarding {
            ports: Vec::new(),
            is_used: has_table(),
            served: BTreeSet::new(),
            written: None,
            generation: None,
            recheck_at: Some(Instant::now()),
            problem: None,
        }
    }
}

impl Forwarding {
    /// Whether [`update`](Self::update) has work left, although there are no ports.
    pub fn is_used(&self) -> bool {
        self.is_used
    }

    /// Makes the kernel forward exactly these ports. Returns why it does not.
    pub async fn update(&mut self, ports: Vec<Forward>) -> Option<String> {
        if ports.is_empty() && !self.is_used {
            return None;
        }
        let served_before = self.served.len();
        self.served.retain(|pid| is_running(*pid));
        self.served.extend(ports.iter().flat_map(|port| &port.targets).map(|target| target.pid));
        let generation = generation();
        if ports != self.ports {
            self.written = None;
        } else if generation == self.generation
            && served_before == self.served.len()
            && self.recheck_at.is_none_or(|at| Instant::now() < at)
        {
            return self.problem.clone();
        }

        let before = std::mem::replace(&mut self.ports, ports);
        let problem = self.restore(before).await.err().map(|error| error.to_string());
        if let Some(error) = &problem
            && problem != self.problem
        {
            warn!(%error, "cannot update the rules of the ports on one address");
        }
        let has_legacy_tables =
            fs::read("/proc/net/ip_tables_names").is_ok_and(|it| !it.is_empty());
        let needs_recheck = problem.is_some() || has_legacy_tables;
        self.recheck_at = needs_recheck.then(|| Instant::now() + RECHECK_INTERVAL);
        (self.generation, self.problem) = (generation, problem.clone());
        problem
    }

    async fn restore(&mut self, before: Vec<Forward>) -> anyhow::Result<()> {
        let accepted = iptables::update(&self.ports).await;
        self.is_used = true;
        if self.ports.is_empty() && self.served.is_empty() {
            if has_table() {
                nftables::apply(&ruleset::removal()).await?;
            }
            self.is_used = false;
        } else if self.written.is_none() || self.written != listing().await {
            self.written = None;
            let script = ruleset::script(&self.ports);
            nftables::apply(&script).await?;
            self.written = listing().await;
        } else {
            return accepted;
        }

        let ports = self.ports.clone();
        let finish = move || {
            let reachable = ports.iter().filter(|port| !port.address.ip().is_loopback());
            let mut links = Vec::from_iter(reachable.flat_map(|it| &it.targets).map(|it| &it.link));
            links.sort_by_key(|link| link.index);
            links.dedup();
            for link in links {
                // The container may have ended since.
                let _ = link.allow_hairpin();
            }
            conntrack::delete_stale(&before, &ports)
        };
        if let Ok(Err(error)) = spawn_blocking(finish).await {
            warn!(%error, "cannot delete the conntrack entries of tasks that have ended");
        }
        accepted
    }
}

/// Returns whether the table exists. Runs no program.
pub fn has_table() -> bool {
    let name = attribute(NFTA_TABLE_NAME, format!("{TABLE}\0").as_bytes());
    request_to(Some(NETFILTER), GET_TABLE, 0, &[&IPV4_HEADER[..], &name].concat()).is_ok()
}

/// Returns a number that changes with each change of nftables, also one made through iptables.
fn generation() -> Option<Vec<u8>> {
    let replies = request_to(Some(NETFILTER), GET_GENERATION, 0, &IPV4_HEADER).ok()?;
    find(replies.first()?.get(IPV4_HEADER.len()..)?, NFTA_GEN_ID).map(<[u8]>::to_vec)
}

/// Lists both tables without the elements of their sets.
async fn listing() -> Option<String> {
    let mut listed = String::new();
    for family in ["ip", "bridge"] {
        let arguments = ["--terse", "list", "table", family, TABLE];
        listed += &nftables::run("nft", "nftables", &arguments, "").await.ok()?;
    }
    Some(listed)
}
