//! Sites that fail when the daemons request them through their proxies.

use std::collections::{BTreeMap, BTreeSet};

use skep_diagnosis::{Finding, Id, Risk, finding::shortened, title};
use skep_docker_json::words::capitalized;
use skep_https::{
    ports,
    site_checks::{Planned, planned},
};
use skep_objects::{names, task::containers::is_running};
use skep_proto::{
    skep::{SiteFailure, site_failure::Fault},
    swarmkit::{Node, Service, Task},
};
use skep_resource_usage::Samples;
use skep_store::{By, Tables};

use super::{Facts, LISTED_MAX, actions, objects};

/// A failure, and the node that reports it.
pub type Reported<'a> = (&'a Node, &'a SiteFailure);

/// Reports failing sites. Each service gets at most one finding about its responses and one about
/// its certificates.
pub fn sites(facts: &Facts<'_>) -> Vec<Finding> {
    let (Some(tables), Some(samples)) = (facts.tables, facts.samples) else { return Vec::new() };
    let mut reports = tables.all::<Node>().filter_map(|node| samples.of_node(node));
    if reports.all(|report| report.site_failures.is_empty()) {
        return Vec::new();
    }
    let plan = planned(tables, skep_https::seconds(facts.now));
    let mut groups = BTreeMap::<(bool, &str), Vec<Reported<'_>>>::new();
    for (node, failure) in current_failures(tables, samples, &plan) {
        let key = (failure.fault().is_of_certificate(), failure.service_id.as_str());
        groups.entry(key).or_default().push((node, failure));
    }
    let findings = groups.into_iter().filter_map(|((_, service_id), failures)| {
        let service = tables.get_text::<Service>(service_id)?;
        finding(service, &failures, &plan, port_advice(tables, samples, service))
    });
    findings.take(LISTED_MAX).collect()
}

/// A report may be older than the last change, and counts only for the node's own proxy.
pub fn current_failures<'a>(
    tables: &'a Tables,
    samples: &'a Samples,
    plan: &Planned,
) -> Vec<Reported<'a>> {
    let current = BTreeSet::from_iter(plan.checks.iter().map(|at| (&at.name, &at.service_id)));
    let nodes = plan.node_ids.iter().filter_map(|id| tables.get_text::<Node>(id));
    let reported = nodes.flat_map(|node| {
        let failures = samples.of_node(node).into_iter().flat_map(|report| &report.site_failures);
        failures.map(move |failure| (&**node, failure))
    });
    reported
        .filter(|(_, failure)| current.contains(&(&failure.name, &failure.service_id)))
        .collect()
}

/// Suggests a corrected label if the service's image exposes another port than the default one.
fn port_advice(tables: &Tables, samples: &Samples, service: &Service) -> Option<String> {
    let tasks = tables.find::<Task>(By::Service(service.id.parse().ok()?));
    let exposed =
        tasks.filter(|task| is_running(task)).find_map(|task| samples.exposed_port(tables, task));
    ports::advice(service.spec.as_ref()?, exposed?)
}

fn finding(
    service: &Service,
    failures: &[Reported<'_>],
    plan: &Planned,
    port_advice: Option<String>,
) -> Option<Finding> {
    let first = failures.first()?.1;
    let (fault, advice) = explained(first);
    let advice = match port_advice.filter(|_| first.status == 502) {
        Some(text) => format!("{}. The service's logs may tell more:", capitalized(&text)),
        None => advice.to_owned(),
    };
    let alike =
        failures.iter().filter(|(_, at)| (at.fault, at.status) == (first.fault, first.status));
    let hosts = BTreeSet::from_iter(alike.clone().map(|(_, failure)| failure.name.as_str()));
    let nodes = BTreeSet::from_iter(alike.map(|(node, _)| names::hostname(node)));
    let what = format!(
        "service {}: requests for {} through the proxy on {} get {fault}",
        names::service(service),
        shortened(&Vec::from_iter(hosts)),
        shortened(&Vec::from_iter(nodes))
    );
    let failing = BTreeSet::from_iter(failures.iter().map(|(_, failure)| failure.name.as_str()));
    if first.fault().is_of_certificate() {
        let title = title!("visitors get a certificate warning");
        let finding = Finding::problem(Id::SiteCertificate, title, what).advice(Risk::None, advice);
        return Some(finding.parts(failing).objects([objects::service(service)]));
    }
    let checked = plan.checks.iter().filter(|check| check.service_id == service.id).count();
    let is_total = failures.len() >= checked * plan.node_ids.len();
    let title = if is_total {
        title!("visitors cannot reach the service")
    } else {
        title!("some requests of visitors fail")
    };
    // Any other status is the program's own answer, so the route works.
    let may_be_route = first.fault() != Fault::Status || [502, 503, 504].contains(&first.status);
    let explain = actions::show_service("explain", service);
    let logs = actions::show_logs(service);
    let commands = may_be_route.then_some(explain).into_iter().chain([logs]);
    let mut finding = Finding::problem(Id::SiteDown, title, what).advice(Risk::None, advice);
    finding.extent.is_total = is_total;
    let fails_everywhere = |name: &&&str| {
        failures.iter().filter(|(_, failure)| failure.name == **name).count() >= plan.node_ids.len()
    };
    let finding = finding.level(failing.iter().filter(fails_everywhere).count() as u32);
    Some(finding.parts(failing).actions(commands).objects([objects::service(service)]))
}

/// Returns a description of how the requests to a site fail, and advice for fixing it.
fn explained(failure: &SiteFailure) -> (String, &'static str) {
    const IMPORT: &str =
        "Import a valid one with 'skep certificate import', or see the proxy's log.";
    let (text, advice) = match failure.fault() {
        Fault::Status => {
            let advice = match failure.status {
                502 => "Check that the program listens on 0.0.0.0, at the port of its route:",
                504 => "Check that it shares a network with the proxy, and does not hang:",
                _ => "See why it fails; the label skep.https-check chooses another path:",
            };
            return (format!("the status {}", failure.status), advice);
        }
        Fault::NoAnswer => ("no answer", "Check whether the service or the proxy hangs:"),
        Fault::DefaultCertificate => (
            "Traefik's self-signed certificate",
            "Add the name to the service's label skep.https. If it is there, see the proxy's log.",
        ),
        Fault::WrongName => ("no certificate for that name", IMPORT),
        Fault::Expired => ("an expired certificate", IMPORT),
        Fault::IncompleteChain => (
            "a certificate without that of its issuer",
            "Import the full chain with 'skep certificate import'.",
        ),
    };
    (text.to_owned(), advice)
}

#[cfg(test)]
pub(crate) mod tests {
    use skep_objects::https::PROXY_FOLDER;
    use skep_proto::{
        skep::NodeReport,
        swarmkit::{
            ContainerSpec, EndpointSpec, Mount, PortConfig, ServiceSpec, TaskSpec, TaskState,
            TaskStatus, task_spec::Runtime,
        },
    };
    use skep_resource_usage::Reports;
    use skep_store::{Store, solo::lead_alone};

    use super::*;
    use crate::samples::*;

    pub fn running(service: &Service, node: &str) -> Task {
        Task {
            id: format!("{}-{node}", service.id),
            service_id: service.id.clone(),
            node_id: id(node),
            spec: service.spec.clone().unwrap().task,
            desired_state: TaskState::Running.into(),
            status: Some(TaskStatus { state: TaskState::Running.into(), ..Default::default() }),
            ..Default::default()
        }
    }

    pub fn proxy() -> Service {
        let mounts = vec![Mount { source: PROXY_FOLDER.into(), ..Default::default() }];
        let runtime = Some(Runtime::Container(ContainerSpec { mounts, ..Default::default() }));
        let port = PortConfig { published_port: 443, target_port: 443, ..Default::default() };
        let spec = ServiceSpec {
            annotations: Some(named("proxy")),
            task: Some(TaskSpec { runtime, ..Default::default() }.into()),
            endpoint: Some(EndpointSpec { ports: vec![port], ..Default::default() }),
            ..Default::default()
        };
        Service { id: id("proxy"), spec: Some(spec), ..Default::default() }
    }

    pub fn site(name: &str) -> Service {
        let mut annotations = named(name);
        annotations.labels.insert("skep.https".into(), format!("{name}.org"));
        let spec = ServiceSpec { annotations: Some(annotations), ..Default::default() };
        Service { id: id(name), spec: Some(spec), ..Default::default() }
    }

    #[tokio::test]
    async fn only_the_failures_of_running_services_at_proxies_count() {
        let (store, reports) = (Store::system(), Reports::default());
        let _leader = lead_alone(&store);
        for node in ["a", "b", "inner"] {
            store.update(|tx| tx.create(engine(node))).await.unwrap();
        }
        for service in [proxy(), site("web"), site("stopped")] {
            store.update(|tx| tx.create(service)).await.unwrap();
        }
        for task in [running(&proxy(), "a"), running(&proxy(), "b"), running(&site("web"), "a")] {
            store.update(|tx| tx.create(task)).await.unwrap();
        }
        let fail_at = |node: &str| {
            let failures = ["web", "stopped"].map(|name| SiteFailure {
                name: format!("{name}.org"),
                service_id: id(name),
                fault: Fault::Status.into(),
                status: 502,
            });
            let report = NodeReport { site_failures: failures.into(), ..Default::default() };
            reports.put(id(node).into(), report);
            let (view, samples) = (store.view(), reports.samples());
            sites(&Facts { tables: Some(&view), samples: Some(&samples), ..facts(&[]) })
        };
        let web_site = || {
            let (view, samples) = (store.view(), reports.samples());
            let facts = Facts { tables: Some(&view), samples: Some(&samples), ..facts(&[]) };
            let all = crate::health_with_sites(&facts).unwrap();
            let web = all.into_iter().find(|health| health.service_id == id("web")).unwrap();
            format!("{}: {}", web.sites[0].name, web.sites[0].summary)
        };
        assert!(fail_at("inner").is_empty());
        assert_eq!(web_site(), "web.org: has no route", "it is on no network");
        assert_eq!(fail_at("a")[0].title.as_str(), "some requests of visitors fail");
        assert!(!fail_at("a")[0].extent.is_total);
        assert_eq!(web_site(), "web.org: answers 502");
        let found = fail_at("b");
        assert_eq!(found[0].title.as_str(), "visitors cannot reach the service");
        assert!(found[0].extent.is_total);
        assert_eq!(
            found[0].detail,
            "service web: requests for web.org through the proxy on a, b get the status 502"
        );
        assert_eq!(with_objects(found), ["site-down Problem: id-web"]);

        let exposed_ports = [(running(&site("web"), "a").id, 3000)].into();
        reports.put(id("a").into(), NodeReport { exposed_ports, ..Default::default() });
        let advice = fail_at("b").remove(0).remedy.text;
        assert!(advice.contains("port 3000, so set skep.https=web.org:3000."), "{advice}");
    }
}
