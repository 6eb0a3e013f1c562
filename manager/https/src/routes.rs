//! The addresses to which proxies send the requests for a name.

use std::net::SocketAddr;

use skep_objects::{
    containers::is_running,
    https::{self, Site},
    service::networks,
    task::{is_on_lost_node, is_wanted},
};
use skep_proto::{
    leaving::is_leaving,
    swarmkit::{ContainerSpec, Service, ServiceSpec, Task},
};

use crate::sites::{Sites, container, tasks};

impl<'t> Sites<'t> {
    /// The names of a service that Skep routes to it, with the addresses of its tasks.
    pub fn routes(&self, service: &Service) -> Vec<(String, Vec<SocketAddr>)> {
        let Some(spec) = service.spec.as_ref().filter(|spec| https::is_routed(spec)) else {
            return Vec::new();
        };
        let tasks = self.serving_tasks(service);
        let old_sites = service.previous_spec.as_ref().map(https::sites).unwrap_or_default();
        let route = |site: Site| {
            let port = site.port(spec);
            let old_port = old_sites
                .iter()
                .find(|old| old.name == site.name)
                .zip(service.previous_spec.as_ref())
                .map(|(old, spec)| old.port(spec));
            // An update may change the port together with the image.
            let port_of =
                |task| old_port.filter(|old| *old != port && !runs(task, spec)).unwrap_or(port);
            let mut addrs =
                Vec::from_iter(tasks.iter().filter_map(|task| self.address(task, port_of(task))));
            addrs.sort_unstable();
            (site.name, addrs)
        };
        let is_own =
            |site: &Site| self.owners.get(&site.name).is_some_and(|owner| owner.id == service.id);
        https::sites(spec).into_iter().filter(is_own).map(route).collect()
    }

    /// A task that is leaving, or whose node is silent, serves only while there is no other.
    fn serving_tasks(&self, service: &Service) -> Vec<&'t Task> {
        let running = tasks(self.tables, service)
            .filter(|task| is_running(task) && (is_wanted(task) || is_leaving(task)));
        let (best, others): (Vec<_>, _) =
            running.partition(|task| is_wanted(task) && !is_on_lost_node(self.tables, task));
        if best.is_empty() { others } else { best }
    }

    /// The task's address on the network that most proxies are on.
    fn address(&self, task: &Task, port: u16) -> Option<SocketAddr> {
        let addrs = task.networks.iter().filter_map(|attachment| {
            let ip = attachment.addresses.first()?.split('/').next()?.parse().ok()?;
            Some((self.proxies_on(&attachment.network.as_ref()?.id), SocketAddr::new(ip, port)))
        });
        addrs.max().filter(|(proxies, _)| *proxies > 0).map(|(_, addr)| addr)
    }

    pub fn proxies_on(&self, network_id: &str) -> usize {
        self.proxies
            .iter()
            .filter(|proxy| {
                networks(proxy).iter().any(|attachment| attachment.target == network_id)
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
