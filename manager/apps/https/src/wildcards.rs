//! Which names use a wildcard certificate, and the order of one.

use skep_objects::{https::host_name, quote::bare};
use skep_proto::skep::{CertificateChange, CertificateSource as Source, SiteCertificate};
use skep_records::{https::certificate, save};

use crate::{
    Https, dns,
    error::{Result, invalid},
    listing,
    requests::{self, RECORDS_MAX},
    schedule,
    sites::{Sites, is_valid},
};

/// Returns whether the record is a wildcard that Skep orders. Such a record is stored as adopted,
/// so that an older leader keeps it and reports that it cannot renew it. That leader would remove
/// an ordered certificate that no service names.
pub fn is_ordered_wildcard(record: &SiteCertificate) -> bool {
    record.name.starts_with('*') && record.source() == Source::Adopted
}

/// Returns the time from which the names below a wildcard get their own certificates. One failed
/// renewal does not trigger that, because the CA limits the certificates per week.
pub fn covers_until(wildcard: &SiteCertificate) -> i64 {
    match &wildcard.issued {
        Some(issued) if is_ordered_wildcard(wildcard) => schedule::urgent_at(issued),
        Some(issued) => schedule::replacement_at(issued),
        None if wildcard.failures == 0 => i64::MAX,
        None => 0,
    }
}

impl Sites<'_> {
    /// Returns the wildcard certificate that a name uses or waits for instead of having its own.
    pub fn wildcard(&self, name: &str, now: i64) -> Option<&SiteCertificate> {
        let (_, parent) = name.split_once('.').filter(|(first, _)| *first != "*")?;
        let wildcard = self.records.get(&format!("*.{parent}"))?;
        let covers = now < covers_until(wildcard);
        let replaces = |record: &SiteCertificate| {
            let is_due = record.source() == Source::Ordered && now >= record.renew_at;
            is_due && covers && is_ordered_wildcard(wildcard) && is_valid(wildcard, now)
        };
        let has_its_own = self.records.get(name).is_some_and(|record| {
            record.is_requested || is_valid(record, now) && !replaces(record)
        });
        (!has_its_own && (covers || is_valid(wildcard, now))).then_some(wildcard)
    }

    /// Returns whether a wildcard certificate covers the name and `now` is before its
    /// `covers_until` time. The name then needs no certificate of its own.
    pub fn is_covered(&self, name: &str, now: i64) -> bool {
        self.wildcard(name, now).is_some_and(|wildcard| now < covers_until(wildcard))
    }
}

impl Https {
    /// Orders a wildcard, and renews it from then on. Repeating the request orders no second one.
    pub async fn order_wildcard(&self, name: &str) -> Result<CertificateChange> {
        let base = name.strip_prefix("*.").ok_or_else(|| {
            invalid(format!(
                "{} is not a wildcard such as '*.example.org'; other names are ordered when a \
                 service has them",
                bare(name)
            ))
        })?;
        let name = format!("*.{}", host_name(base).map_err(invalid)?);

        // Fail early if the challenge cannot be published in any zone.
        dns::locate(self, &name).await?;
        let ordered = self.store.update(|tx| -> Result<CertificateChange> {
            let now = tx.now().seconds;
            match certificate(tx, &name)? {
                Some(record) if is_ordered_wildcard(&record) && is_valid(&record, now) => {
                    return Ok(CertificateChange::default());
                }
                Some(_) => {}
                None if Sites::of(tx).records.len() >= RECORDS_MAX => {
                    return Err(invalid(listing::too_many()));
                }
                None => {
                    let (name, source) = (name.clone(), Source::Adopted.into());
                    let new =
                        SiteCertificate { name, source, created_at: now, ..Default::default() };
                    save(tx, &new)?;
                }
            }
            requests::renew(tx, &name)
        });
        Ok(ordered.await?)
    }
}
