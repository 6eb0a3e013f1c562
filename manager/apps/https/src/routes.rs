//! Skep's routes: who is let in, and the addresses to which proxies send the requests.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
};

use skep_objects::{
    https::{
        self, Site, htpasswd,
        https_route::{self, Claim, Redirect, RouteOptions},
        project_networks,
    },
    labels::InvalidLabel,
    service::{networks, readiness::is_ready},
    settings::ServiceSettings,
    task::{
        containers::{is_running, tasks_of},
        is_on_lost_node, is_wanted,
    },
};
use skep_proto::{
    leaving::is_leaving,
    swarmkit::{ContainerSpec, Network, Service, ServiceSpec, Task},
};

use crate::sites::{Sites, container};

/// The base priority of Skep's routes. It is below the default of user-defined routers, which is
/// the length of their rule, so that those keep their requests. It is above 1, which users often
/// give to a fallback.
const NAME_PRIORITY: usize = 2;

/// An entry of `skep.https`, with the addresses of the tasks.
pub struct Route {
    pub site: Site,
    pub addrs: Vec<SocketAddr>,
}

/// The options and users that apply to all routes of a service.
pub struct Policy {
    pub options: RouteOptions,
    /// Lines of `htpasswd`; empty if the service has no password.
    pub users: Vec<String>,
}

/// Describes what visitors need for access. Returns `None` if the service is open to everybody.
pub fn protection_text(spec: &ServiceSpec) -> Option<String> {
    let options = ServiceSettings::of(spec).route_options().ok()?;
    let password = options.password.map(|secret| format!("a password from the secret {secret}"));
    let address =
        (!options.allowed.is_empty()).then(|| "an address of skep.https-allow".to_owned());
    let needs = Vec::from_iter(password.into_iter().chain(address));
    (!needs.is_empty()).then(|| format!("visitors need {}", needs.join(" and ")))
}

/// Returns the Traefik priority of a route. A path with more segments gets a higher priority.
pub fn priority(path: &str) -> usize {
    NAME_PRIORITY + path.matches('/').count()
}

impl<'t> Sites<'t> {
    /// Reads the route options and password users of a service. On an error, the service's routes
    /// must refuse all requests.
    pub fn policy(&self, service: &Service) -> Result<Policy, InvalidLabel> {
        let options = ServiceSettings::of_service(service).route_options()?;
        let users = match &options.password {
            Some(secret) => htpasswd::stored_users(self.tables, secret)?,
            None => Vec::new(),
        };
        Ok(Policy { options, users })
    }

    /// Returns the service whose password and addresses apply to a route: its own service, or else
    /// the nearest protected one with a shorter path of that name.
    pub fn guardian<'s>(&'s self, service: &'s Service, site: &Site) -> &'s Service {
        let parents = site.path.rmatch_indices('/').map(|(end, _)| &site.path[..end]);
        let claim = |path: &str| Claim { name: site.name.clone(), path: path.to_owned() };
        let above = parents.filter_map(|path| self.claims.get(&claim(path)).copied());
        let mut all = std::iter::once(service).chain(above);
        all.find(|one| one.spec.as_ref().is_some_and(https_route::is_protected)).unwrap_or(service)
    }

    /// Returns the names and paths that Skep routes to a service.
    pub fn routes(&self, service: &Service) -> Vec<Route> {
        let Some(spec) = service.spec.as_ref().filter(|spec| https::is_routed(spec)) else {
            return Vec::new();
        };
        // An old task may be on a network that the author of this spec may not use.
        let is_on_proxy =
            networks(service).iter().any(|network| self.proxies_on(&network.target) > 0);
        let tasks = if is_on_proxy { self.serving_tasks(service) } else { Vec::new() };
        let old_sites = service.previous_spec.as_ref().map(https::sites).unwrap_or_default();
        let route = |site: Site| {
            let port = site.port(spec);
            let old_port = old_sites
                .iter()
                .find(|old| old.name == site.name && old.path == site.path)
                .zip(service.previous_spec.as_ref())
                .map(|(old, spec)| old.port(spec));
            // An update may change the port together with the image.
            let port_of =
                |task| old_port.filter(|old| *old != port && !runs(task, spec)).unwrap_or(port);
            let mut addrs =
                Vec::from_iter(tasks.iter().filter_map(|task| self.address(task, port_of(task))));
            addrs.sort_unstable();
            Route { site, addrs }
        };
        let sites = https::sites(spec).into_iter();
        sites.filter(|site| self.has(service, &site.clone().into())).map(route).collect()
    }

    /// Returns the addresses in all routes, each with the ID of its task.
    pub fn routed_tasks(&self) -> BTreeMap<IpAddr, String> {
        let services =
            BTreeMap::from_iter(self.claims.values().map(|service| (&service.id, *service)));
        let tasks = services.into_values().flat_map(|service| self.serving_tasks(service));
        tasks.filter_map(|task| Some((self.address(task, 0)?.ip(), task.id.clone()))).collect()
    }

    /// Returns the redirects that Skep serves for a service.
    pub fn redirects(&self, service: &Service) -> Vec<Redirect> {
        let all = service.spec.iter().flat_map(https_route::redirects);
        let claim = |entry: &Redirect| Claim { name: entry.from.clone(), path: String::new() };
        all.filter(|entry| self.has(service, &claim(entry))).collect()
    }

    /// Returns whether the service owns the host name. The list of certificates shows each name
    /// with its owner.
    pub fn is_owner(&self, service: &Service, name: &str) -> bool {
        self.owners.get(name).is_some_and(|owner| owner.id == service.id)
    }

    fn has(&self, service: &Service, claim: &Claim) -> bool {
        self.claims.get(claim).is_some_and(|owner| owner.id == service.id)
    }

    /// Returns the service to which Skep's routes send a request for this name and path.
    pub fn receiver(&self, name: &str, path: &str) -> Option<&'t Service> {
        // Many services may have paths of one name, so only those that cover this one are looked
        // up, the longest first.
        let ends = path.rmatch_indices(['/', '?']).map(|(end, _)| end);
        std::iter::once(path.len()).chain(ends).find_map(|end| {
            let claim = Claim { name: name.to_owned(), path: path[..end].to_owned() };
            self.claims.get(&claim).copied()
        })
    }

    /// Returns the tasks that get a service's requests. A task that is leaving, not ready yet, or
    /// on a silent node is included only if there is no other.
    pub fn serving_tasks(&self, service: &Service) -> Vec<&'t Task> {
        let running = tasks_of(self.tables, service)
            .filter(|task| is_running(task) && (is_wanted(task) || is_leaving(task)));
        let (best, others): (Vec<_>, _) = running.partition(|task| {
            is_wanted(task) && is_ready(task) && !is_on_lost_node(self.tables, task)
        });
        if best.is_empty() { others } else { best }
    }

    /// Returns the task's address on the network that has the most proxies.
    pub fn address(&self, task: &Task, port: u16) -> Option<SocketAddr> {
        let addrs = task.networks.iter().filter_map(|attachment| {
            let ip = attachment.addresses.first()?.split('/').next()?.parse().ok()?;
            Some((self.proxies_on(&attachment.network.as_ref()?.id), SocketAddr::new(ip, port)))
        });
        addrs.max().filter(|(proxies, _)| *proxies > 0).map(|(_, addr)| addr)
    }

    pub fn proxies_on(&self, network_id: &str) -> usize {
        let network = self.tables.get_text::<Network>(network_id);
        let is_for_project =
            network.is_some_and(|it| project_networks::is_name(skep_objects::names::network(it)));
        self.proxies
            .iter()
            .filter(|proxy| {
                networks(proxy).iter().any(|attachment| attachment.target == network_id)
                    || is_for_project && skep_records::proxy_networks::has_pool(proxy)
            })
            .count()
    }
}

fn runs(task: &Task, spec: &ServiceSpec) -> bool {
    let plain = |spec| {
        container(spec).map(|container| ContainerSpec { pull_options: None, ..container.clone() })
    };
    plain(task.spec.as_deref()) == plain(spec.task.as_deref())
}
