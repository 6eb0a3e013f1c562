//! One order. Its key and URL are stored before they are needed, so any leader can continue it.

use std::time::Duration;

use rcgen::{CertificateParams, DistinguishedName, KeyPair};
use skep_proto::skep::{
    AcmeAccount, CertificateSource as Source, IssuedCertificate, SiteCertificate,
};
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use crate::{
    Https, HttpsError,
    authority::{Method, Step},
    dns::{self, Location, PROPAGATION_TIMEOUT},
    error::{Result, invalid},
    pem,
    requests::modify,
    schedule,
    sites::Sites,
};

/// The timeout of one attempt at an order. Some CAs need minutes. An order that takes longer is
/// continued after a backoff.
const ORDER_TIMEOUT: Duration = Duration::from_secs(300);
/// The delay between polls doubles from the first value to the second.
const POLL_DELAY_MIN: Duration = Duration::from_millis(100);
const POLL_DELAY_MAX: Duration = Duration::from_secs(5);
/// How long a challenge may stay pending before its validation is requested again. Some CAs try
/// only once.
const VALIDATION_TIMEOUT: Duration = Duration::from_secs(30);

/// Stores the certificate or the failure. Fails only if it cannot.
pub async fn run(https: &Https, account: &AcmeAccount, mut record: SiteCertificate) -> Result<()> {
    match attempt(https, account, &mut record).await {
        Ok(issued) => {
            info!(name = record.name, serial = issued.serial, "a certificate was issued");
            let has_service = record.source() == Source::Uploaded
                && Sites::of(&https.store.view()).has_name(&record.name);
            let store = |current: &mut SiteCertificate| {
                schedule::note_certificate(current, issued);
                if current.source() == Source::Uploaded {
                    current.set_source(if has_service { Source::Ordered } else { Source::Adopted });
                }
            };
            modify(&https.store, &record, store).await.map(drop)
        }
        Err(error @ (HttpsError::Interrupted(_) | HttpsError::OutcomeUnknown(_))) => Err(error),
        Err(error) => {
            if matches!(error, HttpsError::Busy { .. }) {
                info!(name = record.name, %error, "the order of a certificate is delayed");
            } else {
                warn!(name = record.name, %error, "the order of a certificate failed");
            }
            modify(&https.store, &record, |current| {
                schedule::note_failure(current, &error, https.now())
            })
            .await
            .map(drop)
        }
    }
}

async fn attempt(
    https: &Https,
    account: &AcmeAccount,
    record: &mut SiteCertificate,
) -> Result<IssuedCertificate> {
    let location = dns::locate(https, &record.name).await?;
    let limit = ORDER_TIMEOUT + location.as_ref().map_or(Duration::ZERO, |_| PROPAGATION_TIMEOUT);
    let ordered = async {
        if record.order_url.is_empty() {
            place(https, account, record).await?;
        }
        complete(https, account, record, location.as_ref()).await
    };
    let timed_out =
        |_| Err(HttpsError::Unavailable("the CA has not completed the order in time".into()));
    timeout(limit, ordered).await.unwrap_or_else(timed_out)
}

async fn place(https: &Https, account: &AcmeAccount, record: &mut SiteCertificate) -> Result<()> {
    let key =
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(invalid)?.serialize_pem();
    let begin = |current: &mut SiteCertificate| {
        current.order_key = key;
        schedule::note_attempt(current, https.now());
    };
    *record = modify(&https.store, record, begin).await?;
    let replaces =
        record.issued.as_ref().filter(|_| record.has_window).map(|issued| &*issued.chain);
    let url = match https.authority.order(account, &record.name, replaces).await {
        // Another account has ordered it, or it was replaced before the swarm was restored. A CA
        // that does not know the certificate may also answer with a server error.
        Err(HttpsError::Refused(_) | HttpsError::Invalid(_) | HttpsError::Unavailable(_))
            if replaces.is_some() =>
        {
            https.authority.order(account, &record.name, None).await
        }
        outcome => outcome,
    }?;
    *record = modify(&https.store, record, |current| current.order_url = url).await?;
    Ok(())
}

/// Polls an order and takes its steps until the certificate is issued. Uses DNS-01 if the challenge
/// has a `location`, and HTTP-01 otherwise.
async fn complete(
    https: &Https,
    account: &AcmeAccount,
    record: &SiteCertificate,
    location: Option<&Location>,
) -> Result<IssuedCertificate> {
    let (authority, url) = (&https.authority, &record.order_url);
    let method = if location.is_some() { Method::Dns } else { Method::Http };
    let (mut published, mut requested_at, mut delay) = (None, None::<Instant>, POLL_DELAY_MIN);
    let mut dns_problem = None;

    loop {
        let step = authority.poll(account, url, method).await;
        if let (Err(HttpsError::Refused(why)), Some(problem)) = (&step, &dns_problem) {
            return Err(HttpsError::Refused(format!("{why}; {problem}")));
        }

        match step? {
            Step::Challenge { token, answer, is_validating } => {
                if method == Method::Http && published.is_none() {
                    published = Some(https.proxies.add(&token, &answer));
                }

                // Ask the CA to validate, and ask again if it has not begun in time.
                if !is_validating
                    && requested_at.is_none_or(|at| at.elapsed() >= VALIDATION_TIMEOUT)
                {
                    match location {
                        _ if requested_at.is_some() => {}
                        Some(location) => {
                            dns_problem = dns::publish(https, record, location, &answer).await?;
                        }
                        None => https.proxies.wait_for(&token).await?,
                    }
                    authority.validate(account, url, method).await?;
                    requested_at = Some(Instant::now());
                }
            }
            Step::Wait => {}
            Step::Finalize => {
                authority.finalize(account, url, &signing_request(record).map_err(invalid)?).await?
            }
            Step::Issued(chain) => return checked(&chain, record, https.now()),
        }

        sleep(delay).await;
        delay = POLL_DELAY_MAX.min(2 * delay);
    }
}

fn signing_request(record: &SiteCertificate) -> std::result::Result<Vec<u8>, rcgen::Error> {
    let mut params = CertificateParams::new([record.name.clone()])?;
    params.distinguished_name = DistinguishedName::new();
    Ok(params.serialize_request(&KeyPair::from_pem(&record.order_key)?)?.der().to_vec())
}

fn checked(chain: &str, record: &SiteCertificate, now: i64) -> Result<IssuedCertificate> {
    let issued = pem::read(&format!("{chain}\n{}", record.order_key), now)?;
    if !issued.names.contains(&record.name) {
        return Err(invalid("the CA has issued a certificate for another name"));
    }
    if issued.not_after <= now {
        return Err(invalid("the new certificate has expired; check the leader's clock"));
    }
    Ok(issued)
}
