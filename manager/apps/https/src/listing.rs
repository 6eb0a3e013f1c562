//! The state of each name and what is missing, for lists, explanations, findings and metrics.

use std::collections::BTreeSet;

use skep_objects::{https, labels, names};
use skep_proto::{
    skep::{
        CertificateSource as Source, CertificateSummary, IssuedCertificate,
        ListCertificatesRequest, SiteCertificate, certificate_summary::Status,
    },
    swarmkit::{Service, ServiceSpec},
};
use skep_records::https as stored;
use skep_store::Tables;

use crate::{
    adoption,
    obstacles::{proxy_obstacle, route_obstacle, router_obstacle},
    requests::RECORDS_MAX,
    schedule,
    sites::Sites,
    time_text,
    wildcards::is_ordered_wildcard,
};

/// The service name that lists show for the dashboard. No real service can have this name.
const DASHBOARD: &str = "(dashboard)";

/// Returns a certificate summary for each name that the request selects, in order.
pub fn list(
    tables: &Tables,
    request: &ListCertificatesRequest,
    now: i64,
) -> Vec<CertificateSummary> {
    list_assuming(tables, request, now, false)
}

/// Lists like [`list`]. If the proxy `may_run`, it is no problem that none of its tasks is running.
pub fn list_assuming(
    tables: &Tables,
    request: &ListCertificatesRequest,
    now: i64,
    may_run: bool,
) -> Vec<CertificateSummary> {
    let mut sites = Sites::of(tables);
    sites.proxy_obstacles.may_run = may_run;
    let is_selected = |name: &&String| {
        let owner = sites.owners.get(*name);
        (request.names.is_empty() || request.names.contains(name))
            && (request.service_id.is_empty()
                || owner.is_some_and(|service| service.id == request.service_id))
            && (request.stack.is_empty()
                || owner.is_some_and(|service| labels::stack(service) == Some(&request.stack)))
    };
    let obstacle = order_obstacle(&sites);
    let names = BTreeSet::from_iter(sites.names().chain(sites.records.keys()).filter(is_selected));
    let specs = tables.all::<Service>().filter_map(|service| service.spec.as_ref());
    let routed = BTreeSet::from_iter(specs.flat_map(https::router_names));
    names
        .into_iter()
        .filter_map(|name| summary(&sites, name, &routed, obstacle.as_ref(), now))
        .collect()
}

/// Whether so little of the certificate's lifetime is left that somebody must act.
pub fn is_urgent(issued: &IssuedCertificate, now: i64) -> bool {
    now > schedule::urgent_at(issued)
}

fn summary(
    sites: &Sites<'_>,
    name: &str,
    routed: &BTreeSet<String>,
    obstacle: Option<&String>,
    now: i64,
) -> Option<CertificateSummary> {
    let new = SiteCertificate { name: name.to_owned(), ..Default::default() };
    let record = sites.wildcard(name, now).or(sites.records.get(name)).unwrap_or(&new);
    let (owner, is_ordered) = (sites.owners.get(name), sites.is_ordered(record, now));
    let stands_alone = record.issued.is_some() || is_ordered_wildcard(record);
    if !sites.has_name(name) && (!stands_alone || record.name != name) {
        return None;
    }
    let mut summary = CertificateSummary {
        name: name.to_owned(),
        source: if is_ordered_wildcard(record) { Source::Ordered.into() } else { record.source },
        issued: record.issued.clone().map(|issued| IssuedCertificate {
            chain: String::new(),
            key: String::new(),
            ..issued
        }),
        failures: record.failures,
        ..Default::default()
    };
    let obstacle =
        obstacle.cloned().or_else(|| record_obstacle(sites, record)).filter(|_| is_ordered);
    summary.set_status(status(record, is_ordered, obstacle.is_some(), now));
    if is_ordered && obstacle.is_none() {
        summary.next_order_at = schedule::order_at(record).max(now);
    }
    if summary.status() != Status::Unused {
        summary.problems = problems(record, &summary, obstacle, now);
        if record.name == name {
            summary.problems.extend(adoption::obstacle(&sites.traefiks, sites.tables, record));
        }
    }
    // The name uses an expiring wildcard, and the order of its own certificate fails.
    if let Some(replacement) = sites.records.get(name).filter(|_| record.name != name)
        && replacement.failures > 0
        && sites.is_ordered(replacement, now)
    {
        summary.problems.push(format!("its own order has failed: {}", replacement.error));
    }
    if let Some(service) = owner {
        summary.service_id.clone_from(&service.id);
        summary.service_name = names::service(service).to_owned();
        let problem = proxy_obstacle(sites)
            .or_else(|| route_obstacle(sites, service.spec.as_ref()?))
            .or_else(|| router_obstacle(sites, service.spec.as_ref()?, name, routed));
        summary.problems.retain(|listed| Some(listed) != problem.as_ref());
        summary.route_problems.extend(problem);
        if let Some(other) = sites.standbys.get(name) {
            summary.problems.push(format!(
                "the requests go to {}, and none to {}, which has the name too",
                summary.service_name,
                names::service(other)
            ));
        }
    } else if sites.dashboards.contains_key(name) {
        DASHBOARD.clone_into(&mut summary.service_name);
    }
    Some(summary)
}

fn status(record: &SiteCertificate, is_ordered: bool, is_blocked: bool, now: i64) -> Status {
    let is_failing = is_blocked || record.failures > 0;
    let Some(issued) = &record.issued else {
        return if is_failing { Status::Failed } else { Status::Pending };
    };
    let left = issued.not_after - now;
    if !is_ordered && record.source() != Source::Uploaded {
        Status::Unused
    } else if left <= 0 {
        Status::Expired
    } else if !is_ordered {
        if now > schedule::replacement_at(issued) { Status::Expiring } else { Status::Valid }
    } else if now >= record.renew_at && is_failing || is_urgent(issued, now) {
        Status::Expiring
    } else if now >= record.renew_at || record.is_requested {
        Status::Renewing
    } else {
        Status::Valid
    }
}

fn problems(
    record: &SiteCertificate,
    summary: &CertificateSummary,
    obstacle: Option<String>,
    now: i64,
) -> Vec<String> {
    let mut found = Vec::new();
    if let (Some(issued), Status::Expiring | Status::Expired) = (&record.issued, summary.status()) {
        found.push(format!("its validity ends at {}", time_text(issued.not_after)));
        found.extend(
            (record.source() == Source::Uploaded)
                .then(|| "import the next one with 'skep certificate import'".to_owned()),
        );
    }
    found.extend(obstacle);
    found.extend(
        [&record.check_problem, &record.error].into_iter().filter(|text| !text.is_empty()).cloned(),
    );
    found.dedup();
    if adoption::is_unproven(record) && !record.check_problem.is_empty() && now < record.renew_at {
        found.push(format!("to try a renewal now, run 'skep certificate renew {}'", record.name));
    }
    if !found.is_empty() && summary.next_order_at > now {
        found.push(format!("the next order is at {}", time_text(summary.next_order_at)));
    }
    found
}

pub(crate) fn too_many() -> String {
    format!("a swarm can have at most {RECORDS_MAX} names; remove some with 'skep certificate rm'")
}

fn record_obstacle(sites: &Sites<'_>, record: &SiteCertificate) -> Option<String> {
    if sites.records.contains_key(&record.name) {
        return None;
    }
    let error = stored::certificate(sites.tables, &record.name).err();
    error
        .map(|error| error.to_string())
        .or_else(|| (sites.records.len() >= RECORDS_MAX).then(too_many))
}

/// Returns why no certificate can be ordered for any name, if that is the case.
pub(crate) fn order_obstacle(sites: &Sites<'_>) -> Option<String> {
    proxy_obstacle(sites).or_else(|| account_obstacle(sites.tables))
}

pub(crate) fn account_obstacle(tables: &Tables) -> Option<String> {
    match stored::account(tables) {
        Ok(Some(_)) => None,
        Ok(None) => Some(
            "the swarm has no account at a CA; run 'skep certificate account --email ADDRESS'"
                .into(),
        ),
        Err(error) => Some(error.to_string()),
    }
}

/// Returns why requests would not reach a service with this spec, if there is a reason.
pub fn warnings(tables: &Tables, spec: &ServiceSpec) -> Option<String> {
    labels::text(spec, labels::HTTPS)?;
    let sites = Sites::of(tables);
    proxy_obstacle(&sites).or_else(|| route_obstacle(&sites, spec))
}

/// Describes the names in a service's label whose requests are routed to another service.
pub fn conflicts(tables: &Tables, service: &Service) -> Vec<String> {
    let claimed = service
        .spec
        .as_ref()
        .filter(|spec| https::is_routed(spec))
        .map(https::sites)
        .unwrap_or_default();
    if claimed.is_empty() {
        return Vec::new();
    }
    let owners = Sites::of(tables).owners;
    let conflict = |site: &https::Site| {
        let owner = owners.get(&site.name).filter(|_| site.path.is_empty());
        let owner = owner.filter(|owner| owner.id != service.id)?;
        Some(format!(
            "the requests for {} go to {}, which has that name too",
            site.name,
            names::service(owner)
        ))
    };
    claimed.iter().filter_map(conflict).collect()
}
