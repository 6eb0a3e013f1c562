//! Summarizes in a few words how each host name of a service responds to visitors.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, SystemTime},
};

use skep_https::{listing, site_checks::planned};
use skep_objects::{
    https::{self, https_route::Claim},
    labels,
    task::{
        containers::is_running,
        task_end::{elapsed, status_time},
    },
};
use skep_proto::{
    skep::{
        CertificateSummary, ServiceHealth, SiteFailure, SiteHealth, certificate_summary::Status,
        service_health::Level, site_failure::Fault,
    },
    swarmkit::{Node, Service, Task},
};
use skep_store::{By, Tables};

use crate::{
    Facts,
    published_ports::{ProxyReach, proxy_reach},
    service_health,
    sites::current_failures,
};

/// Nodes report only failures, and only those that they have confirmed. That takes up to this long.
const REPORT_DELAY: Duration = Duration::from_secs(35);

/// Computes the health of each service, including its sites. Returns `None` if the stored objects
/// are not available.
pub fn health_with_sites(facts: &Facts<'_>) -> Option<Vec<ServiceHealth>> {
    health_in(facts, None)
}

/// Computes the health like [`health_with_sites`], for one stack or else for all services.
pub(crate) fn health_in(facts: &Facts<'_>, stack: Option<&str>) -> Option<Vec<ServiceHealth>> {
    let (tables, now) = (facts.tables?, skep_https::seconds(facts.now));
    let plan = planned(tables, now);
    let failures = facts.samples.map(|samples| current_failures(tables, samples, &plan));
    let failures = BTreeMap::from_iter(
        failures.iter().flatten().map(|(_, at)| ((at.name.as_str(), at.service_id.as_str()), *at)),
    );
    // Without a daemon beside a proxy, the lack of failures says nothing.
    let proxy_nodes = || plan.node_ids.iter().filter_map(|id| tables.get_text::<Node>(id));
    let is_reported =
        proxy_nodes().any(|node| facts.samples.and_then(|samples| samples.of_node(node)).is_some());
    let reaches = proxy_nodes().filter_map(|node| Some(proxy_reach(tables, facts.samples?, node)));
    let reaches = BTreeSet::from_iter(reaches);
    let checks = plan.checks.iter().filter(|_| is_reported);
    let checked = BTreeSet::from_iter(checks.map(|at| (at.name.as_str(), at.service_id.as_str())));
    let certificates = listing::list(tables, &Default::default(), now);
    let certificates = BTreeMap::from_iter(certificates.iter().map(|at| (at.name.as_str(), at)));

    let paused = crate::paused_tasks::all(facts).into_iter();
    let paused = BTreeSet::from_iter(paused.map(|(task, _)| &task.service_id));
    let foreign_writers = crate::foreign_writers::by_service(facts);
    let applications = skep_records::image_updates::Applications::new(tables);
    let ipvs = skep_objects::node::ipvs::support(tables);
    let chosen = tables.all::<Service>().filter(|it| stack.is_none() || labels::stack(it) == stack);
    let all = chosen.map(|service| {
        let updates = crate::image_updates::summary(&applications, service, now);
        let mut health = ServiceHealth { updates, ..service_health(tables, service, facts.now) };
        if paused.contains(&service.id) && health.level() != Level::Problem {
            health.set_level(Level::Problem);
            "paused".clone_into(&mut health.summary);
        }
        crate::ipvs::add_to_health(&mut health, service, ipvs);
        crate::local_ports::add_to_health(&mut health, facts, service);
        crate::guests::add_to_health(&mut health, facts, service);
        crate::foreign_writers::add_to_health(&mut health, &foreign_writers);
        let sites = Vec::from_iter(claims(service).into_iter().map(|Claim { name, path }| {
            let key = (name.as_str(), service.id.as_str());
            let evidence = Evidence {
                failure: failures.get(&key).copied(),
                certificate: certificates.get(name.as_str()).copied(),
                best_reach: reaches.first().copied().unwrap_or_default(),
                worst_reach: reaches.last().copied().unwrap_or_default(),
                is_checked: checked.contains(&key),
                is_new: served_since(tables, service)
                    .is_some_and(|since| elapsed(since, facts.now) < REPORT_DELAY),
            };
            let (level, summary) = evidence.verdict(&health);
            SiteHealth { name, path, level: level.into(), summary }
        }));
        with_sites(health, sites)
    });
    Some(all.collect())
}

/// Returns the routes of a service: the entries of `skep.https`, and then the names of its own
/// Traefik routers.
fn claims(service: &Service) -> Vec<Claim> {
    let Some(spec) = &service.spec else { return Vec::new() };
    let mut claims = Vec::from_iter(https::sites(spec).into_iter().map(Claim::from));
    for name in https::plain_router_names(spec) {
        if claims.iter().all(|claim| claim.name != name) {
            claims.push(Claim { name, path: String::new() });
        }
    }
    claims
}

/// Returns the time since which the service has had both its current host names and the oldest of
/// its running tasks.
fn served_since(tables: &Tables, service: &Service) -> Option<SystemTime> {
    let tasks = tables.find::<Task>(By::Service(service.id.parse().ok()?));
    let started = tasks.filter(|task| is_running(task)).map(|task| status_time(task)).min()?;
    let [current, previous] = [service.spec.as_ref(), service.previous_spec.as_ref()]
        .map(|spec| spec.and_then(|spec| labels::text(spec, labels::HTTPS)));
    let renamed = service.meta.and_then(|meta| meta.updated_at).filter(|_| current != previous);
    let renamed = renamed.and_then(|time| SystemTime::try_from(time).ok());
    Some(renamed.map_or(started, |renamed| renamed.max(started)))
}

/// A service whose tasks run does not work while its visitors get an error.
fn with_sites(mut health: ServiceHealth, sites: Vec<SiteHealth>) -> ServiceHealth {
    let failing = sites.iter().find(|site| site.level() == Level::Problem);
    if let Some(site) = failing.filter(|_| health.level() == Level::Running) {
        health.set_level(Level::Problem);
        health.summary = format!("site {}", site.summary);
    }
    ServiceHealth { sites, ..health }
}

/// The known facts about one host name of a service.
#[derive(Clone, Copy, Default)]
struct Evidence<'e> {
    failure: Option<&'e SiteFailure>,
    /// Absent for a name whose certificate Skep does not manage.
    certificate: Option<&'e CertificateSummary>,
    /// The best reachability among all nodes that run a proxy.
    best_reach: ProxyReach,
    worst_reach: ProxyReach,
    /// Whether a daemon requests the name.
    is_checked: bool,
    /// Whether the route or the tasks are so new that a failure would not be reported yet.
    is_new: bool,
}

impl Evidence<'_> {
    fn verdict(&self, service: &ServiceHealth) -> (Level, String) {
        let status = self.certificate.map(CertificateSummary::status);
        // These problems are about the name's owner. Another service may have a path of it.
        let lacks_route = self.certificate.is_some_and(|summary| {
            summary.service_id == service.service_id && !summary.route_problems.is_empty()
        });
        let (level, summary) = match (self.failure, service.level()) {
            (_, Level::Idle) if service.running_tasks == 0 => (Level::Idle, "stopped"),
            (_, Level::Problem) if service.running_tasks == 0 => (Level::Problem, "is down"),
            _ if self.best_reach == ProxyReach::Blocked => (Level::Problem, "is unreachable"),
            _ if self.worst_reach == ProxyReach::Blocked => {
                (Level::Problem, "is unreachable on some nodes")
            }
            (Some(failure), _) => match failure.fault() {
                Fault::Status => return (Level::Problem, format!("answers {}", failure.status)),
                Fault::NoAnswer => (Level::Problem, "does not answer"),
                _ => (Level::Problem, "has a bad certificate"),
            },
            _ if lacks_route => (Level::Problem, "has no route"),
            _ if status == Some(Status::Failed) => (Level::Problem, "has no certificate"),
            _ if status == Some(Status::Expired) => (Level::Problem, "has a bad certificate"),
            _ if service.running_tasks == 0 => (Level::Changing, "starting"),
            _ if status == Some(Status::Pending) => (Level::Changing, "waits for its certificate"),
            _ if self.worst_reach == ProxyReach::Doubtful => (Level::Idle, "may be unreachable"),
            _ if self.is_checked && self.is_new => (Level::Idle, "being checked"),
            _ if self.is_checked => (Level::Running, "online"),
            _ => (Level::Idle, "not checked"),
        };
        (level, summary.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service(level: Level, running_tasks: u64) -> ServiceHealth {
        ServiceHealth { level: level.into(), running_tasks, ..Default::default() }
    }

    #[test]
    fn a_site_is_online_only_if_it_is_requested_and_nothing_is_wrong() {
        let bad_gateway =
            SiteFailure { fault: Fault::Status.into(), status: 502, ..Default::default() };
        let [failed, pending, expiring] = [Status::Failed, Status::Pending, Status::Expiring]
            .map(|status| CertificateSummary { status: status.into(), ..Default::default() });
        let checked = Evidence { is_checked: true, ..Default::default() };
        let running = service(Level::Running, 1);
        for (evidence, health, expected) in [
            (checked, &running, "online"),
            (Evidence { is_new: true, ..checked }, &running, "being checked"),
            (Evidence::default(), &running, "not checked"),
            (
                Evidence { worst_reach: ProxyReach::Doubtful, ..checked },
                &running,
                "may be unreachable",
            ),
            (Evidence { failure: Some(&bad_gateway), ..checked }, &running, "answers 502"),
            (Evidence { certificate: Some(&failed), ..checked }, &running, "has no certificate"),
            (
                Evidence { certificate: Some(&pending), ..checked },
                &running,
                "waits for its certificate",
            ),
            (Evidence { certificate: Some(&expiring), ..checked }, &running, "online"),
            (Evidence::default(), &service(Level::Problem, 0), "is down"),
            (Evidence::default(), &service(Level::Changing, 0), "starting"),
            (Evidence::default(), &service(Level::Idle, 0), "stopped"),
        ] {
            assert_eq!(evidence.verdict(health).1, expected);
        }
    }

    #[test]
    fn a_failing_site_is_a_problem_of_a_service_that_has_no_other() {
        let site = SiteHealth {
            level: Level::Problem.into(),
            summary: "answers 502".into(),
            ..Default::default()
        };
        let health = with_sites(service(Level::Running, 1), vec![site.clone()]);
        assert_eq!((health.level(), health.summary.as_str()), (Level::Problem, "site answers 502"));
        assert_eq!(with_sites(service(Level::Problem, 1), vec![site]).summary, "");
    }
}
