//! The operator's requests about zones.

use futures::future::join_all;
use skep_objects::quote::bare;
use skep_proto::skep::{
    AddDnsZoneRequest, CertificateChange, DnsChallenge, DnsZone, ListDnsZonesResponse,
    SiteCertificate,
};
use skep_records::{RecordError, delete, delete_damaged, get, list, list_readable, repair, save};
use skep_store::Tx;

use super::{
    Referral,
    locate::{CHALLENGE_LABEL, domain_name, is_within},
};
use crate::{
    Https,
    error::{Result, invalid},
    wildcards::is_ordered_wildcard,
};

/// The value of the TXT record that tests a zone. It is always the same, so the next test removes a
/// record that an interrupted one has left.
const TEST_VALUE: &str = "skep-test";
/// The maximum number of names whose backoff is reset, which keeps the transaction small. Further
/// names wait for their backoff to end.
const RETRIED_NAMES_MAX: usize = 100;

impl Https {
    /// Writes and removes a record first, so that wrong credentials fail the command.
    pub async fn add_zone(&self, request: AddDnsZoneRequest) -> Result<CertificateChange> {
        let mut zone = request.zone.unwrap_or_default();
        zone.name = domain_name(&zone.name).ok_or_else(|| {
            invalid(format!("{} is not a zone; write one such as example.org", bare(&zone.name)))
        })?;
        let test_record = test_record(&zone.name, &request.test_record)?;
        let zone = self.dns.complete(zone).await?;
        if let Some(referral) = self.dns.referral(Some(&zone), &test_record).await?
            && referral == Referral::Delegation
        {
            return Err(invalid(format!(
                "{test_record} is delegated to other servers; add their zone, or choose another \
                 name with --test-record"
            )));
        }
        self.dns.add(&zone, &test_record, TEST_VALUE).await?;
        self.dns.remove(&zone, &test_record, TEST_VALUE).await?;
        let stored = self.store.update(|tx| -> Result<()> {
            repair(tx, &zone)?.apply(tx).map_err(RecordError::from)?;
            end_backoffs(tx, &zone.name)
        });
        stored.await?;
        Ok(CertificateChange { names: vec![zone.name], ..Default::default() })
    }

    pub fn list_zones(&self) -> ListDnsZonesResponse {
        let mut reply = ListDnsZonesResponse::default();
        for zone in list::<DnsZone>(&self.store.view(), &[]) {
            match zone {
                Ok(zone) => reply.zones.push(DnsZone { secret: Default::default(), ..zone }),
                Err(error) => reply.warnings.push(error.to_string()),
            }
        }
        reply
    }

    /// Removes a zone. Its TXT records are removed first, while the credentials are still stored.
    pub async fn remove_zone(&self, name: &str) -> Result<CertificateChange> {
        let view = self.store.view();
        let mut change = CertificateChange { names: vec![name.to_owned()], ..Default::default() };
        match get::<DnsZone>(&view, &[name]) {
            Ok(Some(zone)) => {
                let challenges = Vec::from_iter(list_readable::<DnsChallenge>(&view, &[name]));
                let zone = &zone;
                let removals = challenges.iter().map(|challenge| async move {
                    let DnsChallenge { record_name, value, .. } = challenge;
                    let error = self.dns.remove(zone, record_name, value).await.err()?;
                    Some(format!("remove the TXT record {record_name} by hand: {error}"))
                });
                change.warnings.extend(join_all(removals).await.into_iter().flatten());
            }
            Ok(None) => {
                let name = bare(name);
                return Err(invalid(format!(
                    "no such zone: {name} (see 'skep certificate dns ls')"
                )));
            }
            Err(_) => {}
        }

        let removed = self.store.update(|tx| -> Result<()> {
            if !delete_damaged::<DnsZone>(tx, &[name]).map_err(RecordError::from)? {
                delete::<DnsZone>(tx, &[name])?;
            }
            Ok(())
        });
        removed.await?;

        // Warn about wildcards that may no longer be renewed.
        let is_last = self.list_zones().zones.is_empty();
        let wildcards = list_readable::<SiteCertificate>(&view, &[]).filter(|record| {
            is_ordered_wildcard(record) && (is_last || is_within(&record.name, name))
        });
        change.warnings.extend(wildcards.map(|record| {
            format!("{} is renewed only while its challenge is in one of the zones", record.name)
        }));
        Ok(change)
    }
}

fn test_record(zone: &str, given: &str) -> Result<String> {
    if !given.is_empty() {
        let name = domain_name(given).filter(|name| is_within(name, zone));
        name.ok_or_else(|| invalid(format!("--test-record must be a name that ends with {zone}")))
    } else if zone.starts_with(CHALLENGE_LABEL) {
        Ok(zone.to_owned())
    } else {
        Ok(format!("{CHALLENGE_LABEL}.{zone}"))
    }
}

/// Resets the backoff of the zone's failing names, because new credentials are likely to fix them.
fn end_backoffs(tx: &mut Tx, zone: &str) -> Result<()> {
    let records = list_readable::<SiteCertificate>(tx, &[]);
    let failing = records.filter(|record| record.retry_at != 0 && is_within(&record.name, zone));
    for record in Vec::from_iter(failing.take(RETRIED_NAMES_MAX)) {
        save(tx, &SiteCertificate { retry_at: 0, ..record })?;
    }
    Ok(())
}
