//! The account at an ACME CA, the certificates of services' host names, and what DNS-01 needs.

use skep_proto::skep::{AcmeAccount, DnsChallenge, DnsZone, SiteCertificate};
use skep_store::Tables;

use crate::{ReadError, Typed, get};

impl Typed for AcmeAccount {
    const KIND: &'static str = "skep.acme-account";
    const MESSAGE: &'static str = "skep.v1.AcmeAccount";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        Vec::new()
    }
}

impl Typed for SiteCertificate {
    const KIND: &'static str = "skep.certificate";
    const MESSAGE: &'static str = "skep.v1.SiteCertificate";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.name.clone()]
    }
}

impl Typed for DnsZone {
    const KIND: &'static str = "skep.dns-zone";
    const MESSAGE: &'static str = "skep.v1.DnsZone";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.name.clone()]
    }
}

impl Typed for DnsChallenge {
    const KIND: &'static str = "skep.dns-challenge";
    const MESSAGE: &'static str = "skep.v1.DnsChallenge";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.zone.clone(), self.record_name.clone(), self.value.clone()]
    }
}

/// The swarm's account.
pub fn account(tables: &Tables) -> Result<Option<AcmeAccount>, ReadError> {
    get(tables, &[""; 0])
}

/// The record of exactly this name.
pub fn certificate(tables: &Tables, name: &str) -> Result<Option<SiteCertificate>, ReadError> {
    get(tables, &[name])
}
