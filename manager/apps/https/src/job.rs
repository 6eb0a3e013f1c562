//! The jobs that a name can need: which one is next, and how it is done.

use std::net::IpAddr;

use skep_objects::{names, node};
use skep_proto::skep::{AcmeAccount, CertificateSource as Source, SiteCertificate};
use skep_records::https as stored;
use skep_store::Tables;

use crate::{
    Https, adoption, dns,
    error::Result,
    order,
    requests::{RECORDS_MAX, modify},
    schedule::{self, CHECK_DELAY, MINUTE},
    sites::{Sites, is_valid},
};

/// The seconds for which the result of a check remains valid for an order.
const CHECK_LIFETIME: i64 = MINUTE;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Job {
    Order,
    Create,
    Check,
    AskWindow,
    Remove,
    CorrectDates,
}

/// Returns the names that need a new certificate record, up to the limit on the number of records.
pub fn new_names<'s>(sites: &'s Sites<'_>, now: i64) -> Vec<&'s String> {
    let names = sites
        .names()
        .filter(|name| !sites.records.contains_key(*name) && !sites.is_covered(name, now));
    names.take(RECORDS_MAX.saturating_sub(sites.records.len())).collect()
}

pub fn is_failing(record: &SiteCertificate) -> bool {
    record.failures > 0 || !record.check_problem.is_empty()
}

/// Returns the next job for a name that has a record, and when it is due.
pub fn next(
    sites: &Sites<'_>,
    record: &SiteCertificate,
    checked_at: i64,
    now: i64,
) -> Option<(i64, Job)> {
    if schedule::has_wrong_dates(record, now) {
        return Some((now, Job::CorrectDates));
    }
    if !sites.is_ordered(record, now) {
        // Traefik would prefer it to the wildcard that replaces it.
        let is_replaced = is_valid(record, now) && sites.is_covered(&record.name, now);
        let at = if is_replaced { now } else { schedule::removal_at(record) };
        return (record.source() != Source::Uploaded).then_some((at, Job::Remove));
    }
    let order_at = schedule::order_at(record);
    // A check comes before each order, to explain it if it fails.
    let is_checked = !record.order_key.is_empty()
        || checked_at + CHECK_LIFETIME > order_at.max(record.created_at);
    let order = (order_at, if is_checked { Job::Order } else { Job::Check });
    if order_at <= now {
        return Some(order);
    }

    let check =
        is_failing(record).then_some((checked_at + check_interval(record, now), Job::Check));
    let window = is_valid(record, now).then_some((record.window_check_at, Job::AskWindow));
    let trial = adoption::is_unproven(record)
        .then_some((checked_at + adoption::CHECK_INTERVAL, Job::Check));
    [Some(order), check, trial, window].into_iter().flatten().min()
}

/// Returns the seconds between checks of a failing name. The interval grows as it becomes less
/// likely that somebody is waiting.
fn check_interval(record: &SiteCertificate, now: i64) -> i64 {
    match record.failures {
        _ if now < record.created_at + CHECK_DELAY => 2,
        0..=3 => MINUTE,
        _ => 10 * MINUTE,
    }
}

/// Does a job. It fails only if its result cannot be stored.
pub async fn run(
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
            let problem = check(https, record, token).await.unwrap_or_default();
            if problem == record.check_problem {
                return Ok(());
            }
            modify(&https.store, record, |current| schedule::note_check(current, problem))
                .await
                .map(drop)
        }
        Job::AskWindow => {
            let chain = record.issued.as_ref().map_or("", |issued| &issued.chain);
            let window = https.authority.window(account, chain).await.ok();
            modify(&https.store, record, |current| {
                schedule::note_window(current, window, https.now())
            })
            .await
            .map(drop)
        }
        Job::CorrectDates => {
            modify(&https.store, record, |current| schedule::correct_dates(current, https.now()))
                .await
                .map(drop)
        }
        Job::Create | Job::Remove => {
            let written = https.store.update(|tx| -> Result<()> {
                match stored::certificate(tx, name)? {
                    None if job == Job::Create => skep_records::save(tx, record)?,
                    Some(current) if job == Job::Remove && current == *record => {
                        skep_records::delete::<SiteCertificate>(tx, &[name])?
                    }
                    _ => {}
                }
                Ok(())
            });
            Ok(written.await?)
        }
    }
}

/// Checks whether an order for the name could pass validation. Returns the problem, if any.
async fn check(https: &Https, record: &SiteCertificate, token: &str) -> Option<String> {
    let name = &record.name;
    match dns::locate(https, name).await {
        Ok(Some(_)) => return None,
        Ok(None) => {}
        Err(error) => return Some(error.to_string()),
    }
    let problem = https.authority.check(name, token).await?;
    let down = problem.address.and_then(|address| down_machine(&https.store.view(), address));
    // While Traefik still answers challenges itself, another server's answer is expected. That ends
    // when the operator removes Traefik's resolver, as the last step of the migration.
    let is_expected = problem.is_other_server
        && https.now() + CHECK_LIFETIME < record.renew_at
        && Sites::of(&https.store.view()).traefiks.answer_challenges();
    down.or((!is_expected).then_some(problem.text))
}

/// Returns an explanation if `address` belongs to a machine that is down. The CA tries only one
/// address of a name, so one such machine can make every order fail.
fn down_machine(tables: &Tables, address: IpAddr) -> Option<String> {
    let machines = Vec::from_iter(node::machines(tables).filter(|node| {
        node.status.as_ref().is_some_and(|status| status.addr.parse() == Ok(address))
    }));
    // A machine that has joined again has a second node, which stays down.
    let machine = machines.first().filter(|_| machines.iter().all(|node| node::is_lost(node)))?;
    Some(format!(
        "its DNS record points to {address}, the machine {}, which is down; start it, or remove \
         that address from the record",
        names::hostname(machine)
    ))
}
