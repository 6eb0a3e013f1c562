//! The leader's loop that starts the job that is due for each name.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use skep_ca::{DateWatch, date_watch::is_from_future};
use skep_proto::skep::{AcmeAccount, SiteCertificate};
use skep_records::{ReadResult as _, https as stored};
use skep_store::{Kind, Selector, Tables};
use skep_work::{Activity, Failure, Next, Policy, Worker, Workers};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, sleep},
};

use crate::{
    Https, changes,
    job::{self, Job},
    schedule::MINUTE,
    sites::{Sites, is_valid},
    wildcards,
};

/// The maximum number of concurrent jobs of each kind. The limit is per kind so that checks waiting
/// for a timeout delay no order.
const JOBS_MAX: usize = 32;
/// The backoff after a result cannot be stored. The delay after a failed order is kept in the
/// certificate's record instead.
const BACKOFF: Policy = Policy::doubling(Duration::from_secs(5), Duration::from_secs(60));

struct Renewals<'h> {
    https: &'h Https,
    /// The challenge that checks ask for. Another swarm has another one.
    token: String,
    /// The workers that run the certificate jobs, by certificate name.
    workers: Workers<String, JobWorker>,
    permits: BTreeMap<Job, Arc<Semaphore>>,
    checked_at: BTreeMap<String, i64>,
    date: DateWatch,
}

pub async fn run(https: &Https) {
    let cluster_id =
        skep_objects::cluster::get(&https.store.view()).map(|cluster| cluster.id.clone());
    let token = format!("skep-{}", cluster_id.unwrap_or_default());
    let _published = https.proxies.add(&token, &token);
    let mut renewals = Renewals {
        https,
        token,
        workers: Workers::new(Activity::HttpsCertificates, BACKOFF),
        permits: BTreeMap::new(),
        checked_at: BTreeMap::new(),
        date: DateWatch::new(https.clock.clone()),
    };
    let (mut delivered, no_services) = (https.proxies.delivered.subscribe(), BTreeSet::new());
    loop {
        let (view, watcher) = https.store.watch(Selector::kinds(&[Kind::Service, Kind::Resource]));
        let (began, has_proxy) = (Instant::now(), https.proxies.any_has(&renewals.token));
        let account = stored::account(&view).unreadable_as_absent().filter(|_| has_proxy);
        let next = account.and_then(|account| renewals.start_due(&view, &account));
        drop(view);
        changes::pause(began).await;
        // The clock may be set meanwhile.
        let seconds = next.unwrap_or(0).saturating_sub(https.now()).clamp(0, 10 * MINUTE);
        tokio::select! {
            () = changes::next(watcher, &no_services) => {}
            () = sleep(Duration::from_secs(seconds.unsigned_abs())), if next.is_some() => {}
            _ = delivered.changed(), if !has_proxy => {}
            (_, worker) = renewals.workers.next_ended() => renewals.end(worker),
        }
        while let Some((_, worker)) = renewals.workers.try_next_ended() {
            renewals.end(worker);
        }
    }
}

impl Renewals<'_> {
    /// Returns the time at which more is due.
    fn start_due(&mut self, tables: &Tables, account: &AcmeAccount) -> Option<i64> {
        let (sites, now) = (Sites::of(tables), self.https.now());
        self.checked_at
            .retain(|name, at| sites.records.contains_key(name) && !is_from_future(*at, now));
        let is_date_settled = self.date.is_settled();
        let new = job::new_names(&sites, now).into_iter();
        let mut all = Vec::from_iter(new.map(|name| (false, 0, Job::Create, name)));
        for (name, record) in &sites.records {
            let next = job::next(&sites, record, self.checked_at(name), now);
            let Some((mut at, job)) = next else { continue };
            let has_expired = record.issued.is_some() && !is_valid(record, now);
            if job == Job::Remove && has_expired && !is_date_settled {
                at = at.max(now + MINUTE);
            }
            all.push((job::is_failing(record), at, job, name));
        }
        // Names that fail come last.
        all.sort_unstable();
        for &(_, at, job, name) in &all {
            if at > now || self.workers.contains(name) {
                continue;
            }
            let permits =
                self.permits.entry(job).or_insert_with(|| Semaphore::new(JOBS_MAX).into());
            let Ok(permit) = permits.clone().try_acquire_owned() else { continue };
            let new =
                || SiteCertificate { name: name.clone(), created_at: now, ..Default::default() };
            let worker = JobWorker {
                https: self.https.clone(),
                token: self.token.clone(),
                job,
                account: account.clone(),
                record: sites.records.get(name).cloned().unwrap_or_else(new),
                checked_at: self.checked_at(name),
                has_failed: false,
                _permit: permit,
            };
            self.workers.wake(name.clone(), |_| worker);
        }
        let wildcards = sites.records.values().filter(|record| record.name.starts_with('*'));
        let uncovered_at = wildcards.map(wildcards::covers_until);
        all.iter().map(|(_, at, ..)| *at).chain(uncovered_at).filter(|at| *at > now).min()
    }

    fn checked_at(&self, name: &str) -> i64 {
        self.checked_at.get(name).copied().unwrap_or(0)
    }

    fn end(&mut self, worker: JobWorker) {
        self.checked_at.insert(worker.record.name, worker.checked_at);
    }
}

/// Does one job for a name, and ends.
struct JobWorker {
    https: Https,
    token: String,
    job: Job,
    account: AcmeAccount,
    record: SiteCertificate,
    checked_at: i64,
    has_failed: bool,
    _permit: OwnedSemaphorePermit,
}

impl Worker for JobWorker {
    fn subject(&self) -> String {
        self.record.name.clone()
    }

    async fn pass(&mut self) -> Result<Next, Failure> {
        if self.has_failed && self.reload().is_none() {
            return Ok(Next::Gone);
        }
        let done = job::run(&self.https, self.job, &self.account, &self.record, &self.token).await;
        self.has_failed = done.is_err();
        done.map_err(|error| Failure::new("cannot store a certificate", error))?;
        if self.job == Job::Check {
            self.checked_at = self.https.now();
        }
        Ok(Next::Gone)
    }
}

impl JobWorker {
    /// Reads the account and the record again, and returns `None` unless the job is still due. An
    /// order from an old record could exceed the CA's limits.
    fn reload(&mut self) -> Option<()> {
        let (view, now) = (self.https.store.view(), self.https.now());
        self.account = stored::account(&view).unreadable_as_absent()?;
        let sites = Sites::of(&view);
        let is_due = match sites.records.get(&self.record.name) {
            Some(record) => {
                self.record = record.clone();
                let (at, job) = job::next(&sites, record, self.checked_at, now)?;
                job == self.job && at <= now
            }
            None => {
                self.job == Job::Create && job::new_names(&sites, now).contains(&&self.record.name)
            }
        };
        let has_proxy = self.https.proxies.any_has(&self.token);
        (is_due && has_proxy).then_some(())
    }
}
