//! Gives a deployment the state of a service's sites, as the nodes report it.

use std::sync::OnceLock;

use skep_deployer::SiteState;
use skep_https::site_checks::{Planned, planned};
use skep_objects::https;
use skep_proto::{
    skep::{NodeReport, site_failure::Fault},
    swarmkit::{Node, Service},
};
use skep_resource_usage::{Reports, Samples};
use skep_store::Tables;

/// The sites of the swarm at one time. They are read only if a service with one is asked for.
pub(crate) struct Sites<'t> {
    tables: &'t Tables,
    reports: Option<&'t Reports>,
    now: i64,
    read: OnceLock<(Planned, Samples)>,
}

impl<'t> Sites<'t> {
    pub fn new(tables: &'t Tables, reports: Option<&'t Reports>, now: i64) -> Sites<'t> {
        Sites { tables, reports, now, read: OnceLock::new() }
    }

    pub fn of(&self, service: &Service) -> SiteState {
        let (Some(reports), Some(spec)) = (self.reports, &service.spec) else {
            return SiteState::Unchecked;
        };
        if https::sites(spec).is_empty() && https::plain_router_names(spec).is_empty() {
            return SiteState::Unchecked;
        }
        let (plan, samples) =
            self.read.get_or_init(|| (planned(self.tables, self.now), reports.samples()));
        let Some(check) = plan.checks.iter().find(|check| check.service_id == service.id) else {
            return SiteState::Unchecked;
        };
        let nodes = plan.node_ids.iter().filter_map(|id| self.tables.get_text::<Node>(id));
        let reports: Vec<_> = nodes.filter_map(|node| samples.of_node(node)).collect();
        state(&reports, &service.id, check.revision)
    }
}

/// Derives the state of a service's sites from the nodes' reports. `revision` identifies the
/// service's current tasks.
fn state(reports: &[&NodeReport], service_id: &str, revision: u64) -> SiteState {
    // A node that does not request sites reports no failure either, so its silence says nothing.
    let reports: Vec<_> = reports.iter().filter(|it| it.answering_sites.is_some()).collect();
    if reports.is_empty() {
        return SiteState::Unchecked;
    }
    let mut answering = reports.iter().flat_map(|report| &report.answering_sites);
    if answering.all(|sites| sites.revisions.contains(&revision)) {
        return SiteState::Answers;
    }
    let failures = reports.iter().flat_map(|report| &report.site_failures);
    for failure in failures.filter(|failure| failure.service_id == service_id) {
        match failure.fault() {
            Fault::Status => {
                return SiteState::Fails(format!("{} answers {}", failure.name, failure.status));
            }
            Fault::NoAnswer => {
                return SiteState::Fails(format!("{} does not answer", failure.name));
            }
            // A certificate is no part of a revision.
            Fault::DefaultCertificate
            | Fault::WrongName
            | Fault::Expired
            | Fault::IncompleteChain => {}
        }
    }
    SiteState::Pending
}

#[cfg(test)]
mod tests {
    use skep_proto::skep::{AnsweringSites, SiteFailure};

    use super::*;

    fn report(revision: Option<u64>, failing: &[&str]) -> NodeReport {
        let failure = |service_id: &&str| SiteFailure {
            name: "shop.example.org".into(),
            service_id: (*service_id).into(),
            fault: Fault::Status.into(),
            status: 500,
        };
        NodeReport {
            answering_sites: revision.map(|revision| AnsweringSites { revisions: vec![revision] }),
            site_failures: failing.iter().map(failure).collect(),
            ..Default::default()
        }
    }

    #[test]
    fn a_site_answers_when_each_node_has_had_an_answer_of_its_present_tasks() {
        let fails = SiteState::Fails("shop.example.org answers 500".into());
        for (reports, expected) in [
            (vec![report(None, &[])], SiteState::Unchecked),
            (vec![report(Some(2), &[]), report(None, &[])], SiteState::Answers),
            (vec![report(Some(2), &[]), report(Some(1), &[])], SiteState::Pending),
            (vec![report(Some(1), &["other"])], SiteState::Pending),
            (vec![report(Some(2), &[]), report(Some(1), &["web"])], fails),
        ] {
            assert_eq!(state(&reports.iter().collect::<Vec<_>>(), "web", 2), expected);
        }
    }
}
