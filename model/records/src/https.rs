//! The account at an ACME CA, the certificates of services' host names, and what DNS-01 needs.

use skep_proto::skep::{AcmeAccount, DashboardRoute, DnsChallenge, DnsZone, SiteCertificate};
use skep_store::Tables;

use crate::{ReadError, Typed, get, stored};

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

impl Typed for DashboardRoute {
    const KIND: &'static str = "skep.dashboard-route";
    const MESSAGE: &'static str = "skep.v1.DashboardRoute";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.name.clone()]
    }
}

/// Whether a dashboard has this host name. A route that cannot be read counts too.
pub fn is_of_dashboard(tables: &Tables, name: &str) -> bool {
    stored::<DashboardRoute>(tables, &[name]).is_some()
}

/// Reads the swarm's ACME account.
pub fn account(tables: &Tables) -> Result<Option<AcmeAccount>, ReadError> {
    get(tables, &[""; 0])
}

/// Reads the certificate record for exactly this host name.
pub fn certificate(tables: &Tables, name: &str) -> Result<Option<SiteCertificate>, ReadError> {
    get(tables, &[name])
}

#[cfg(test)]
mod tests {
    use skep_store::{Store, solo::lead_alone};

    use super::*;
    use crate::testing::{Flaw, store_unreadable};

    #[tokio::test]
    async fn a_dashboard_with_an_unreadable_route_keeps_its_name() {
        let store = Store::system();
        let _leader = lead_alone(&store);
        let route = DashboardRoute { name: "a.org".into(), ..Default::default() };
        store.update(|tx| store_unreadable(tx, &route, Flaw::Damaged)).await.unwrap();
        assert!(is_of_dashboard(&store.view(), "a.org"));
        assert!(!is_of_dashboard(&store.view(), "b.org"));
    }
}
