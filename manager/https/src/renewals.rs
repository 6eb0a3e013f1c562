//! The leader's loop that starts the work that is due for each name.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use skep_proto::skep::{AcmeAccount, CertificateSource as Source, SiteCertificate};
use skep_resources::https as stored;
use skep_store::{Kind, Selector, Tables};
use tokio::{
    task::{JoinError, JoinSet},
    time::{Instant, sleep},
};
use tracing::warn;

use crate::{
    Https, changes,
    error::Result,
    order,
    requests::{RECORDS_MAX, modify},
    schedule::{self, CHECK_DELAY, MINUTE},
    sites::Sites,
};

/// Jobs of one kind at a time. Checks that wait for a timeout then delay no order.
const JOBS_MAX: usize = 32;
/// Seconds for which a check counts before an order.
const CHECK_LIFETIME: i64 = MINUTE;
const WRITE_RETRY_DELAY: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Job {
    Order,
    Create,
    Check,
    AskWindow,
    Remove,
}

struct Renewals<'h> {
    https: &'h Https,
    /// The challenge that checks ask for. Another swarm has another one.
    token: String,
    running: BTreeMap<String, Job>,
    jobs: JoinSet<String>,
    checked_at: BTreeMap<String, i64>,
}

pub async fn run(https: &Https) {
    let cluster_id =
        skep_objects::cluster::get(&https.store.view()).map(|cluster| cluster.id.clone());
    let token = format!("skep-{}", cluster_id.unwrap_or_default());
    let _published = https.proxies.add(&token, &token);
    let mut renewals = Renewals {
        https,
        token,
        running: BTreeMap::new(),
        jobs: JoinSet::new(),
        checked_at: BTreeMap::new(),
    };
    let (mut delivered, no_services) = (https.proxies.delivered.subscribe(), BTreeSet::new());
    loop {
        let (view, watcher) = https.store.watch(Selector::kinds(&[Kind::Service, Kind::Resource]));
        let (began, has_proxy) = (Instant::now(), https.proxies.any_has(&renewals.token));
        let account = stored::account(&view).ok().flatten().filter(|_| has_proxy);
        let next = account.and_then(|account| renewals.start_due(&view, &account));
        drop(view);
        changes::pause(began).await;
        // The clock may be set meanwhile.
        let seconds = next.unwrap_or(0).saturating_sub(https.now()).clamp(0, 10 * MINUTE);
        tokio::select! {
            () = changes::next(watcher, &no_services) => {}
            () = sleep(Duration::from_secs(seconds.unsigned_abs())), if next.is_some() => {}
            _ = delivered.changed(), if !has_proxy => {}
            Some(ended) = renewals.jobs.join_next() => renewals.end(ended),
        }
        while let Some(ended) = renewals.jobs.try_join_next() {
            renewals.end(ended);
        }
    }
}

impl Renewals<'_> {
    /// Returns the time at which more is due.
    fn start_due(&mut self, tables: &Tables, account: &AcmeAccount) -> Option<i64> {
        let (sites, now) = (Sites::of(tables), self.https.now());
        self.checked_at.retain(|name, _| sites.records.contains_key(name));
        let new = sites.owners.keys().filter(|name| {
            !sites.records.contains_key(*name) && sites.wildcard(name, now).is_none()
        });
        let mut all = Vec::from_iter(
            new.take(RECORDS_MAX.saturating_sub(sites.records.len()))
                .map(|name| (false, 0, Job::Create, name)),
        );
        for (name, record) in &sites.records {
            let is_failing = record.failures > 0 || !record.check_problem.is_empty();
            all.extend(
                self.next_job(&sites, record, now).map(|(at, job)| (is_failing, at, job, name)),
            );
        }
        // Names that fail come last.
        all.sort_unstable();
        let mut counts = BTreeMap::<Job, usize>::new();
        self.running.values().for_each(|job| *counts.entry(*job).or_default() += 1);
        for &(_, at, job, name) in &all {
            let count = counts.entry(job).or_default();
            if at <= now && *count < JOBS_MAX && !self.running.contains_key(name) {
                *count += 1;
                let new = || SiteCertificate {
                    name: name.clone(),
                    created_at: now,
                    ..Default::default()
                };
                self.start(
                    job,
                    account.clone(),
                    sites.records.get(name).cloned().unwrap_or_else(new),
                );
            }
        }
        all.iter().map(|(_, at, ..)| *at).filter(|at| *at > now).min()
    }

    fn next_job(
        &self,
        sites: &Sites<'_>,
        record: &SiteCertificate,
        now: i64,
    ) -> Option<(i64, Job)> {
        if !sites.is_ordered(record, now) {
            return (record.source() != Source::Uploaded)
                .then(|| (schedule::removal_at(record), Job::Remove));
        }
        let checked_at = self.checked_at.get(&record.name).copied().unwrap_or(0);
        let order_at = schedule::order_at(record);
        // A check comes before each order, to explain it if it fails.
        let is_checked = !record.order_key.is_empty()
            || checked_at + CHECK_LIFETIME > order_at.max(record.created_at);
        let order = (order_at, if is_checked { Job::Order } else { Job::Check });
        if order_at <= now {
            return Some(order);
        }

        let is_failing = record.failures > 0 || !record.check_problem.is_empty();
        let check = is_failing.then_some((checked_at + check_interval(record, now), Job::Check));
        let window =
            crate::sites::is_valid(record, now).then_some((record.window_check_at, Job::AskWindow));
        [Some(order), check, window].into_iter().flatten().min()
    }

    fn start(&mut self, job: Job, account: AcmeAccount, record: SiteCertificate) {
        let (https, token) = (self.https.clone(), self.token.clone());
        self.running.insert(record.name.clone(), job);
        self.jobs.spawn(async move {
            if let Err(error) = run_job(&https, job, &account, &record, &token).await {
                let subject = &record.name;
                warn!(failing = "certificates", subject, %error, "cannot store a certificate");
                sleep(WRITE_RETRY_DELAY).await;
            }
            record.name
        });
    }

    /// The panic of a job is one of the loop: otherwise its name would never be renewed again.
    fn end(&mut self, ended: std::result::Result<String, JoinError>) {
        let name = match ended.map_err(JoinError::try_into_panic) {
            Ok(name) => name,
            Err(Ok(panic)) => std::panic::resume_unwind(panic),
            Err(Err(_)) => return,
        };
        if self.running.remove(&name) == Some(Job::Check) {
            self.checked_at.insert(name, self.https.now());
        }
    }
}

/// The seconds between the checks of a failing name. They grow as it gets less likely that
/// somebody is waiting.
fn check_interval(record: &SiteCertificate, now: i64) -> i64 {
    match record.failures {
        _ if now < record.created_at + CHECK_DELAY => 2,
        0..=3 => MINUTE,
        _ => 10 * MINUTE,
    }
}

async fn run_job(
    https: &Https,
    job: Job,
    account: &AcmeAccount,
    record: &SiteCertificate,
    token: &str,
) -> Result<()> {
    let name = &record.name;
    match job {
        Job::Order => order::run(https, account, record.clone()).await,
        Job::Check => {
            let problem = https.authority.check(name, token).await.unwrap_or_default();
            if problem == record.check_problem {
                return Ok(());
            }
            modify(&https.store, record, |own| schedule::note_check(own, problem)).await.map(drop)
        }
        Job::AskWindow => {
            let chain = record.issued.as_ref().map_or("", |issued| &issued.chain);
            let window = https.authority.window(account, chain).await.ok();
            modify(&https.store, record, |own| schedule::note_window(own, window, https.now()))
                .await
                .map(drop)
        }
        Job::Create | Job::Remove => {
            let written = https.store.update(|tx| -> Result<()> {
                match stored::certificate(tx, name)? {
                    None if job == Job::Create => skep_resources::save(tx, record)?,
                    Some(own) if job == Job::Remove && own == *record => {
                        skep_resources::delete::<SiteCertificate>(tx, &[name])?
                    }
                    _ => {}
                }
                Ok(())
            });
            Ok(written.await?)
        }
    }
}
