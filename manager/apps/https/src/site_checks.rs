//! The names that each daemon requests through its proxy, as a visitor does. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{DefaultHasher, Hash as _, Hasher as _},
};

use skep_objects::{
    https::{
        self,
        https_route::{Claim, is_protected},
    },
    task::{
        containers::{is_running, tasks_of},
        is_on_lost_node,
    },
};
use skep_proto::{
    skep::{SiteCheck, site_check::Certificate},
    swarmkit::{PortConfig, Service, Task, port_config::Protocol},
};
use skep_store::Tables;

use crate::{
    requests::RECORDS_MAX,
    routers::{Matcher, Routers},
    sites::{Sites, is_valid},
};

const HTTPS_PORT: u32 = 443;
/// The tasks of a protected route to which a node tries to connect; as many as the proxy tries.
const TASK_ADDRESSES_MAX: usize = 4;

/// The site checks that are currently wanted, and the nodes that make them.
pub struct Planned {
    pub checks: Vec<SiteCheck>,
    /// The nodes whose proxies get the requests.
    pub node_ids: BTreeSet<String>,
}

/// Returns the site checks that the leader would plan from these tables.
pub fn planned(tables: &Tables, now: i64) -> Planned {
    let sites = Sites::of(tables);
    let proxies = sites.proxy_tasks().filter(|task| sites.checked_port(task).is_some());
    let node_ids = proxies.map(|task| task.node_id.clone()).collect();
    Planned { checks: sites.checks(now), node_ids }
}

impl Sites<'_> {
    /// Returns one check for each name and service that has a running task. A service without one
    /// was stopped on purpose, or has a finding of its own.
    pub fn checks(&self, now: i64) -> Vec<SiteCheck> {
        let (routers, may_order) = (Routers::of(self), self.may_proxy_order());
        let mut checks = BTreeMap::new();
        let mut revisions = BTreeMap::new();
        let of_routers = self.router_requests();
        let of_routes =
            self.services.iter().flat_map(|&service| self.route_requests(service, &routers));
        for (service, mut check) in of_routers.into_iter().chain(of_routes) {
            let revision = revisions.entry(&service.id).or_insert_with(|| self.revision(service));
            let Some(revision) = *revision else { continue };
            check.revision = revision;
            check.service_id.clone_from(&service.id);
            check.set_certificate(self.expected_certificate(&check.name, may_order, now));
            checks.entry((check.name.clone(), &service.id)).or_insert(check);
        }
        checks.into_values().take(RECORDS_MAX).collect()
    }

    /// Returns the site checks for the names that user-defined routers serve.
    fn router_requests(&self) -> Vec<(&Service, SiteCheck)> {
        let mut services = BTreeMap::<String, &Service>::new();
        for &service in &self.services {
            for name in service.spec.iter().flat_map(https::plain_router_names) {
                services.entry(name).or_insert(service);
            }
        }
        for (name, &service) in &self.owners {
            if !service.spec.as_ref().is_some_and(https::is_routed) {
                services.entry(name.clone()).or_insert(service);
            }
        }
        let requests = services.into_iter().filter_map(|(name, service)| {
            let path = https::checked_path(service.spec.as_ref()?)?;
            Some((service, SiteCheck { name, path, ..Default::default() }))
        });
        requests.collect()
    }

    /// Builds the test requests for Skep's routes to a service, leaving out those that would not
    /// reach it. A route that refuses everybody is reported separately.
    fn route_requests<'s>(
        &self,
        service: &'s Service,
        routers: &Routers<'_>,
    ) -> Vec<(&'s Service, SiteCheck)> {
        let spec = service.spec.as_ref().filter(|_| self.policy(service).is_ok());
        let Some(asked) = spec.and_then(https::checked_path) else {
            return Vec::new();
        };

        let requests = self.routes(service).into_iter().filter_map(|route| {
            let is_guarded =
                self.guardian(service, &route.site).spec.as_ref().is_some_and(is_protected);
            let claim = Claim::from(route.site);
            let path = if claim.covers(&claim.name, &asked) {
                asked.clone()
            } else {
                format!("{}{asked}", claim.path)
            };

            // Skip a request that another service or router would receive.
            let mut request = Matcher::of_route(service, &claim.name, &claim.path);
            request.path.clone_from(&path);
            let receiver = self.receiver(&claim.name, &path)?;
            if receiver.id != service.id || routers.hiding(&request).is_some() {
                return None;
            }

            let count = if is_guarded { TASK_ADDRESSES_MAX } else { 0 };
            let task_addresses = route.addrs.iter().take(count).map(ToString::to_string).collect();
            let check = SiteCheck { name: claim.name, path, task_addresses, ..Default::default() };
            Some((service, check))
        });
        requests.collect()
    }

    /// Returns the port of a running proxy that receives the traffic to port 443.
    pub fn checked_port(&self, task: &Task) -> Option<PortConfig> {
        let proxy = self.proxies.iter().find(|proxy| proxy.id == task.service_id)?;
        let ports = proxy.spec.as_ref()?.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
        let tcp = Vec::from_iter(ports.filter(|port| port.protocol() == Protocol::Tcp));
        let published = tcp.iter().find(|port| port.published_port == HTTPS_PORT);
        // A router may forward port 443 to another one. Beside another proxy, it is more likely
        // that this one serves only some of the names.
        let forwarded =
            tcp.iter().find(|port| port.target_port == HTTPS_PORT && self.proxies.len() == 1);
        published.or(forwarded).filter(|_| is_running(task)).map(|port| (*port).clone())
    }

    /// Returns a hash of the service's spec version and running tasks, or `None` if no task is
    /// running.
    fn revision(&self, service: &Service) -> Option<u64> {
        let running = tasks_of(self.tables, service)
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
        self.traefiks
            .options
            .iter()
            .any(|options| options.has("certificatesresolvers") || !options.has("providers"))
    }
}
