//! The move from a Traefik that orders its own certificates: what would keep Skep from renewing
//! them. The operator learns that long before they are due, while the old resolver still works.

use std::collections::BTreeMap;

use skep_objects::{
    https::{PROXY_FOLDER, traefik_options::TraefikOptions, traefik_tls},
    names,
    network::ports,
};
use skep_proto::{
    skep::{CertificateSource as Source, SiteCertificate},
    swarmkit::Service,
};
use skep_store::Tables;

use crate::{
    dns::has_zones,
    listing::account_obstacle,
    obstacles::no_proxy,
    schedule::HOUR,
    sites::{Sites, container, is_proxy_service},
};

/// The seconds between the leader's requests for a name that it has never renewed.
pub const CHECK_INTERVAL: i64 = HOUR;
const HTTP_PORT: u32 = 80;
const ADD_ZONE: &str = "add the name's zone with 'skep certificate dns add'";

/// The proxies. While the swarm has none, the services with Traefik's image.
pub struct Traefiks<'t> {
    services: Vec<&'t Service>,
    /// The Traefik options of each entry of `services`.
    pub options: Vec<TraefikOptions>,
    are_proxies: bool,
}

impl<'t> Traefiks<'t> {
    pub fn of(tables: &'t Tables, proxies: &[&'t Service]) -> Traefiks<'t> {
        let mut all = proxies.to_vec();
        if proxies.is_empty() {
            all.extend(tables.all::<Service>().map(|service| &**service).filter(has_traefik_image));
        }
        let with_options =
            |service: &'t Service| Some((service, TraefikOptions::of(service.spec.as_ref()?)?));
        let (services, options) = all.into_iter().filter_map(with_options).unzip();
        Traefiks { services, options, are_proxies: !proxies.is_empty() }
    }

    pub fn iter(&self) -> impl Iterator<Item = (&'t Service, &TraefikOptions)> {
        self.services.iter().copied().zip(&self.options)
    }

    /// Whether Skep orders for the routers that name this resolver: no proxy defines it itself.
    pub fn lack_resolver(&self, resolver: &str) -> bool {
        self.are_proxies && !self.options.iter().any(|options| options.has_resolver(resolver))
    }

    /// Returns whether any Traefik has a resolver for HTTP challenges. Such a resolver intercepts
    /// all challenge requests, including Skep's.
    pub fn answer_challenges(&self) -> bool {
        self.options.iter().any(|options| options.has_challenge("httpchallenge"))
    }

    /// Returns advice on how to turn the operator's own Traefik into a Skep proxy, unless it
    /// already is one.
    pub fn first_step(&self) -> Option<String> {
        let (service, options) = self.iter().next().filter(|_| !self.are_proxies)?;
        Some(format!(
            "to use {}, mount {PROXY_FOLDER} at /etc/traefik/skep, and {}",
            names::service(service),
            options.file_provider_advice()
        ))
    }

    /// Returns whether all Traefiks publish ports, but none has port 80. One that publishes nothing
    /// may be on the host's network. The target port counts too, because a router may forward
    /// another port.
    fn lack_http_port(&self) -> bool {
        let lacks_it = |service: &&Service| {
            let held = Vec::from_iter(ports::held(service));
            let mut numbers = held.iter().flat_map(|port| [port.published_port, port.target_port]);
            !held.is_empty() && !numbers.any(|number| number == HTTP_PORT)
        };
        !self.services.is_empty() && self.services.iter().all(lacks_it)
    }
}

fn has_traefik_image(service: &&Service) -> bool {
    let found = service.spec.as_ref().and_then(|spec| container(spec.task.as_deref()));
    let name = found.and_then(|found| found.image.rsplit('/').next()?.split([':', '@']).next());
    name == Some("traefik")
}

/// Whether the certificate was adopted, and Skep has not renewed it yet.
pub fn is_unproven(record: &SiteCertificate) -> bool {
    record.source() == Source::Adopted
        && record.issued.as_ref().is_some_and(|issued| issued.stored_at == issued.not_before)
}

/// Returns why the renewal of a certificate would fail, as far as the specs show it. The leader's
/// own test request finds other causes.
pub fn obstacle(
    traefiks: &Traefiks<'_>,
    tables: &Tables,
    record: &SiteCertificate,
) -> Option<String> {
    let uses_dns = traefiks.options.iter().any(|options| options.has_challenge("dnschallenge"));
    if record.name.starts_with('*') {
        return (uses_dns && record.source() == Source::Uploaded).then(|| {
            format!("only Traefik's resolver renews it; {}", wildcard_advice(&record.name))
        });
    }
    if !is_unproven(record) || has_zones(tables) {
        None
    } else if traefiks.lack_http_port() {
        Some(format!("Skep renews through port 80, which Traefik lacks; publish it, or {ADD_ZONE}"))
    } else if uses_dns && !traefiks.are_proxies {
        Some(format!(
            "Traefik orders through DNS, and Skep would use port 80; if the CA cannot reach that, \
             {ADD_ZONE}"
        ))
    } else {
        None
    }
}

/// Returns the warnings of an import about the records that it has adopted. This runs in a
/// transaction, and so does not read all records.
pub fn warnings(tables: &Tables, records: &[SiteCertificate]) -> Vec<String> {
    let services = tables.all::<Service>().map(|service| &**service);
    let proxies = Vec::from_iter(services.filter(|service| is_proxy_service(tables, service)));
    let traefiks = Traefiks::of(tables, &proxies);
    let mut found = Vec::from_iter(records.iter().filter_map(|record| {
        let why = obstacle(&traefiks, tables, record)?;
        Some(format!("the renewal of {} may fail: {why}", record.name))
    }));
    let no_proxy = proxies.is_empty().then(|| no_proxy(&traefiks));
    let common = no_proxy.into_iter().chain(account_obstacle(tables));
    found.extend(common.map(|why| format!("Skep renews nothing yet: {why}")));
    found
}

pub fn wildcard_advice(name: &str) -> String {
    format!("{ADD_ZONE}, and run \"skep certificate order '{name}'\"")
}

/// Returns the host names of TLS routers for which Skep has no certificate and nothing else is
/// known to order one, each with its service.
pub fn names_without_certificate(tables: &Tables, now: i64) -> BTreeMap<String, &Service> {
    let (sites, mut found) = (Sites::of(tables), BTreeMap::new());
    let options = &sites.traefiks.options;
    // A file may give the entry point a resolver.
    if sites.proxies.is_empty() || !options.iter().all(TraefikOptions::are_known) {
        return found;
    }
    let all = Vec::from_iter(sites.services.iter().flat_map(|&service| {
        let names = service.spec.iter().flat_map(|spec| traefik_tls::names(spec, options));
        names.map(move |name| (name, service))
    }));
    for (tls, service) in &all {
        let has_one = sites.owners.contains_key(&tls.name)
            || sites.records.contains_key(&tls.name)
            || sites.wildcard(&tls.name, now).is_some();
        if !has_one {
            found.entry(tls.name.clone()).or_insert(*service);
        }
    }
    for (tls, _) in all.iter().filter(|(tls, _)| tls.resolver.is_some()) {
        found.remove(&tls.name);
    }
    found
}
