//! Users' own Traefik routers, and the routes whose requests they take. Pure.

use std::collections::{BTreeMap, BTreeSet};

use skep_objects::{
    https::{self, traefik_rule::alternatives},
    labels,
    service::autoscale,
};
use skep_proto::swarmkit::Service;

use crate::{routes, sites::Sites};

/// The usual names of the entry point for HTTPS.
const SECURE_ENTRY_POINTS: [&str; 2] = ["websecure", "https"];

/// One alternative of a router's rule, or a route of Skep.
#[derive(Clone)]
pub struct Matcher<'t> {
    pub service: &'t Service,
    /// `None` for a route of Skep.
    pub router: Option<String>,
    /// The host name to match. Empty matches all names.
    pub host: String,
    /// The beginning of the request's path.
    pub path: String,
    pub priority: i64,
    has_explicit_priority: bool,
    /// Whether further conditions leave it only some of these requests.
    is_partial: bool,
    has_tls: bool,
    /// The entry points to match. Empty matches all of them.
    entry_points: BTreeSet<String>,
}

impl<'t> Matcher<'t> {
    /// Builds the matcher of Skep's route for this path. It can also stand for a request that the
    /// route should get.
    pub fn of_route(service: &'t Service, host: &str, path: &str) -> Matcher<'t> {
        Matcher {
            service,
            router: None,
            host: host.to_owned(),
            path: plain_path(path),
            priority: routes::priority(path).try_into().unwrap_or(i64::MAX),
            has_explicit_priority: false,
            is_partial: false,
            has_tls: true,
            entry_points: BTreeSet::new(),
        }
    }

    /// Returns whether this matcher takes all requests from `other`, a matcher for the same host
    /// name. It must belong to another router, have a higher priority and the same TLS setting, not
    /// be partial, and cover the path and the entry points of `other`.
    fn hides(&self, other: &Matcher<'_>) -> bool {
        let has_entry_points = if other.entry_points.is_empty() {
            other.has_tls && is_secure(&self.entry_points)
        } else {
            other.entry_points.is_subset(&self.entry_points)
        };
        !self.is_partial
            && self.priority > other.priority
            && self.router != other.router
            && other.path.starts_with(&self.path)
            && self.has_tls == other.has_tls
            && (self.entry_points.is_empty() || has_entry_points)
    }

    /// Returns whether an explicit priority shows that hiding `other` is intended, as for a
    /// maintenance page or a fallback.
    pub fn is_meant_to_hide(&self, other: &Matcher<'_>) -> bool {
        (self.has_explicit_priority || other.has_explicit_priority) && self.path == other.path
    }
}

/// The matchers of all routers that Traefik reads, by their host name.
pub struct Routers<'t>(BTreeMap<String, Vec<Matcher<'t>>>);

/// The settings in the proxy's options that apply to all routers.
#[derive(Clone, Copy)]
struct Defaults {
    needs_enable: bool,
    has_tls_entry_point: bool,
}

impl<'t> Routers<'t> {
    pub fn of(sites: &Sites<'t>) -> Routers<'t> {
        let mut all = BTreeMap::<String, Vec<Matcher<'t>>>::new();
        // Several proxies may read different routers.
        let ([_], [options]) = (&sites.proxies[..], &sites.traefiks.options[..]) else {
            return Routers(all);
        };
        let has_tls = |name: &&str| options.has(&format!("entrypoints.{name}.http.tls"));
        let defaults = Defaults {
            needs_enable: !options.reads_all_services(),
            has_tls_entry_point: options.names_below("entrypoints").iter().any(has_tls),
        };
        for matcher in sites.services.iter().flat_map(|&service| matchers(service, defaults)) {
            all.entry(matcher.host.clone()).or_default().push(matcher);
        }
        Routers(all)
    }

    /// Returns the matchers that have a host name.
    pub fn with_host(&self) -> impl Iterator<Item = &Matcher<'t>> {
        self.0.values().flatten().filter(|matcher| !matcher.host.is_empty())
    }

    /// Returns the matcher of the router that takes all requests away from `hidden`, if any.
    pub fn hiding(&self, hidden: &Matcher<'_>) -> Option<&Matcher<'t>> {
        let rivals = self.0.get(&hidden.host).into_iter().chain(self.0.get("")).flatten();
        rivals.filter(|rival| rival.hides(hidden)).max_by_key(|rival| rival.priority)
    }
}

fn matchers(service: &Service, defaults: Defaults) -> Vec<Matcher<'_>> {
    let Some(spec) = &service.spec else { return Vec::new() };
    let is_skipped = https::is_disabled(spec)
        || defaults.needs_enable && labels::text(spec, "traefik.enable").is_none()
        || autoscale::replicas(spec) == Some(0);
    if is_skipped {
        return Vec::new();
    }

    let options = BTreeMap::from_iter(https::router_labels(spec));
    let mut all = Vec::new();
    for (key, rule) in &options {
        let Some(router) = key.strip_suffix(".rule") else { continue };
        let option = |name: &str| options.get(&format!("{router}.{name}")).map(|text| text.trim());
        let listed = option("entrypoints").unwrap_or_default().split(',').map(str::trim);
        let entry_points =
            BTreeSet::from_iter(listed.filter(|name| !name.is_empty()).map(str::to_owned));

        let tls_options = format!("{router}.tls.");
        let has_tls = option("tls").is_some_and(|text| labels::boolean(text) != Ok(false))
            || options.keys().any(|key| key.starts_with(&tls_options))
            || defaults.has_tls_entry_point
                && (entry_points.is_empty() || is_secure(&entry_points));

        // Without an explicit priority, Traefik uses the length of the rule.
        let given = option("priority").and_then(|text| text.parse::<i64>().ok());
        let given = given.filter(|priority| *priority != 0);
        for alternative in alternatives(rule).unwrap_or_default() {
            all.push(Matcher {
                service,
                router: Some(router.to_owned()),
                host: alternative.host.unwrap_or_default().to_ascii_lowercase(),
                path: plain_path(alternative.path),
                priority: given.unwrap_or_else(|| rule.len().try_into().unwrap_or(i64::MAX)),
                has_explicit_priority: given.is_some(),
                is_partial: alternative.is_partial,
                has_tls,
                entry_points: entry_points.clone(),
            });
        }
    }
    all
}

fn is_secure(entry_points: &BTreeSet<String>) -> bool {
    SECURE_ENTRY_POINTS.iter().any(|name| entry_points.contains(*name))
}

/// Normalizes `/` to the empty path. Every path begins with a slash, so the two match the same
/// requests.
fn plain_path(path: &str) -> String {
    if path == "/" { String::new() } else { path.to_owned() }
}
