//! The names that each daemon requests through its proxy, as a visitor does. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{DefaultHasher, Hash as _, Hasher as _},
};

use skep_objects::{containers::is_running, https, task::is_on_lost_node};
use skep_proto::{
    skep::{SiteCheck, site_check::Certificate},
    swarmkit::{Service, Task, port_config::Protocol},
};
use skep_store::Tables;

use crate::{
    requests::RECORDS_MAX,
    sites::{Sites, container, is_valid, tasks},
};

const HTTPS_PORT: u32 = 443;

/// What is requested at this time, and where.
pub struct Planned {
    pub checks: Vec<SiteCheck>,
    /// The nodes whose proxies get the requests.
    pub node_ids: BTreeSet<String>,
}

/// The checks as the leader plans them from these tables.
pub fn planned(tables: &Tables, now: i64) -> Planned {
    let sites = Sites::of(tables);
    let proxies = sites.proxy_tasks().filter(|task| sites.checked_port(task).is_some());
    let node_ids = proxies.map(|task| task.node_id.clone()).collect();
    Planned { checks: sites.checks(now), node_ids }
}

impl Sites<'_> {
    /// One check for each name whose service has a running task. A service without one is stopped
    /// on purpose, or has a finding of its own.
    pub fn checks(&self, now: i64) -> Vec<SiteCheck> {
        let mut services = BTreeMap::<String, &Service>::new();
        // Users' routers have a higher priority than those of Skep.
        for &service in &self.services {
            for name in service.spec.iter().flat_map(https::plain_router_names) {
                services.entry(name).or_insert(service);
            }
        }
        for (name, &service) in &self.owners {
            services.entry(name.clone()).or_insert(service);
        }
        let (mut revisions, may_order) = (BTreeMap::new(), self.may_proxy_order());
        let checks = services.into_iter().filter_map(|(name, service)| {
            let path = https::checked_path(service.spec.as_ref()?)?;
            let revision =
                (*revisions.entry(service.id.clone()).or_insert_with(|| self.revision(service)))?;
            let certificate = self.expected_certificate(&name, may_order, now).into();
            Some(SiteCheck { name, path, service_id: service.id.clone(), certificate, revision })
        });
        checks.take(RECORDS_MAX).collect()
    }

    /// The port within a running proxy to which visitors of port 443 get.
    pub fn checked_port(&self, task: &Task) -> Option<u32> {
        let proxy = self.proxies.iter().find(|proxy| proxy.id == task.service_id)?;
        let ports = proxy.spec.as_ref()?.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
        let tcp = Vec::from_iter(ports.filter(|port| port.protocol() == Protocol::Tcp));
        let published = tcp.iter().find(|port| port.published_port == HTTPS_PORT);
        // A router may forward port 443 to another one. Beside another proxy, it is more likely
        // that this one serves only some of the names.
        let forwarded =
            tcp.iter().find(|port| port.target_port == HTTPS_PORT && self.proxies.len() == 1);
        published.or(forwarded).filter(|_| is_running(task)).map(|port| port.target_port)
    }

    /// A number that changes with the spec and the running tasks; `None` if none runs.
    fn revision(&self, service: &Service) -> Option<u64> {
        let running = tasks(self.tables, service)
            .filter(|task| is_running(task) && !is_on_lost_node(self.tables, task));
        let ids = BTreeSet::from_iter(running.map(|task| &task.id));
        let mut hasher = DefaultHasher::new();
        (&ids, service.spec_version.map(|version| version.index)).hash(&mut hasher);
        (!ids.is_empty()).then(|| hasher.finish())
    }

    fn expected_certificate(&self, name: &str, may_order: bool, now: i64) -> Certificate {
        let record = self.wildcard(name, now).or(self.records.get(name));
        if record.is_some_and(|record| is_valid(record, now)) {
            Certificate::Stored
        } else if self.owners.contains_key(name) {
            // The list of certificates says that it is ordered, has failed or has expired.
            Certificate::Unchecked
        } else if may_order {
            Certificate::OfResolver
        } else {
            Certificate::Other
        }
    }

    /// Whether a proxy has a resolver of its own, or a configuration file that may have one.
    fn may_proxy_order(&self) -> bool {
        let mut containers =
            self.proxies.iter().filter_map(|proxy| container(proxy.spec.as_ref()?.task.as_deref()));
        containers.any(|traefik| {
            let has = |text: &str| {
                let mut words = traefik.command.iter().chain(&traefik.args).chain(&traefik.env);
                words.any(|word| word.to_ascii_lowercase().contains(text))
            };
            has("certificatesresolvers") || !has("providers")
        })
    }
}
