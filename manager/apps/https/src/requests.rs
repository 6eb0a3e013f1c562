//! The transactions that change the record of a name.

use skep_objects::{names, quote::bare};
use skep_proto::{
    skep::{
        CertificateChange, CertificateSource as Source, DashboardRoute, ImportCertificateRequest,
        RemoveCertificateRequest, SiteCertificate,
    },
    swarmkit::Resource,
};
use skep_records::{
    ReadError, RecordError, Typed as _,
    https::{certificate, is_of_dashboard},
    save,
};
use skep_store::{By, Store, Tx};

use crate::{
    HttpsError, adoption,
    chain::{self, Incomplete},
    error::{Result, invalid},
    listing, pem, schedule,
    sites::Sites,
    time_text,
};

/// The maximum number of certificate records. Traefik reloads all certificates at each change.
pub(crate) const RECORDS_MAX: usize = 5_000;

/// Changes a record for the leader's loop, unless the operator has replaced or removed it since it
/// was `seen`.
pub(crate) async fn modify(
    store: &Store,
    seen: &SiteCertificate,
    change: impl FnOnce(&mut SiteCertificate),
) -> Result<SiteCertificate> {
    let written = store.update(|tx| -> Result<SiteCertificate> {
        let stored = certificate(tx, &seen.name)?
            .filter(|current| current.issued == seen.issued && current.order_key == seen.order_key);
        let mut record = stored.ok_or_else(|| {
            HttpsError::Interrupted("it was replaced or removed meanwhile".into())
        })?;
        change(&mut record);
        save(tx, &record)?;
        Ok(record)
    });
    Ok(written.await?)
}

/// Stores a certificate for each of its names.
pub fn import(tx: &mut Tx, request: &ImportCertificateRequest) -> Result<CertificateChange> {
    let now = tx.now().seconds;
    let (mut issued, mut change) = (pem::read(&request.pem, now)?, CertificateChange::default());
    // The delay that follows an order does not apply: an imported certificate may be due at once.
    issued.stored_at = issued.not_before;
    if !(issued.not_before..issued.not_after).contains(&now) {
        let why = format!(
            "the certificate of {} is only valid from {} to {}",
            issued.names[0],
            time_text(issued.not_before),
            time_text(issued.not_after)
        );
        if !request.is_adopted {
            return Err(invalid(why));
        }
        change.warnings.push(format!("skipped: {why}"));
        return Ok(change);
    }
    match chain::check(tx, &issued, now)? {
        Some(Incomplete::Harmful(why)) if request.is_adopted => {
            change.warnings.push(format!("skipped: {why}"));
            return Ok(change);
        }
        Some(Incomplete::Harmful(why)) => return Err(invalid(why)),
        Some(Incomplete::Doubtful(why)) => change.warnings.push(why),
        None => {}
    }
    let mut adopted = Vec::new();
    for name in &issued.names {
        let mut record = match certificate(tx, name)? {
            Some(record) => record,
            None if tx.find::<Resource>(By::Kind(SiteCertificate::KIND.into())).count()
                >= RECORDS_MAX =>
            {
                return Err(invalid(listing::too_many()));
            }
            None => SiteCertificate { name: name.clone(), created_at: now, ..Default::default() },
        };
        if request.is_adopted
            && record.issued.as_ref().is_some_and(|current| current.not_after > issued.not_after)
        {
            change.warnings.push(format!("skipped: {name} has a newer certificate"));
            continue;
        }
        if let Some(old) =
            record.issued.as_ref().filter(|old| old.chain != issued.chain && now < old.not_after)
        {
            change.warnings.push(format!(
                "this replaces the certificate of {name} from {}, valid until {}",
                bare(&old.issuer),
                time_text(old.not_after)
            ));
        }
        let is_renewed = request.is_adopted && !name.starts_with('*');
        if request.is_adopted && !is_renewed {
            let advice = adoption::wildcard_advice(name);
            change.warnings.push(format!("Skep does not renew {name} yet; {advice}"));
        } else if !is_renewed {
            change.warnings.push(format!(
                "Skep does not renew {name}; import the next certificate before {}",
                time_text(issued.not_after)
            ));
        }
        record.set_source(if is_renewed { Source::Adopted } else { Source::Uploaded });
        schedule::note_certificate(&mut record, issued.clone());
        if !request.dry_run {
            save(tx, &record)?;
        }
        change.names.push(name.clone());
        adopted.extend(is_renewed.then_some(record));
    }
    if request.is_adopted {
        change.warnings.extend(adoption::warnings(tx, &adopted));
    }
    Ok(change)
}

/// Requests an order now. This ends the backoff, but does not override a rate limit of the CA.
pub fn renew(tx: &mut Tx, name: &str) -> Result<CertificateChange> {
    let (sites, now) = (Sites::of(tx), tx.now().seconds);
    let new = sites.has_name(name).then(|| SiteCertificate {
        name: name.to_owned(),
        created_at: now,
        ..Default::default()
    });
    let mut record =
        certificate(tx, name)?.or(new).ok_or_else(|| HttpsError::NotFound(bare(name)))?;

    if name.starts_with('*') && !crate::dns::has_zones(tx) {
        return Err(invalid("a wildcard needs a zone; add it with 'skep certificate dns add'"));
    }
    if let Some(why) = listing::order_obstacle(&sites) {
        return Err(invalid(why));
    }
    let limit = schedule::limited_until(&record);
    if now < limit {
        return Err(invalid(format!(
            "the CA's rate limits allow no order before {}; the last one failed: {}",
            time_text(limit),
            record.error
        )));
    }

    // Other names can share this certificate, and keep it on the proxies.
    let shares_it = |other: &&SiteCertificate| {
        other.name != name && other.issued.is_some() && other.issued == record.issued
    };
    let warning =
        sites.records.values().filter(shares_it).find(|other| !other.is_requested).map(|other| {
            format!("proxies may serve the old certificate until {} is renewed too", other.name)
        });

    (record.is_requested, record.retry_at) = (true, 0);
    save(tx, &record)?;
    Ok(CertificateChange { names: vec![record.name], warnings: Vec::from_iter(warning) })
}

/// Removes the certificate of a name, with its key, and the route of a dashboard that has the name.
pub fn remove(tx: &mut Tx, request: &RemoveCertificateRequest) -> Result<CertificateChange> {
    let (name, sites, now) = (&request.name, Sites::of(tx), tx.now().seconds);
    let is_of_dashboard = is_of_dashboard(tx, name);
    if is_of_dashboard && !request.force {
        return Err(invalid(
            "the dashboard has this name; stop the dashboard, and add --force to release the name",
        ));
    }

    // Count the other names that share the certificate.
    let others = match certificate(tx, name) {
        Ok(Some(record)) => record.issued.map_or(0, |issued| {
            sites.records.values().filter(|other| other.issued.as_ref() == Some(&issued)).count()
                - 1
        }),
        Ok(None) if is_of_dashboard => 0,
        Ok(None) => return Err(HttpsError::NotFound(bare(name))),
        Err(ReadError::Damaged(_)) => 0,
        Err(error) => return Err(error.into()),
    };

    let uses_it =
        |host: &str| sites.wildcard(host, now).map_or(host, |wildcard| &wildcard.name) == name;
    if let Some((_, service)) =
        sites.owners.iter().find(|(host, _)| !request.force && uses_it(host))
    {
        return Err(invalid(format!(
            "service {} uses it; with --force it has no certificate until a new one is issued",
            names::service(service)
        )));
    }

    let removals = [
        skep_records::remove::<SiteCertificate>(tx, &[name]),
        skep_records::remove::<DashboardRoute>(tx, &[name]),
    ];
    for write in removals.into_iter().flatten().filter(|_| !request.dry_run) {
        write.apply(tx).map_err(RecordError::from)?;
    }

    let warning = (others > 0)
        .then(|| format!("the certificate of {name} stays on the proxies for its other names"));
    Ok(CertificateChange { names: vec![name.clone()], warnings: Vec::from_iter(warning) })
}
