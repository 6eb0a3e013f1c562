//! The proxies, the host names with their services, and the stored certificates.

use std::collections::BTreeMap;

use skep_objects::{
    containers::is_running,
    https::{self, is_proxy},
    service::is_job,
    task::{is_on_lost_node, is_on_worker, is_wanted},
};
use skep_proto::{
    skep::{CertificateSource as Source, SiteCertificate},
    swarmkit::{ContainerSpec, Service, Task, TaskSpec, task_spec::Runtime},
};
use skep_resources::ReadError;
use skep_store::{By, Tables};

pub struct Sites<'t> {
    pub tables: &'t Tables,
    pub proxies: Vec<&'t Service>,
    /// The proxies, and all services with names.
    pub services: Vec<&'t Service>,
    /// For a name that several services have, one that gets no requests.
    pub standbys: BTreeMap<String, &'t Service>,
    /// The service of each name. If several have it, the oldest that is running.
    pub owners: BTreeMap<String, &'t Service>,
    pub records: BTreeMap<String, SiteCertificate>,
    pub unreadable: Vec<ReadError>,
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
                !is_serving(tables, service),
                created_at.seconds,
                created_at.nanos,
            )
        });
        let proxies =
            services.iter().copied().filter(|service| is_proxy_service(tables, service)).collect();
        let mut sites = Sites {
            tables,
            proxies,
            services: services.clone(),
            standbys: BTreeMap::new(),
            owners: BTreeMap::new(),
            records: BTreeMap::new(),
            unreadable: Vec::new(),
        };
        for service in &services {
            for site in service.spec.iter().flat_map(https::sites) {
                let owner = sites.owners.entry(site.name.clone()).or_insert(service);
                if owner.id != service.id
                    && is_serving(tables, service)
                    && service.spec.as_ref().is_some_and(https::is_routed)
                {
                    sites.standbys.insert(site.name, service);
                }
            }
        }
        for service in &services {
            for (name, resolver) in service.spec.iter().flat_map(https::resolver_names) {
                if sites.replaces_resolver(resolver) {
                    sites.owners.entry(name).or_insert(service);
                }
            }
        }
        for record in skep_resources::list::<SiteCertificate>(tables, &[]) {
            match record {
                Ok(record) => {
                    sites.records.insert(record.name.clone(), record);
                }
                Err(error) => sites.unreadable.push(error),
            }
        }
        sites
    }

    /// Whether Skep orders for the routers that name this resolver: no proxy defines it itself.
    fn replaces_resolver(&self, resolver: &str) -> bool {
        let plain = |text: &str| text.to_ascii_lowercase().replace('_', ".");
        let option = plain(&format!("certificatesresolvers.{resolver}."));
        let containers =
            self.proxies.iter().filter_map(|proxy| container(proxy.spec.as_ref()?.task.as_deref()));
        let mut words = containers.flat_map(|container| {
            container.command.iter().chain(&container.args).chain(&container.env)
        });
        !self.proxies.is_empty() && !words.any(|word| plain(word).contains(&option))
    }

    /// The proxies that run or are about to, on nodes that are up.
    pub fn proxy_tasks(&self) -> impl Iterator<Item = &'t Task> {
        self.proxies
            .iter()
            .flat_map(|service| proxy_tasks(self.tables, service))
            .filter(|task| !is_on_lost_node(self.tables, task))
    }

    /// The wildcard certificate that a name uses, if it has no valid one of its own.
    pub fn wildcard(&self, name: &str, now: i64) -> Option<&SiteCertificate> {
        if self.records.get(name).is_some_and(|record| is_valid(record, now) || record.is_requested)
        {
            return None;
        }
        self.records.get(&format!("*.{}", name.split_once('.')?.1))
    }

    /// Whether the leader orders certificates for the name.
    pub fn is_ordered(&self, record: &SiteCertificate, now: i64) -> bool {
        let is_wanted = match record.source() {
            Source::Ordered => self.owners.contains_key(&record.name),
            Source::Adopted => true,
            Source::Uploaded => false,
        };
        record.is_requested || is_wanted && self.wildcard(&record.name, now).is_none()
    }
}

fn is_serving(tables: &Tables, service: &Service) -> bool {
    tasks(tables, service).any(|task| is_running(task) && is_wanted(task))
}

pub fn is_valid(record: &SiteCertificate, now: i64) -> bool {
    record.issued.as_ref().is_some_and(|issued| now < issued.not_after)
}

/// Whether the service may be a proxy, or has host names.
pub fn is_relevant(service: &Service) -> bool {
    service.spec.iter().chain(&service.previous_spec).any(|spec| is_proxy(spec.task.as_deref()))
        || skep_objects::labels::has(service, skep_objects::labels::HTTPS)
        || service.spec.iter().any(|spec| !https::resolver_names(spec).is_empty())
        || service.spec.iter().any(|spec| !https::plain_router_names(spec).is_empty())
}

/// During an update that removes the mount, old tasks still have it.
fn is_proxy_service(tables: &Tables, service: &Service) -> bool {
    let [is, was] = [&service.spec, &service.previous_spec]
        .map(|spec| spec.as_ref().is_some_and(|spec| is_proxy(spec.task.as_deref())));
    !is_job(service) && (is || was && proxy_tasks(tables, service).next().is_some())
}

fn proxy_tasks<'t>(
    tables: &'t Tables,
    service: &Service,
) -> impl Iterator<Item = &'t Task> + use<'t> {
    tasks(tables, service).filter(|task| is_on_worker(task) && is_proxy(task.spec.as_deref()))
}

pub fn tasks<'t>(
    tables: &'t Tables,
    service: &Service,
) -> impl Iterator<Item = &'t Task> + use<'t> {
    service
        .id
        .parse()
        .into_iter()
        .flat_map(|id| tables.find::<Task>(By::Service(id)))
        .map(|task| &**task)
}

pub fn container(spec: Option<&TaskSpec>) -> Option<&ContainerSpec> {
    match &spec?.runtime {
        Some(Runtime::Container(container)) => Some(container),
        _ => None,
    }
}
