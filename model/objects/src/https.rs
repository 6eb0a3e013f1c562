//! The host names of a service, and what makes a service a proxy.

use std::{collections::BTreeSet, path::Path};

use skep_input::InvalidValue;
use skep_proto::swarmkit::{ServiceSpec, TaskSpec, mount::Type, port_config::Protocol};

use crate::{labels, quote::shown, settings::ServiceSettings, traefik_rule, volumes::mounts};

/// The folder with the proxy's file. Each service that mounts it is a proxy.
pub const PROXY_FOLDER: &str = "/var/lib/skep/proxy";
/// The daemon answers challenges at this address, in the network namespace of each proxy.
pub const CHALLENGE_ADDRESS: &str = "127.0.0.1:8402";
/// The path of challenges, without the token (RFC 8555, 8.3).
pub const CHALLENGE_PATH: &str = "/.well-known/acme-challenge/";
/// The most names of a service or a certificate; Let's Encrypt allows the same.
pub const NAMES_MAX: usize = 100;
const DEFAULT_PORT: u16 = 80;
const NAME_BYTES_MAX: usize = 253;
const DNS_LABEL_BYTES_MAX: usize = 63;
const PATH_BYTES_MAX: usize = 200;

/// One entry of the label `skep.https`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Site {
    /// A valid host name in lower case.
    pub name: String,
    port: Option<u16>,
}

impl Site {
    /// The container's port: that of the label, else the only published one, else 80.
    pub fn port(&self, spec: &ServiceSpec) -> u16 {
        let ports = spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
        let targets = BTreeSet::from_iter(
            ports.filter(|port| port.protocol() == Protocol::Tcp).map(|port| port.target_port),
        );
        let only =
            targets.first().filter(|_| targets.len() == 1).and_then(|port| (*port).try_into().ok());
        self.port.or(only).unwrap_or(DEFAULT_PORT)
    }
}

/// Checks a host name, and returns it in lower case. It is then safe in any file or URL.
pub fn host_name(text: &str) -> Result<String, InvalidValue> {
    let name = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
    let is_label = |label: &str| {
        (1..=DNS_LABEL_BYTES_MAX).contains(&label.len())
            && label.trim_matches('-') == label
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    let has_domain =
        name.rsplit_once('.').is_some_and(|(_, last)| last.starts_with(char::is_alphabetic));
    let advice = if name.contains('*') {
        "write each name; an imported wildcard certificate is used for those that it covers"
    } else if !name.is_ascii() {
        "write it in its ASCII form, which begins with xn--"
    } else if name.len() <= NAME_BYTES_MAX && has_domain && name.split('.').all(is_label) {
        return Ok(name);
    } else {
        "write one such as shop.example.org, without https:// and without a path"
    };
    Err(InvalidValue::new(format!("{} is not a valid host name; {advice}", shown(text))))
}

pub(crate) fn parse_sites(text: &str) -> Result<Vec<Site>, InvalidValue> {
    let mut sites: Vec<Site> = Vec::new();
    for word in text.split([',', ' ', '\t', '\r', '\n']).filter(|word| !word.is_empty()) {
        let site = parse_site(word)?;
        if sites.iter().any(|other| other.name == site.name) {
            return Err(InvalidValue::new(format!("write {} only once", site.name)));
        }
        if sites.len() == NAMES_MAX {
            return Err(InvalidValue::new(format!("write at most {NAMES_MAX} names")));
        }
        sites.push(site);
    }
    if sites.is_empty() {
        return Err(InvalidValue::new("write a host name such as shop.example.org"));
    }
    Ok(sites)
}

fn parse_site(word: &str) -> Result<Site, InvalidValue> {
    let Some((name, port)) = word.split_once(':').filter(|_| !word.contains('/')) else {
        return Ok(Site { name: host_name(word)?, port: None });
    };
    let Ok(port @ 1..) = port.parse::<u16>() else {
        return Err(InvalidValue::new("write the container's port as in shop.example.org:8080"));
    };
    Ok(Site { name: host_name(name)?, port: Some(port) })
}

/// The entries of the label; none if it is invalid.
pub fn sites(spec: &ServiceSpec) -> Vec<Site> {
    labels::text(spec, labels::HTTPS).and_then(|text| parse_sites(text).ok()).unwrap_or_default()
}

/// Reads the label `skep.https-check`; `None` for `off`. A path is then safe in a request.
pub fn check_path(text: &str) -> Result<Option<String>, InvalidValue> {
    if text.eq_ignore_ascii_case("off") || labels::boolean(text) == Ok(false) {
        return Ok(None);
    }
    let is_plain = text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'#');
    if text.starts_with('/') && is_plain && text.len() <= PATH_BYTES_MAX {
        return Ok(Some(text.to_owned()));
    }
    Err(InvalidValue::new(format!(
        "write off, or a path such as /health with up to {PATH_BYTES_MAX} ASCII characters, \
         without spaces and '#'"
    )))
}

/// The path that the swarm requests from the service's names; `None` if that is turned off.
pub fn checked_path(spec: &ServiceSpec) -> Option<String> {
    ServiceSettings::of(spec).https_check.get().unwrap_or_else(|| Some("/".to_owned()))
}

/// Whether Skep routes requests to the service. A second route beside the service's own routers
/// would bypass their middlewares, such as a password.
pub fn is_routed(spec: &ServiceSpec) -> bool {
    labels::text(spec, labels::HTTPS).is_some() && router_labels(spec).next().is_none()
}

/// The names of the service's Traefik routers that ask for a certificate, each with its resolver.
pub fn resolver_names(spec: &ServiceSpec) -> Vec<(String, &str)> {
    if is_disabled(spec) {
        return Vec::new();
    }
    let options = std::collections::BTreeMap::from_iter(router_labels(spec));
    let routers = options.iter().filter_map(|(key, resolver)| {
        let rule = options.get(&format!("{}.rule", key.strip_suffix(".tls.certresolver")?))?;
        let names = traefik_rule::hosts(rule)?.into_iter().flat_map(host_name);
        Some(names.map(|name| (name, resolver.trim())))
    });
    routers.flatten().take(NAMES_MAX).collect()
}

/// The names in the rules of all Traefik routers of the service.
pub fn router_names(spec: &ServiceSpec) -> impl Iterator<Item = String> {
    let rules = router_labels(spec).filter(|(key, _)| key.ends_with(".rule"));
    rules.filter_map(|(_, rule)| traefik_rule::hosts(rule)).flatten().flat_map(host_name)
}

/// The names of which the service's Traefik routers take all requests, whatever their path.
pub fn plain_router_names(spec: &ServiceSpec) -> Vec<String> {
    let rules = router_labels(spec)
        .filter(|(key, rule)| key.ends_with(".rule") && !rule.contains("&&") && !is_disabled(spec));
    let hosts = rules.filter_map(|(_, rule)| traefik_rule::hosts(rule)).flatten();
    hosts.flat_map(host_name).take(NAMES_MAX).collect()
}

fn is_disabled(spec: &ServiceSpec) -> bool {
    labels::text(spec, "traefik.enable").map(labels::boolean) == Some(Ok(false))
}

/// The labels of HTTP routers, with keys such as `web.rule`. Traefik reads them without case.
fn router_labels(spec: &ServiceSpec) -> impl Iterator<Item = (String, &str)> {
    const PREFIX: &str = "traefik.http.routers.";
    spec.annotations.iter().flat_map(|annotations| &annotations.labels).filter_map(
        |(key, value)| {
            let (start, rest) = key.split_at_checked(PREFIX.len())?;
            start.eq_ignore_ascii_case(PREFIX).then(|| (rest.to_ascii_lowercase(), value.as_str()))
        },
    )
}

/// Whether tasks of this spec are proxies.
pub fn is_proxy(spec: Option<&TaskSpec>) -> bool {
    mounts(spec).iter().any(|mount| {
        mount.r#type() == Type::Bind && Path::new(&mount.source) == Path::new(PROXY_FOLDER)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_read_as_people_write_them() {
        let sites = parse_sites("Shop.Example.org., api.example.org:8080\r\n").unwrap();
        let read = sites.iter().map(|site| (&*site.name, site.port(&ServiceSpec::default())));
        assert_eq!(Vec::from_iter(read), [("shop.example.org", 80), ("api.example.org", 8080)]);
    }

    #[test]
    fn the_path_of_a_check_stays_a_path() {
        assert_eq!(check_path("/up?full=1"), Ok(Some("/up?full=1".into())));
        assert_eq!(check_path("Off"), Ok(None));
        for text in ["", "up", "http://a.org/", "/a b", "/a\r\nHost: b", "/ä", "/a#b"] {
            assert!(check_path(text).is_err(), "{text}");
        }
    }

    #[test]
    fn only_host_names_are_accepted() {
        for (text, advice) in [
            ("true", "such as shop"),
            (",", "such as shop"),
            ("https://a.org", "without https://"),
            ("a.org/api", "without a path"),
            ("192.0.2.1", "not a valid"),
            ("127.0x1", "not a valid"),
            ("a..org", "not a valid"),
            ("a.org`)||Host(`b.org", "not a valid"),
            ("{{env}}.org", "not a valid"),
            ("*.a.org", "wildcard"),
            ("bücher.de", "xn--"),
            ("a.org:0", "port"),
            ("a.org,A.org:81", "only once"),
        ] {
            assert!(parse_sites(text).unwrap_err().to_string().contains(advice), "{text}");
        }
    }
}
