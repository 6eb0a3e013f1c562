//! The names for which the routers in a service's `traefik.*` labels need a certificate.

use std::collections::BTreeMap;

use skep_proto::swarmkit::ServiceSpec;

use crate::{
    https::{self, NAMES_MAX, host_name, traefik_options::TraefikOptions, traefik_rule},
    labels,
};

const PREFIXES: [&str; 2] = ["traefik.http.routers.", "traefik.tcp.routers."];

/// A name of a router that ends TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsName {
    /// A valid host name in lower case.
    pub name: String,
    /// The certificate resolver of the router, or else that of its entry point.
    pub resolver: Option<String>,
}

#[derive(Default)]
struct Router<'s> {
    is_tcp: bool,
    /// The router's options, keyed by their names in lower case, such as `tls.certresolver`.
    options: BTreeMap<String, &'s str>,
}

/// Returns whether the service's labels define a Traefik router.
pub fn has_routers(spec: &ServiceSpec) -> bool {
    !routers(spec).is_empty()
}

/// Returns the host names of the service's routers that have TLS at one of these proxies. Wildcards
/// are left out: the names in the rule get their own certificates, unless the swarm has the
/// wildcard.
pub fn names(spec: &ServiceSpec, proxies: &[TraefikOptions]) -> Vec<TlsName> {
    if https::is_disabled(spec) {
        return Vec::new();
    }
    let is_enabled = labels::text(spec, "traefik.enable").is_some();
    let mut all = Vec::new();
    for router in routers(spec).values() {
        let resolvers = if router.has_tls_options() {
            Vec::from_iter(router.ends_tls().then(|| router.get("tls.certresolver")))
        } else {
            let readers = proxies.iter().filter(|proxy| is_enabled || proxy.reads_all_services());
            readers.flat_map(|proxy| router.inherited_resolvers(proxy)).collect()
        };
        // A resolver is greater than none.
        let Some(resolver) = resolvers.into_iter().max() else { continue };
        let named = |name| TlsName { name, resolver: resolver.map(str::to_owned) };
        all.extend(router.names().into_iter().map(named));
    }
    all.truncate(NAMES_MAX);
    all
}

/// Traefik reads the labels without case.
fn routers(spec: &ServiceSpec) -> BTreeMap<(bool, String), Router<'_>> {
    let mut routers = BTreeMap::<_, Router<'_>>::new();
    for (key, value) in spec.annotations.iter().flat_map(|annotations| &annotations.labels) {
        for (prefix, is_tcp) in PREFIXES.into_iter().zip([false, true]) {
            if let Some((start, rest)) = key.split_at_checked(prefix.len())
                && start.eq_ignore_ascii_case(prefix)
                && let Some((name, option)) = rest.to_ascii_lowercase().split_once('.')
            {
                let router = routers.entry((is_tcp, name.to_owned())).or_default();
                router.is_tcp = is_tcp;
                router.options.insert(option.to_owned(), value.trim());
            }
        }
    }
    routers
}

impl<'s> Router<'s> {
    fn get(&self, option: &str) -> Option<&'s str> {
        self.options.get(option).copied().filter(|value| !value.is_empty())
    }

    fn is(&self, option: &str, wanted: bool) -> bool {
        self.get(option).map(labels::boolean) == Some(Ok(wanted))
    }

    /// Any of them, even `tls=true` alone, replaces all those of the entry point.
    fn has_tls_options(&self) -> bool {
        self.is("tls", true) || self.options.keys().any(|option| option.starts_with("tls."))
    }

    fn ends_tls(&self) -> bool {
        !self.is("tls", false) && !self.is("tls.passthrough", true)
    }

    /// Returns the certificate resolver, if any, of each of the router's entry points that has TLS.
    /// TCP routers inherit nothing.
    fn inherited_resolvers<'p>(&self, proxy: &'p TraefikOptions) -> Vec<Option<&'p str>> {
        if self.is_tcp {
            return Vec::new();
        }
        let all = proxy.names_below("entrypoints");
        let is_default = |name: &&str| proxy.is_on(&format!("entrypoints.{name}.asdefault"));
        let has_defaults = all.iter().any(is_default);
        let is_used = |name: &&str| match self.get("entrypoints") {
            Some(list) => list.split(',').any(|listed| listed.trim().eq_ignore_ascii_case(name)),
            None => !has_defaults || is_default(name),
        };
        let options =
            all.into_iter().filter(is_used).map(|name| format!("entrypoints.{name}.http.tls"));
        options
            .filter(|tls| proxy.has(tls) && (proxy.get(tls).is_none() || proxy.is_on(tls)))
            .map(|tls| proxy.get(&format!("{tls}.certresolver")))
            .collect()
    }

    fn names(&self) -> Vec<String> {
        let rule = self.get("rule").unwrap_or_default().to_ascii_lowercase();
        let rule = rule.replace("hostsni(", "host(");
        let domains = self.options.iter().filter(|(option, _)| option.starts_with("tls.domains["));
        let listed = domains.flat_map(|(_, names)| names.split(',').map(str::trim));
        let hosts = traefik_rule::hosts(&rule).unwrap_or_default();
        let mut names = Vec::from_iter(hosts.into_iter().chain(listed).flat_map(host_name));
        names.sort_unstable();
        names.dedup();
        names
    }
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::Annotations;

    use super::*;
    use crate::https::traefik_options::tests::traefik;

    /// `labels` are separated by `;`, and lack `traefik.` at their beginning.
    fn found(proxy: &str, labels: &str) -> String {
        let pairs = labels.split(';').filter_map(|label| label.split_once('='));
        let labels = pairs.map(|(key, value)| (format!("traefik.{key}"), value.into())).collect();
        let annotations = Some(Annotations { labels, ..Default::default() });
        let all = names(&ServiceSpec { annotations, ..Default::default() }, &[traefik(proxy)]);
        let shown = |one: TlsName| format!("{}:{}", one.name, one.resolver.unwrap_or_default());
        Vec::from_iter(all.into_iter().map(shown)).join(" ")
    }

    #[test]
    fn a_router_asks_for_a_certificate_in_many_spellings() {
        let resolver = "http.routers.a.tls.certResolver=le";
        for (labels, expected) in [
            (format!("http.routers.a.rule=Host(`A.org`);{resolver}"), "a.org:le"),
            (format!("HTTP.Routers.a.Rule=HOST(`a.org`);{resolver}"), "a.org:le"),
            (format!("http.routers.a.rule=Host(`a.org`);{resolver};enable=false"), ""),
            (format!("http.routers.a.tls.domains[0].main=a.org;{resolver}"), "a.org:le"),
            (format!("http.routers.a.tls.domains[0].sans=*.a.org, b.org;{resolver}"), "b.org:le"),
            (format!("http.routers.b.rule=Host(`b.org`);{resolver}"), ""),
            ("http.routers.a.rule=Host(`a.org`);http.routers.a.tls=true".into(), "a.org:"),
            (
                "tcp.routers.a.rule=HostSNI(`a.org`);tcp.routers.a.tls.certresolver=le".into(),
                "a.org:le",
            ),
            ("tcp.routers.a.rule=HostSNI(`*`);tcp.routers.a.tls.certresolver=le".into(), ""),
            ("tcp.routers.a.rule=HostSNI(`a.org`);tcp.routers.a.tls.passthrough=true".into(), ""),
        ] {
            assert_eq!(found("--api", &labels), expected, "{labels}");
        }
    }

    #[test]
    fn a_router_without_tls_options_has_those_of_its_entry_point() {
        let both = "--entrypoints.web.address=:80 --entryPoints.safe.http.tls.certResolver=le";
        for (proxy, labels, expected) in [
            (both.to_owned(), "", "a.org:le"),
            ("TRAEFIK_ENTRYPOINTS_SAFE_HTTP_TLS_CERTRESOLVER=le".into(), "", "a.org:le"),
            (both.into(), "http.routers.a.entrypoints=web, safe", "a.org:le"),
            (both.into(), "http.routers.a.entrypoints=web", ""),
            (both.into(), "http.routers.a.tls=true", "a.org:"),
            (format!("{both} --entrypoints.web.asdefault"), "", ""),
            (format!("{both} --providers.swarm.exposedbydefault=false"), "", ""),
            (format!("{both} --providers.swarm.exposedbydefault=false"), "enable=true", "a.org:le"),
            (format!("{both} config:traefik.yml"), "", ""),
            ("--entrypoints.safe.http.tls=true".into(), "", "a.org:"),
            ("--entrypoints.safe.http.tls=false".into(), "", ""),
        ] {
            let labels = format!("http.routers.a.rule=Host(`a.org`);{labels}");
            assert_eq!(found(&proxy, &labels), expected, "{proxy} {labels}");
        }
    }
}
