//! The host names of a service, and what makes a service a proxy.

pub mod htpasswd;
pub mod https_route;
pub mod project_networks;
pub mod proxy;
pub mod traefik_options;
pub mod traefik_rule;
pub mod traefik_tls;

use std::{collections::BTreeSet, path::Path, time::Duration};

use skep_input::InvalidValue;
use skep_proto::swarmkit::{ServiceSpec, TaskSpec, mount::Type, port_config::Protocol};

use crate::{labels, quote::shown, settings::ServiceSettings, volumes::mounts};

/// The folder with the proxy's file. Each service that mounts it is a proxy.
pub const PROXY_FOLDER: &str = "/var/lib/skep/proxy";
/// The daemon answers challenges at this address, in the network namespace of each proxy.
pub const CHALLENGE_ADDRESS: &str = "127.0.0.1:8402";
/// The path of challenges, without the token (RFC 8555, 8.3).
pub const CHALLENGE_PATH: &str = "/.well-known/acme-challenge/";
/// The name in the certificate with which a dashboard answers the proxies.
pub const DASHBOARD_SERVER_NAME: &str = "dashboard.skep.invalid";
/// The most names of a service or a certificate; Let's Encrypt allows the same.
pub const NAMES_MAX: usize = 100;
/// A node reports the failure of a site when all requests for this long have failed. That is longer
/// than one request can take.
pub const SITE_CONFIRMATION_DELAY: Duration = Duration::from_secs(12);
const DEFAULT_PORT: u16 = 80;
const NAME_BYTES_MAX: usize = 253;
const DNS_LABEL_BYTES_MAX: usize = 63;
const PATH_BYTES_MAX: usize = 200;
/// Each one raises the priority of a route, which must stay below that of users' routers.
const PATH_SEGMENTS_MAX: usize = 8;

/// One entry of the label `skep.https`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Site {
    /// A valid host name in lower case.
    pub name: String,
    /// Such as `/api`, without a slash at its end; empty for the whole name. It is safe in a rule.
    pub path: String,
    port: Option<u16>,
}

impl Site {
    /// Whether the label names the container's port.
    pub fn has_port(&self) -> bool {
        self.port.is_some()
    }

    /// Returns the container port of the site: the one in the label, else the only published one,
    /// else 80.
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
        "write each name; a wildcard certificate is used for those that it covers"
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
    for word in words(text) {
        let site = parse_site(word)?;
        if sites.iter().any(|other| other.name == site.name && other.path == site.path) {
            return Err(InvalidValue::new(format!("write {}{} only once", site.name, site.path)));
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

/// Splits the value of a list label at commas and white space.
pub(crate) fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split([',', ' ', '\t', '\r', '\n']).filter(|word| !word.is_empty())
}

fn parse_site(word: &str) -> Result<Site, InvalidValue> {
    if word.contains("://") {
        return Err(InvalidValue::new(format!("write {} without https://", shown(word))));
    }
    let (authority, path) = word.split_at(word.find('/').unwrap_or(word.len()));
    let (name, port) = match authority.split_once(':') {
        None => (authority, None),
        Some((name, port)) => {
            let Ok(port @ 1..) = port.parse::<u16>() else {
                let advice = "write the container's port as in shop.example.org:8080";
                return Err(InvalidValue::new(advice));
            };
            (name, Some(port))
        }
    };
    Ok(Site { name: host_name(name)?, path: parse_path(path)?, port })
}

fn parse_path(text: &str) -> Result<String, InvalidValue> {
    let path = text.strip_suffix('/').unwrap_or(text);
    let segments = Vec::from_iter(path.split('/').skip(1));
    let is_plain = |segment: &&str| {
        !["", ".", ".."].contains(segment)
            && segment.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte))
    };
    let advice = if path.contains(':') {
        "write the port before it, as in example.org:8080/api".to_owned()
    } else if !segments.iter().all(is_plain) {
        "write one such as /api with letters, digits and -._~; it includes all paths below it"
            .to_owned()
    } else if segments.len() > PATH_SEGMENTS_MAX || path.len() > PATH_BYTES_MAX {
        format!("write at most {PATH_SEGMENTS_MAX} segments and {PATH_BYTES_MAX} characters")
    } else {
        return Ok(path.to_owned());
    };
    Err(InvalidValue::new(format!("{} is not a valid path; {advice}", shown(text))))
}

/// Formats the label as `skep.https=VALUE`, with `port` added to each entry that has none.
pub fn label_with_port(spec: &ServiceSpec, port: u16) -> String {
    let entry = |site: Site| format!("{}:{}{}", site.name, site.port.unwrap_or(port), site.path);
    format!("{}={}", labels::HTTPS, Vec::from_iter(sites(spec).into_iter().map(entry)).join(","))
}

/// Returns the entries of the `skep.https` label, or none if it is invalid.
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

/// Returns the path that the swarm requests to check the service's sites, or `None` if the check is
/// turned off.
pub fn checked_path(spec: &ServiceSpec) -> Option<String> {
    ServiceSettings::of(spec).https_check.get().unwrap_or_else(|| Some("/".to_owned()))
}

/// Whether Skep routes requests to the service. A second route beside the service's own routers
/// would bypass their middlewares, such as a password.
pub fn is_routed(spec: &ServiceSpec) -> bool {
    labels::text(spec, labels::HTTPS).is_some() && router_labels(spec).next().is_none()
}

/// Returns the host names in the rules of all Traefik routers of the service.
pub fn router_names(spec: &ServiceSpec) -> impl Iterator<Item = String> {
    let rules = router_labels(spec).filter(|(key, _)| key.ends_with(".rule"));
    rules.filter_map(|(_, rule)| traefik_rule::hosts(rule)).flatten().flat_map(host_name)
}

/// Returns the host names for which the service's Traefik routers take all requests, whatever their
/// path.
pub fn plain_router_names(spec: &ServiceSpec) -> Vec<String> {
    let rules = router_labels(spec)
        .filter(|(key, rule)| key.ends_with(".rule") && !rule.contains("&&") && !is_disabled(spec));
    let hosts = rules.filter_map(|(_, rule)| traefik_rule::hosts(rule)).flatten();
    hosts.flat_map(host_name).take(NAMES_MAX).collect()
}

/// Whether Traefik is told to ignore the service.
pub fn is_disabled(spec: &ServiceSpec) -> bool {
    labels::text(spec, "traefik.enable").map(labels::boolean) == Some(Ok(false))
}

/// Returns the labels of Traefik HTTP routers, with keys such as `web.rule`. The keys are in lower
/// case, because Traefik ignores their case.
pub fn router_labels(spec: &ServiceSpec) -> impl Iterator<Item = (String, &str)> {
    const PREFIX: &str = "traefik.http.routers.";
    spec.annotations.iter().flat_map(|annotations| &annotations.labels).filter_map(
        |(key, value)| {
            let (start, rest) = key.split_at_checked(PREFIX.len())?;
            start.eq_ignore_ascii_case(PREFIX).then(|| (rest.to_ascii_lowercase(), value.as_str()))
        },
    )
}

/// Returns whether tasks of this spec are HTTPS proxies, which are recognized by a bind mount of
/// the proxy folder.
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
    fn a_name_can_have_several_paths() {
        let sites = parse_sites("a.org/ a.org:81/API/v1/ a.org/.well-known/matrix").unwrap();
        let read = sites.iter().map(|site| (&*site.path, site.port));
        assert_eq!(
            Vec::from_iter(read),
            [("", None), ("/API/v1", Some(81)), ("/.well-known/matrix", None)]
        );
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
            ("/api", "not a valid host name"),
            ("a.org/api:80", "port before it"),
            ("a.org/api/*", "all paths below"),
            ("a.org//api", "not a valid path"),
            ("a.org/a/../b", "not a valid path"),
            ("a.org/%61", "not a valid path"),
            ("a.org/a`)||Path(`", "not a valid path"),
            ("a.org/{{env}}", "not a valid path"),
            ("a.org/1/2/3/4/5/6/7/8/9", "at most 8"),
            ("a.org/api a.org:81/api/", "a.org/api only once"),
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
