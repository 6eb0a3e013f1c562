//! The proxies, the host names with their services, and the stored certificates.

use std::collections::{BTreeMap, BTreeSet};

use skep_objects::{
    https::{
        self,
        https_route::{self, Claim},
        is_proxy, traefik_tls,
    },
    service::is_job,
    task::{
        containers::{is_running, reporter, tasks_of},
        is_on_lost_node, is_on_worker, is_wanted,
    },
};
use skep_proto::{
    skep::{CertificateSource as Source, DashboardRoute, SiteCertificate},
    swarmkit::{ContainerSpec, Node, Service, Task, TaskSpec},
};
use skep_records::ReadError;
use skep_store::Tables;

use crate::{adoption::Traefiks, obstacles::ProxyObstacles};

pub struct Sites<'t> {
    pub tables: &'t Tables,
    pub proxies: Vec<&'t Service>,
    pub traefiks: Traefiks<'t>,
    /// The proxies, and all services with names.
    pub services: Vec<&'t Service>,
    /// For each name that several services claim, one of the services that get no requests.
    pub standbys: BTreeMap<String, &'t Service>,
    /// The service to which Skep routes each name or path. If several have it, a protected one
    /// comes first, and then the oldest that is running.
    pub claims: BTreeMap<Claim, &'t Service>,
    /// The service of each name, chosen in the same way. One with the whole name comes first.
    pub owners: BTreeMap<String, &'t Service>,
    /// The routes to dashboards, by host name.
    pub dashboards: BTreeMap<String, DashboardRoute>,
    pub records: BTreeMap<String, SiteCertificate>,
    pub unreadable: Vec<ReadError>,
    pub proxy_obstacles: ProxyObstacles,
}

impl<'t> Sites<'t> {
    pub fn of(tables: &'t Tables) -> Sites<'t> {
        let mut services = Vec::from_iter(
            tables
                .all::<Service>()
                .map(|service| &**service)
                .filter(|service| is_relevant(service)),
        );
        services.sort_by_cached_key(|service| {
            let created_at = service.meta.and_then(|meta| meta.created_at).unwrap_or_default();
            (
                !service.spec.as_ref().is_some_and(https::is_routed),
                // Otherwise the site would be open whenever that service has no task.
                !service.spec.as_ref().is_some_and(https_route::is_protected),
                !is_serving(tables, service),
                created_at.seconds,
                created_at.nanos,
            )
        });
        let proxies: Vec<_> =
            services.iter().copied().filter(|service| is_proxy_service(tables, service)).collect();
        let mut sites = Sites {
            tables,
            traefiks: Traefiks::of(tables, &proxies),
            proxies,
            services: services.clone(),
            standbys: BTreeMap::new(),
            claims: BTreeMap::new(),
            owners: BTreeMap::new(),
            dashboards: BTreeMap::new(),
            records: BTreeMap::new(),
            unreadable: Vec::new(),
            proxy_obstacles: ProxyObstacles::default(),
        };
        sites.add_claims(&services);
        for service in &services {
            let Some(spec) = &service.spec else { continue };
            for tls in traefik_tls::names(spec, &sites.traefiks.options) {
                if tls.resolver.is_some_and(|resolver| sites.traefiks.lack_resolver(&resolver)) {
                    sites.owners.entry(tls.name).or_insert(service);
                }
            }
        }
        for record in skep_records::list::<SiteCertificate>(tables, &[]) {
            match record {
                Ok(record) => {
                    sites.records.insert(record.name.clone(), record);
                }
                Err(error) => sites.unreadable.push(error),
            }
        }
        // A dashboard replaces a damaged route, and that must not keep the sites from their files.
        let routes = skep_records::list_readable::<DashboardRoute>(tables, &[]);
        sites.dashboards.extend(routes.map(|route| (route.name.clone(), route)));
        sites
    }

    /// Returns the host names of all services and dashboards.
    pub fn names(&self) -> impl Iterator<Item = &String> {
        let of_dashboards = self.dashboards.keys().filter(|name| !self.owners.contains_key(*name));
        self.owners.keys().chain(of_dashboards)
    }

    /// Returns whether a service or a dashboard uses this host name.
    pub fn has_name(&self, name: &str) -> bool {
        self.owners.contains_key(name) || self.dashboards.contains_key(name)
    }

    /// Assigns each name and path to the first of the services that claims it.
    fn add_claims(&mut self, services: &[&'t Service]) {
        let mut of_paths = Vec::new();
        for &service in services {
            let Some(spec) = &service.spec else { continue };
            let is_routed = https::is_routed(spec);
            for claim in https_route::claims(spec) {
                if is_routed {
                    self.claims.entry(claim.clone()).or_insert(service);
                }
                if !claim.path.is_empty() {
                    of_paths.push((claim.name, service));
                    continue;
                }
                let owner = self.owners.entry(claim.name.clone()).or_insert(service);
                if owner.id != service.id && is_routed && is_serving(self.tables, service) {
                    self.standbys.insert(claim.name, service);
                }
            }
        }
        for (name, service) in of_paths {
            self.owners.entry(name).or_insert(service);
        }
    }

    /// Returns the proxy tasks that are running or about to run, on nodes that are up.
    pub fn proxy_tasks(&self) -> impl Iterator<Item = &'t Task> {
        self.proxies
            .iter()
            .flat_map(|service| proxy_tasks(self.tables, service))
            .filter(|task| !is_on_lost_node(self.tables, task))
    }

    /// Returns the IDs of the daemons on whose nodes a proxy may be running, including nodes that
    /// are down.
    pub fn proxy_daemon_ids(&self) -> BTreeSet<String> {
        let tasks = self.proxies.iter().flat_map(|service| proxy_tasks(self.tables, service));
        let nodes = tasks.filter_map(|task| self.tables.get_text::<Node>(&task.node_id));
        nodes.map(|node| reporter(node).to_owned()).collect()
    }

    /// Returns whether the leader orders certificates for the record's name. It does if an order
    /// was requested. Otherwise no wildcard may cover the name, and the certificate must be an
    /// adopted one, or an ordered one whose name is still in use.
    pub fn is_ordered(&self, record: &SiteCertificate, now: i64) -> bool {
        let is_wanted = match record.source() {
            Source::Ordered => self.has_name(&record.name),
            Source::Adopted => true,
            Source::Uploaded => false,
        };
        record.is_requested || is_wanted && !self.is_covered(&record.name, now)
    }
}

pub fn is_serving(tables: &Tables, service: &Service) -> bool {
    tasks_of(tables, service).any(|task| is_running(task) && is_wanted(task))
}

pub fn is_valid(record: &SiteCertificate, now: i64) -> bool {
    record.issued.as_ref().is_some_and(|issued| now < issued.not_after)
}

/// Returns whether the service matters for HTTPS: its current or previous spec is that of a proxy,
/// or it has the HTTPS label or Traefik routers.
pub fn is_relevant(service: &Service) -> bool {
    service.spec.iter().chain(&service.previous_spec).any(|spec| is_proxy(spec.task.as_deref()))
        || skep_objects::labels::has(service, skep_objects::labels::HTTPS)
        || service.spec.iter().any(traefik_tls::has_routers)
}

/// Returns whether the service is a proxy. During an update that removes the proxy mount, it counts
/// for as long as old tasks have the mount.
pub fn is_proxy_service(tables: &Tables, service: &Service) -> bool {
    let [is, was] = [&service.spec, &service.previous_spec]
        .map(|spec| spec.as_ref().is_some_and(|spec| is_proxy(spec.task.as_deref())));
    !is_job(service) && (is || was && proxy_tasks(tables, service).next().is_some())
}

fn proxy_tasks<'t>(
    tables: &'t Tables,
    service: &Service,
) -> impl Iterator<Item = &'t Task> + use<'t> {
    tasks_of(tables, service).filter(|task| is_on_worker(task) && is_proxy(task.spec.as_deref()))
}

pub fn container(spec: Option<&TaskSpec>) -> Option<&ContainerSpec> {
    spec?.container()
}
