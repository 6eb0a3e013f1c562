//! Proxies with outdated options, visitors who share one address, and routers without certificate.

use std::collections::BTreeMap;

use skep_diagnosis::{Action, Finding, Id, Risk, Severity, finding::shortened, title};
use skep_https::names_without_certificate;
use skep_objects::{
    https::{
        is_proxy, project_networks,
        proxy::{self, BRIDGE_LABEL, ProxySettings, SERVICE, without_gateways},
        traefik_options::TraefikOptions,
    },
    names,
    node::machines,
    settings::ServiceSettings,
};
use skep_proto::{
    skep::{SharedAddress, shared_address::Cause},
    swarmkit::{Node, Service},
};
use skep_store::{By, Tables};

use super::{Facts, LISTED_MAX, objects};

/// An upgrade does not restart the proxy, so it keeps the options that it was deployed with.
pub fn options(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(service) = facts.tables.and_then(own_proxy) else { return Vec::new() };
    let faults = service.spec.as_ref().map(proxy::improvements).unwrap_or_default();
    if faults.is_empty() {
        return facts.tables.and_then(shared_sites).into_iter().collect();
    }
    let title = title!("the proxy lacks the current defaults");
    let what = format!("the proxy {}", faults.join(", and "));
    let advice = "Update it; each proxy is down for some seconds:";
    let finding = Finding::new(Id::ProxyOptions, Severity::Note, title, what)
        .advice(Risk::StopsTasks, advice);
    vec![
        finding
            .actions([Action::run(Risk::StopsTasks, ["skep", "proxy", "enable"])])
            .objects([objects::service(service)]),
    ]
}

/// Reports the sites that have not been deployed since the proxy has networks for projects.
fn shared_sites(tables: &Tables) -> Option<Finding> {
    let is_shared = |spec| project_networks::is_shared_unasked(tables, spec);
    let all =
        tables.all::<Service>().filter(|service| service.spec.as_ref().is_some_and(is_shared));
    let services: Vec<&Service> = all.map(|service| &**service).collect();
    let mut sorted: Vec<&str> = services.iter().map(|it| names::service(it)).collect();
    sorted.sort_unstable();
    if sorted.is_empty() {
        return None;
    }

    let what = format!(
        "other sites can reach {} on any port, through the network {}",
        shortened(&sorted),
        proxy::STACK
    );
    let title = title!("sites share the proxy's network");
    let advice = "Run 'skep up' in each of these projects; it restarts these services.";
    let finding = Finding::new(Id::ProxyOptions, Severity::Warning, title, what);
    let listed = services.into_iter().take(LISTED_MAX).map(objects::service);
    Some(finding.advice(Risk::StopsTasks, advice).objects(listed))
}

fn own_proxy(tables: &Tables) -> Option<&Service> {
    tables.find_one::<Service>(By::Name(SERVICE.into())).map(|service| &**service)
}

/// Reports proxies to which all IPv6 visitors appear to come from one address. Nodes with the same
/// address and cause share a finding.
pub fn shared_addresses(facts: &Facts<'_>) -> Vec<Finding> {
    let (Some(tables), Some(samples)) = (facts.tables, facts.samples) else { return Vec::new() };
    let mut groups = BTreeMap::<_, (&SharedAddress, Vec<&Node>)>::new();
    for node in machines(tables) {
        let report = samples.of_node(node);
        if let Some(shared) = report.and_then(|report| report.proxy_shared_address.as_ref()) {
            let key = (&shared.address, shared.cause, &shared.detail);
            groups.entry(key).or_insert((shared, Vec::new())).1.push(node);
        }
    }
    let findings = groups.values().take(LISTED_MAX).map(|(shared, nodes)| {
        let hosts = Vec::from_iter(nodes.iter().map(|node| names::hostname(node)));
        let mut what = format!("on {}, all visitors over IPv6 have one address", shortened(&hosts));
        if !shared.address.is_empty() {
            what += &format!(", {}", shared.address);
        }
        let trusting = trusting_services(tables, &shared.address);
        let (severity, title) = if trusting.is_empty() {
            (Severity::Note, title!("visitors over IPv6 share one address"))
        } else {
            what += &format!(", which {} allows or trusts", shortened(&trusting));
            (Severity::Problem, title!("any visitor over IPv6 passes a list of addresses"))
        };
        let finding = Finding::new(Id::ProxyIpv6, severity, title, what)
            .advice(Risk::StopsTasks, advice(tables, shared));
        finding.objects(objects::nodes(nodes))
    });
    findings.collect()
}

/// Returns the names of the services whose allowed addresses or trusted proxies include the
/// address.
fn trusting_services<'t>(tables: &'t Tables, address: &str) -> Vec<&'t str> {
    let Some(address) = proxy::network(address) else { return Vec::new() };
    let trusts = |service: &&Service| {
        let Some(spec) = &service.spec else { return false };
        let allowed = ServiceSettings::of(spec).https_allow.get().unwrap_or_default();
        let mut networks = without_gateways(&allowed);
        if is_proxy(spec.task.as_deref()) {
            networks.extend(TraefikOptions::of(spec).iter().flat_map(proxy::trusted_proxies));
        }
        // A list with all addresses is meant to let everybody in.
        networks.iter().any(|network| network.prefix_len() > 0 && network.contains(&address))
    };
    tables.all::<Service>().map(|service| &**service).filter(trusts).map(names::service).collect()
}

fn advice(tables: &Tables, shared: &SharedAddress) -> String {
    const RESTART: &str = "restart the proxy with 'skep service update --force'";
    let detail = shared.detail.escape_debug();
    let spec = own_proxy(tables).and_then(|service| service.spec.as_ref());
    let remedy = match (shared.cause(), spec.map(ProxySettings::of)) {
        (Cause::NotAsked, Some(settings)) if settings.has_ipv6_bridge => {
            "Run 'skep proxy enable'".to_owned()
        }
        (Cause::NotAsked, Some(_)) => "Run 'skep proxy enable --ipv6-bridge'".to_owned(),
        (Cause::NotAsked, None) => format!("Give Traefik the container label {BRIDGE_LABEL}=true"),
        (Cause::OldEngine, _) => "Upgrade the Docker Engine there to 27 or later".to_owned(),
        (Cause::RouterAdvertisements, _) => {
            format!("Set the sysctl net.ipv6.conf.{detail}.accept_ra=2 permanently and {RESTART}")
        }
        (Cause::NeedsRestart, _) => format!("To use IPv6 on its bridge, {RESTART}"),
        (Cause::Error, _) => format!("Correct this error of the proxy's bridge ({detail})"),
    };
    format!("{remedy}. See docs/guides/https.md.")
}

/// Reports routers with TLS for which Skep has no certificate. This is only a note, because Traefik
/// may have the certificate from another file.
pub fn routers(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let mut groups = BTreeMap::<&str, (&Service, Vec<String>)>::new();
    for (name, service) in names_without_certificate(tables, skep_https::seconds(facts.now)) {
        groups.entry(&service.id).or_insert((service, Vec::new())).1.push(name);
    }
    let findings = groups.values().take(LISTED_MAX).map(|(service, hosts)| {
        let title = title!("a router with TLS gets no certificate from Skep");
        let what = format!(
            "service {} has a router with TLS for {}, but Skep has no certificate and orders none",
            names::service(service),
            shortened(hosts)
        );
        let advice = "Unless Traefik has one from a file, add the name to the label skep.https.";
        Finding::new(Id::RouterCertificate, Severity::Note, title, what)
            .advice(Risk::None, advice)
            .objects([objects::service(service)])
    });
    findings.collect()
}

#[cfg(test)]
mod tests {
    use skep_objects::https::PROXY_FOLDER;
    use skep_proto::{
        skep::NodeReport,
        swarmkit::{
            ContainerSpec, Mount, NetworkAttachmentConfig, ServiceSpec, TaskSpec,
            task_spec::Runtime,
        },
    };
    use skep_resource_usage::Reports;
    use skep_store::{Store, solo::lead_alone};

    use super::*;
    use crate::samples::*;

    #[tokio::test]
    async fn a_site_on_the_shared_network_is_named_unless_its_file_asks_for_that() {
        let store = Store::system();
        let _leader = lead_alone(&store);
        assert!(shared_sites(&store.view()).is_none(), "there is no site yet");

        for (name, aliases) in [("old", vec![]), ("asked", vec!["web".to_owned()])] {
            let mut site = named(name);
            site.labels.insert("skep.compose".into(), "true".into());
            site.labels.insert("skep.https".into(), format!("{name}.example.org"));
            let target = proxy::STACK.into();
            let networks = vec![NetworkAttachmentConfig { target, aliases, ..Default::default() }];
            let task = Some(TaskSpec { networks, ..Default::default() }.into());
            let spec = ServiceSpec { annotations: Some(site), task, ..Default::default() };
            let service = Service { id: name.into(), spec: Some(spec), ..Default::default() };
            store.update(|tx| tx.create(service)).await.unwrap();
        }

        let found = shared_sites(&store.view()).unwrap();

        assert!(found.detail.starts_with("other sites can reach old on any port"), "{found:?}");
    }

    #[tokio::test]
    async fn a_shared_address_is_a_problem_only_if_a_list_includes_it() {
        let (store, reports) = (Store::system(), Reports::default());
        let _leader = lead_alone(&store);
        let container = ContainerSpec {
            mounts: vec![Mount { source: PROXY_FOLDER.into(), ..Default::default() }],
            args: vec!["--entryPoints.web.forwardedHeaders.trustedIPs=192.168.0.0/16".into()],
            ..Default::default()
        };
        let task = TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() };
        let mut site = named("web");
        site.labels.insert("skep.https-allow".into(), "10.0.0.0/8,172.16.0.0/12".into());
        for (annotations, task) in [(named(SERVICE), Some(task.into())), (site, None)] {
            let id = annotations.name.len().to_string();
            let spec = ServiceSpec { annotations: Some(annotations), task, ..Default::default() };
            let service = Service { id, spec: Some(spec), ..Default::default() };
            store.update(|tx| tx.create(service)).await.unwrap();
        }
        store.update(|tx| tx.create(engine("a"))).await.unwrap();

        let view = store.view();
        assert_eq!(
            brief(options(&Facts { tables: Some(&view), ..facts(&[]) })),
            ["proxy-options Note"]
        );

        for (address, severity, end) in [
            ("172.18.0.1", Severity::Note, "one address, 172.18.0.1"),
            ("198.19.255.1", Severity::Note, "one address, 198.19.255.1"),
            ("10.200.1.1", Severity::Problem, "which web allows or trusts"),
            ("192.168.16.1", Severity::Problem, "which skep-proxy_traefik allows or trusts"),
        ] {
            let shared = SharedAddress { address: address.into(), ..Default::default() };
            let report = NodeReport { proxy_shared_address: Some(shared), ..Default::default() };
            reports.put(id("a").into(), report);
            let samples = reports.samples();
            let known = Facts { tables: Some(&view), samples: Some(&samples), ..facts(&[]) };
            let found = shared_addresses(&known).remove(0);
            assert!(found.severity == severity && found.detail.ends_with(end), "{found:?}");
        }
    }
}
