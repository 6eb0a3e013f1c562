//! When each name is requested, and which failures are reported. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use skep_objects::https::SITE_CONFIRMATION_DELAY;
use skep_proto::skep::{
    AnsweringSites, SiteCheck, SiteFailure, site_check::Certificate, site_failure::Fault,
};
use tokio::time::Instant;

/// The delay before the first check of a new route, which Traefik needs a moment to load.
const FIRST_DELAY: Duration = Duration::from_secs(4);
/// The interval between checks of a working site. Together with the confirmation and the
/// notification delay, a site that hangs is reported within 100 s.
const INTERVAL: Duration = Duration::from_secs(50);
/// The delay before the next check after a failure that is not reported yet.
const RETRY_DELAY: Duration = Duration::from_secs(4);
/// The interval between checks of a site whose failure has been reported.
const FAILING_INTERVAL: Duration = Duration::from_secs(10);
/// The confirmation delay while the proxy may be ordering a certificate itself.
const ORDER_DELAY: Duration = Duration::from_secs(5 * 60);
/// How long a site with an expired certificate is checked as often as a failing site. The machine's
/// clock may be wrong, and the failure must clear soon after it is corrected.
const WRONG_DATE_PERIOD: Duration = Duration::from_secs(2 * 60);
/// The time between two requests for names that work. It bounds the cost of an idle swarm.
const ROUTINE_GAP: Duration = Duration::from_secs(3);
/// The time between any two requests.
const GAP: Duration = Duration::from_millis(250);
/// The maximum number of failures in the node's report.
const REPORTED_MAX: usize = 200;

#[derive(Default)]
pub struct Schedule {
    sites: BTreeMap<Key, Site>,
    last_start: Option<Instant>,
    last_routine_start: Option<Instant>,
}

/// The host name and the ID of the service. Services can share a name, each with its paths.
type Key = (String, String);

fn key(check: &SiteCheck) -> Key {
    (check.name.clone(), check.service_id.clone())
}

struct Site {
    check: SiteCheck,
    due_at: Instant,
    /// Whether the last request has succeeded, and the route has not changed since.
    is_routine: bool,
    /// The start of the open request.
    started_at: Option<Instant>,
    /// The start of the failed requests in a row, and whether they concern the certificate.
    failing: Option<(Instant, bool)>,
    reported: Option<SiteFailure>,
    /// The revision of the last request, if the service has answered it without an error.
    answered: Option<u64>,
}

impl Site {
    fn new(check: SiteCheck, now: Instant) -> Site {
        Site {
            check,
            due_at: now + FIRST_DELAY,
            is_routine: false,
            started_at: None,
            failing: None,
            reported: None,
            answered: None,
        }
    }
}

impl Schedule {
    /// Replaces the list of checks. A name whose route has changed is checked soon, and keeps its
    /// failure until then.
    pub fn replace(&mut self, checks: Vec<SiteCheck>, now: Instant) {
        let mut before = std::mem::take(&mut self.sites);
        for check in checks {
            let site = match before.remove(&key(&check)) {
                Some(site) if site.check == check => site,
                Some(site) => {
                    let due_at = site.due_at.min(now + FIRST_DELAY);
                    Site { check, due_at, is_routine: false, ..site }
                }
                None => Site::new(check, now),
            };
            self.sites.insert(key(&site.check), site);
        }
    }

    /// Forgets all results, and the open requests.
    pub fn restart(&mut self, now: Instant) {
        for site in self.sites.values_mut() {
            *site = Site::new(std::mem::take(&mut site.check), now);
        }
    }

    /// Returns when [`Schedule::start`] will have the next request.
    pub fn next_start(&self) -> Option<Instant> {
        let earliest = self.sites.values().filter_map(|site| self.ready_at(site)).min()?;
        Some(self.last_start.map_or(earliest, |last| earliest.max(last + GAP)))
    }

    /// Starts and returns the check to make now: among those that may start, the one that has been
    /// due the longest.
    pub fn start(&mut self, now: Instant) -> Option<SiteCheck> {
        if self.last_start.is_some_and(|last| now < last + GAP) {
            return None;
        }
        let is_ready = |site: &&Site| self.ready_at(site).is_some_and(|at| at <= now);
        let next = self.sites.values().filter(is_ready).min_by_key(|site| site.due_at)?;
        let check = next.check.clone();
        let site = self.sites.get_mut(&key(&check))?;
        (site.started_at, self.last_start) = (Some(now), Some(now));
        if site.is_routine {
            self.last_routine_start = Some(now);
        }
        Some(check)
    }

    fn ready_at(&self, site: &Site) -> Option<Instant> {
        let last = self.last_routine_start.filter(|_| site.is_routine);
        let at = last.map_or(site.due_at, |last| site.due_at.max(last + ROUTINE_GAP));
        site.started_at.is_none().then_some(at)
    }

    /// Records the result of a request.
    pub fn finish(&mut self, check: &SiteCheck, failure: Option<SiteFailure>, now: Instant) {
        let Some(site) = self.sites.get_mut(&key(check)) else { return };
        let Some(started_at) = site.started_at.take() else { return };
        let has_answered = failure.as_ref().is_none_or(|it| it.fault().is_of_certificate());
        site.answered = has_answered.then_some(check.revision);
        let Some(failure) = failure else {
            site.is_routine = site.check == *check;
            site.due_at = now + if site.is_routine { INTERVAL } else { FIRST_DELAY };
            (site.failing, site.reported) = (None, None);
            return;
        };
        let is_of_certificate = failure.fault().is_of_certificate();
        let series = site.failing.filter(|(_, was)| *was == is_of_certificate);
        let since = series.map_or(started_at, |(since, _)| since);
        let may_be_ordered = is_of_certificate && check.certificate() == Certificate::OfResolver;
        let delay = if may_be_ordered { ORDER_DELAY } else { SITE_CONFIRMATION_DELAY };
        let is_confirmed = series.is_some() && now - since >= delay;
        let is_new_expiry = failure.fault() == Fault::Expired && now - since < WRONG_DATE_PERIOD;
        if is_confirmed {
            site.reported = Some(failure);
        } else if is_of_certificate {
            // The site has answered, so an earlier outage is over.
            site.reported.take_if(|reported| !reported.fault().is_of_certificate());
        }
        // A wrong certificate may stay for months, and must not cost more than a right one.
        site.is_routine = is_of_certificate && (is_confirmed || may_be_ordered) && !is_new_expiry;
        site.failing = Some((since, is_of_certificate));
        site.due_at = match (site.is_routine, is_confirmed) {
            (true, _) => now + INTERVAL,
            (false, true) => now + FAILING_INTERVAL,
            (false, false) => now + RETRY_DELAY,
        };
    }

    /// Returns the revisions of the services whose current tasks have answered for all their names.
    pub fn answering(&self) -> AnsweringSites {
        let revision = |site: &Site| site.check.revision;
        let mut revisions: BTreeSet<u64> = self.sites.values().map(revision).collect();
        for site in self.sites.values().filter(|site| site.answered != Some(revision(site))) {
            revisions.remove(&revision(site));
        }
        AnsweringSites { revisions: revisions.into_iter().collect() }
    }

    /// Returns the confirmed failures, up to the limit of a report.
    pub fn failures(&self) -> Vec<SiteFailure> {
        self.sites.values().filter_map(|site| site.reported.clone()).take(REPORTED_MAX).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Node {
        schedule: Schedule,
        now: Instant,
    }

    impl Node {
        fn with(count: usize, certificate: Certificate) -> Node {
            let check = |number| SiteCheck {
                name: format!("s{number}.org"),
                certificate: certificate.into(),
                ..Default::default()
            };
            let mut node = Node { schedule: Schedule::default(), now: Instant::now() };
            node.schedule.replace((0..count).map(check).collect(), node.now);
            node
        }

        /// Lets time pass in which each request ends like this. Returns their number.
        fn pass(&mut self, seconds: u64, fault: Option<Fault>) -> usize {
            let (end, mut requests) = (self.now + Duration::from_secs(seconds), 0);
            while let Some(at) = self.schedule.next_start().filter(|at| *at <= end) {
                self.now = self.now.max(at);
                let check = self.schedule.start(self.now).unwrap();
                let failure =
                    fault.map(|fault| SiteFailure { fault: fault.into(), ..Default::default() });
                self.schedule.finish(&check, failure, self.now);
                requests += 1;
            }
            self.now = end;
            requests
        }

        fn is_failing(&self) -> bool {
            !self.schedule.failures().is_empty()
        }
    }

    #[test]
    fn a_failure_is_reported_when_it_lasts_and_ends_at_the_first_success() {
        let mut node = Node::with(1, Certificate::Stored);
        node.pass(15, Some(Fault::Status));
        assert!(!node.is_failing());
        node.pass(1, Some(Fault::Status));
        assert!(node.is_failing());
        node.pass(10, None);
        assert!(!node.is_failing());

        assert_eq!(node.pass(50, Some(Fault::NoAnswer)), 1);
        assert!(!node.is_failing(), "one failed request");
        node.pass(12, Some(Fault::NoAnswer));
        assert!(node.is_failing());
    }

    #[test]
    fn a_changed_route_is_requested_soon_and_a_removed_one_is_forgotten() {
        let mut node = Node::with(1, Certificate::Stored);
        node.pass(10, None);
        let changed = SiteCheck { name: "s0.org".into(), revision: 1, ..Default::default() };
        node.schedule.replace(vec![changed], node.now);
        node.pass(16, Some(Fault::Status));
        assert!(node.is_failing());
        node.schedule.replace(Vec::new(), node.now);
        assert!(!node.is_failing());
    }

    #[test]
    fn an_expiry_at_a_wrong_date_ends_soon_after_the_correction() {
        let mut node = Node::with(1, Certificate::Stored);
        node.pass(30, Some(Fault::Expired));
        assert!(node.is_failing());
        node.pass(10, None);
        assert!(!node.is_failing());
    }

    #[test]
    fn a_resolver_of_the_proxy_gets_time_for_its_order() {
        let mut node = Node::with(1, Certificate::OfResolver);
        node.pass(290, Some(Fault::DefaultCertificate));
        assert!(!node.is_failing());
        node.pass(60, Some(Fault::DefaultCertificate));
        assert!(node.is_failing());
    }

    #[test]
    fn the_rate_is_bounded() {
        let mut node = Node::with(100, Certificate::Stored);
        assert_eq!(node.pass(30, None), 100);
        assert!((190..=201).contains(&node.pass(600, None)));
        assert!(node.pass(600, Some(Fault::Status)) <= 2401);
        assert_eq!(node.schedule.failures().len(), 100);
    }
}
