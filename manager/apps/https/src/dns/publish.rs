//! Writes the TXT record of an order, and waits until the CA can see it.

use std::time::Duration;

use futures::future::join_all;
use skep_proto::skep::{DnsChallenge, DnsProvider, SiteCertificate};
use tokio::time::{Instant, sleep, timeout};

use super::{Dns, Location, NameServer, WRITE_TIMEOUT};
use crate::{Https, HttpsError, error::Result, requests::modify};

/// How long to wait for a record to propagate. After that the CA is asked anyway, because with
/// split DNS it sees different servers than the leader does.
pub const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(600);
/// The time that a server gets which the leader cannot ask. It may be down for good, have only
/// IPv6, or be behind a firewall.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(30);
/// The extra delay for propagation at Cloudflare. Its servers use anycast, so the leader can query
/// only the nearest ones.
const ANYCAST_DELAY: Duration = Duration::from_secs(5);
/// The delay between queries doubles from the first value to the second.
const QUERY_DELAY_MIN: Duration = Duration::from_millis(250);
const QUERY_DELAY_MAX: Duration = Duration::from_secs(8);

/// Returns a problem if a server still lacks the record.
///
/// Safe to repeat, and to drop: `cleanup` removes the record when the order has ended.
pub async fn publish(
    https: &Https,
    record: &SiteCertificate,
    location: &Location,
    value: &str,
) -> Result<Option<String>> {
    let Location { zone, record_name } = location;
    let challenge = DnsChallenge {
        zone: zone.name.clone(),
        record_name: record_name.clone(),
        value: value.to_owned(),
        certificate_name: record.name.clone(),
        order_url: record.order_url.clone(),
        written_at: https.now(),
    };

    // Store the challenge first, so that `cleanup` finds the record after an interruption.
    let write = async {
        let stored =
            https.store.update(|tx| -> Result<()> { Ok(skep_records::save(tx, &challenge)?) });
        stored.await?;
        https.dns.add(zone, record_name, value).await
    };
    timeout(WRITE_TIMEOUT, write).await.map_err(|_| {
        HttpsError::Unavailable(format!("cannot write the TXT record {record_name} in time"))
    })??;

    let problem = wait_for_servers(https, record, location, value).await?;
    if zone.provider() == DnsProvider::Cloudflare {
        sleep(ANYCAST_DELAY).await;
    }
    Ok(problem)
}

async fn wait_for_servers(
    https: &Https,
    record: &SiteCertificate,
    Location { zone, record_name }: &Location,
    value: &str,
) -> Result<Option<String>> {
    let mut waiting = https.dns.name_servers(zone).await?;
    let (began, mut delay, mut is_reported) = (Instant::now(), QUERY_DELAY_MIN, false);
    // A server that was behind is not given up because it misses one query.
    let mut behind = Vec::new();
    loop {
        let answers = waiting.iter().map(|server| serves(&*https.dns, server, record_name, value));
        let answers = join_all(answers).await;
        let is_late = began.elapsed() >= SILENCE_TIMEOUT;
        for (server, answer) in std::mem::take(&mut waiting).into_iter().zip(answers) {
            if answer == Some(false) && !behind.contains(&server.name) {
                behind.push(server.name.clone());
            }
            if answer != Some(true) && (!is_late || behind.contains(&server.name)) {
                waiting.push(server);
            }
        }
        let Some(server) = waiting.first() else { return Ok(None) };
        let text = format!(
            "the name server {} does not have the TXT record {record_name} yet; check that it \
             receives the changes of the zone",
            server.name
        );
        if began.elapsed() >= PROPAGATION_TIMEOUT {
            return Ok(Some(text));
        }
        if is_late && !is_reported {
            modify(&https.store, record, |current| current.error = text).await?;
            is_reported = true;
        }
        sleep(delay).await;
        delay = QUERY_DELAY_MAX.min(2 * delay);
    }
}

/// Whether all addresses of the server that answer have the record; `None` if none answers.
async fn serves(dns: &dyn Dns, server: &NameServer, name: &str, value: &str) -> Option<bool> {
    let answers = server.addresses.iter().map(|address| dns.serves(*address, name, value));
    join_all(answers).await.into_iter().flatten().min()
}
