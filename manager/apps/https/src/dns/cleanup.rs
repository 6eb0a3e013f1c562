//! The leader's loop that removes the TXT records of orders that have ended, in whatever way.

use std::{collections::BTreeSet, time::Duration};

use skep_proto::skep::{DnsChallenge, DnsZone};
use skep_records::{ReadResult as _, Typed as _, https::certificate};
use skep_store::{Kind, Selector, Tables};
use skep_work::{Activity, Failure, Next, Policy, Worker, Workers};
use tokio::time::Instant;
use tracing::warn;

use super::WRITE_TIMEOUT;
use crate::{
    Https, changes,
    error::Result,
    schedule::{DAY, MINUTE},
};

const BACKOFF: Policy = Policy::doubling(Duration::from_secs(5), Duration::from_secs(600));
/// The seconds for which an open order keeps its DNS record after the last write. This is longer
/// than one attempt, and the next attempt writes the record again.
const LIFETIME: i64 = 30 * MINUTE;
/// How long the removal of a DNS record is retried. Without a limit, a revoked key would add a
/// removal that fails forever with each order.
const GIVE_UP_SECONDS: i64 = 7 * DAY;

pub async fn run(https: &Https) {
    let (mut workers, no_services) =
        (Workers::new(Activity::HttpsCertificates, BACKOFF), BTreeSet::new());
    loop {
        let (view, watcher) = https.store.watch(Selector::kinds(&[Kind::Resource]));
        let began = Instant::now();
        let stored = skep_records::list_readable::<DnsChallenge>(&view, &[]);
        let keys = BTreeSet::from_iter(stored.map(|challenge| challenge.key()));
        drop(view);
        workers.retain(|key| keys.contains(key));
        for key in keys {
            workers.wake(key.clone(), |_| Removal { https: https.clone(), key, removed: None });
        }
        changes::pause(began).await;
        tokio::select! {
            () = changes::next(watcher, &no_services) => {}
            _ = workers.next_ended() => {}
        }
    }
}

/// Removes one TXT record, and then the stored challenge.
struct Removal {
    https: Https,
    key: Vec<String>,
    /// The challenge whose record was removed while its write might still have been on its way.
    removed: Option<DnsChallenge>,
}

impl Worker for Removal {
    fn subject(&self) -> String {
        self.key.get(1).cloned().unwrap_or_default()
    }

    async fn pass(&mut self) -> std::result::Result<Next, Failure> {
        self.remove().await.map_err(|error| Failure::new("cannot remove a TXT record", error))
    }
}

impl Removal {
    async fn remove(&mut self) -> Result<Next> {
        let (view, now) = (self.https.store.view(), self.https.now());
        let at = |time: i64| Next::At(Instant::now() + Duration::from_secs(time.abs_diff(now)));
        let Some(challenge) = skep_records::get::<DnsChallenge>(&view, &self.key)? else {
            return Ok(Next::Gone);
        };
        let DnsChallenge { record_name, value, written_at, .. } = &challenge;
        if now < written_at + LIFETIME && is_order_open(&view, &challenge) {
            return Ok(at(written_at + LIFETIME));
        }
        let zone = skep_records::get::<DnsZone>(&view, &[&challenge.zone])?;
        drop(view);

        // Until then, the write of a cancelled order or of a former leader can still arrive.
        let settled_at = (written_at + 1).saturating_add_unsigned(WRITE_TIMEOUT.as_secs());
        let is_waiting = now < settled_at && self.removed.as_ref() == Some(&challenge);
        if let Some(zone) = zone.filter(|_| !is_waiting) {
            match self.https.dns.remove(&zone, record_name, value).await {
                Err(error) if now > written_at + GIVE_UP_SECONDS => {
                    warn!(record_name, %error, "a TXT record stays; remove it by hand");
                }
                outcome => outcome?,
            }
        }
        if now < settled_at {
            self.removed = Some(challenge);
            return Ok(at(settled_at));
        }
        let deleted = self.https.store.update(|tx| -> Result<()> {
            if skep_records::get::<DnsChallenge>(tx, &self.key)?.as_ref() == Some(&challenge) {
                skep_records::delete::<DnsChallenge>(tx, &self.key)?;
            }
            Ok(())
        });
        deleted.await?;
        Ok(Next::Gone)
    }
}

fn is_order_open(tables: &Tables, challenge: &DnsChallenge) -> bool {
    let record = certificate(tables, &challenge.certificate_name).unreadable_as_absent();
    record.is_some_and(|record| record.order_url == challenge.order_url)
}
