//! Host names without a certificate or a route, and certificates that are not renewed.

use skep_diagnosis::{
    Action, ActionKind, Finding, Id, Object, ObjectKind, Risk, Severity, finding::counted, title,
};
use skep_docker_json::words::capitalized;
use skep_https::{
    listing,
    route_problems::{self, Kind},
};
use skep_objects::node::machines;
use skep_proto::skep::{CertificateSummary, SiteCertificate, certificate_summary::Status};
use skep_store::Tables;

use super::{Facts, LISTED_MAX, objects, pairs::has_frozen_engine};

const ID: Id = Id::Https;

pub fn host_names(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let now = skep_https::seconds(facts.now);
    let may_proxy_run = machines(tables).any(|node| has_frozen_engine(facts, node));
    let mut all = listing::list_assuming(tables, &Default::default(), now, may_proxy_run);
    all.retain(|summary| summary.status() != Status::Unused);
    let mut found = Vec::from_iter(all.iter().filter_map(|summary| finding(tables, summary, now)));
    found.sort_by_key(|finding| finding.severity);
    found.truncate(LISTED_MAX);
    if found.is_empty() && !all.is_empty() {
        found.push(Finding::fine(
            ID,
            format!("{} with a valid certificate", counted(all.len(), "host name")),
        ));
    }
    found
}

/// Routes that refuse everybody, and routes whose requests go elsewhere.
pub fn routes(facts: &Facts<'_>) -> Vec<Finding> {
    let problems = facts.tables.map(route_problems::all).unwrap_or_default();
    let findings = problems.into_iter().take(LISTED_MAX).map(|problem| {
        let level = u32::from(matches!(problem.kind, Kind::Refused));
        let (severity, title) = match problem.kind {
            Kind::Refused => (Severity::Problem, title!("requests do not reach the service")),
            Kind::Bypassed => (Severity::Problem, title!("an option of the route has no effect")),
            Kind::Hidden => (Severity::Warning, title!("another route takes the requests")),
        };
        Finding::new(Id::SiteRoute, severity, title, problem.text)
            .advice(Risk::None, "See docs/guides/https.md.")
            .level(level)
            .objects([objects::service(problem.service)])
    });
    findings.collect()
}

/// Returns advice for a certificate order that has failed. Prefers the result of Skep's own request
/// for the host name, which is clearer than the CA's error.
fn order_advice(tables: &Tables, name: &str) -> String {
    let record = skep_records::get_readable::<SiteCertificate>(tables, &[name]);
    let step = match record.filter(|record| !record.check_problem.is_empty()) {
        Some(record) => capitalized(&record.check_problem),
        None => "Check the DNS records of the name, and what the CA has answered".to_owned(),
    };
    format!("{step}. Then try again:")
}

fn finding(tables: &Tables, summary: &CertificateSummary, now: i64) -> Option<Finding> {
    let is_urgent = summary.issued.as_ref().is_some_and(|issued| listing::is_urgent(issued, now));
    let severity =
        if is_urgent || summary.status() == Status::Failed || !summary.route_problems.is_empty() {
            Severity::Problem
        } else if summary.status() == Status::Pending || !summary.problems.is_empty() {
            Severity::Warning
        } else {
            return None;
        };

    let title = if !summary.route_problems.is_empty() {
        title!("requests do not reach the service")
    } else if summary.issued.is_none() {
        title!("there is no certificate")
    } else {
        title!("the certificate needs attention")
    };

    let finding = if summary.failures > 0 {
        let args = ["certificate", "renew", &summary.name];
        let renew = Action::skep(Risk::None, ActionKind::RenewCertificate, args);
        let advice = order_advice(tables, &summary.name);
        Finding::new(ID, severity, title, summary.sentence()).quote(&advice).actions([renew])
    } else {
        Finding::new(ID, severity, title, summary.sentence())
            .advice(Risk::None, "See docs/guides/https.md.")
    };

    let certificate = Object::named(ObjectKind::Certificate, &summary.name);
    let service = (!summary.service_id.is_empty())
        .then(|| Object::new(ObjectKind::Service, &summary.service_id, &summary.service_name));
    let fails_visitors = summary.status() == Status::Expired || !summary.route_problems.is_empty();
    Some(finding.level(u32::from(fails_visitors)).objects([certificate]).objects(service))
}
