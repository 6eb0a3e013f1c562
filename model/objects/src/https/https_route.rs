//! The options of Skep's route to a service, and the names and paths that the service takes.

use std::collections::BTreeSet;

use ipnet::IpNet;
use skep_input::InvalidValue;
use skep_proto::swarmkit::{PortConfig, ServiceSpec, port_config::Protocol};

use crate::{
    https::{self, NAMES_MAX, host_name, proxy, words},
    labels::{self, InvalidLabel},
    network::local_ports::{self, LocalPort},
    quote::{bare, shown},
    settings::{self, ServiceSettings},
};

/// The list is in the file of each proxy.
const ADDRESSES_MAX: usize = 200;
/// The labels that keep visitors out.
pub const PROTECTIONS: [&str; 2] = [labels::HTTPS_PASSWORD, labels::HTTPS_ALLOW];
/// A label with so few edits from one of them was meant to be it.
const TYPOS_MAX: usize = 3;
const OTHER_OPTIONS: [&str; 4] =
    [labels::HTTPS_STRIP, labels::HTTPS_REDIRECT, labels::HTTPS_STICKY, labels::HTTPS_BACKEND];
/// With such a label, Traefik routes to the service by itself, if need be with its default rule.
const TRAEFIK_ROUTES: [&str; 3] =
    ["traefik.http.routers.", "traefik.http.services.", "traefik.tcp."];

/// The protocol between the proxy and the containers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Backend {
    /// HTTP/1.1.
    #[default]
    Http,
    /// HTTP/2 without TLS.
    H2c,
}

/// One entry of the label `skep.https-redirect`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Redirect {
    /// A valid host name in lower case.
    pub from: String,
    /// A valid host name in lower case.
    pub to: String,
}

/// The options of a service's route. They apply to each entry of `skep.https`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RouteOptions {
    /// Whether the entry's path is removed from requests.
    pub strips_path: bool,
    /// The name of the secret with the users.
    pub password: Option<String>,
    /// The addresses that may connect; empty for all.
    pub allowed: Vec<IpNet>,
    /// Whether a cookie keeps each visitor at one task.
    pub is_sticky: bool,
    /// The protocol of the containers.
    pub backend: Backend,
}

/// A name or a path of it, whose requests a service asks for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Claim {
    /// A valid host name in lower case.
    pub name: String,
    /// The claimed path, or empty if the whole host name is claimed.
    pub path: String,
}

impl Claim {
    /// Returns whether the claim is for the host `name`, and `path` is the claimed path or below
    /// it. A query may follow the path.
    pub fn covers(&self, name: &str, path: &str) -> bool {
        let rest = path.strip_prefix(&self.path).filter(|_| self.name == name);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '?']))
    }
}

impl From<https::Site> for Claim {
    fn from(site: https::Site) -> Claim {
        Claim { name: site.name, path: site.path }
    }
}

impl std::fmt::Display for Claim {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}{}", self.name, self.path)
    }
}

impl ServiceSettings<'_> {
    /// Fails if an option is invalid, or if Traefik's own labels would bypass it.
    pub fn route_options(&self) -> Result<RouteOptions, InvalidLabel> {
        let options = RouteOptions {
            strips_path: self.https_strip.checked()?.unwrap_or_default(),
            password: self.https_password.checked()?,
            allowed: self.https_allow.checked()?.unwrap_or_default(),
            is_sticky: self.https_sticky.checked()?.unwrap_or_default(),
            backend: self.https_backend.checked()?.unwrap_or_default(),
        };
        check_traefik_labels(self.spec)?;
        let redirects = self.https_redirect.checked()?.unwrap_or_default();
        let Some(sites) = self.https.checked()? else { return Ok(options) };
        check_misplaced_protection(self.spec)?;
        if options.strips_path && sites.iter().all(|site| site.path.is_empty()) {
            let why = "skep.https has no path; write one as in example.org/api";
            return Err(self.https_strip.invalid(why));
        }
        for Redirect { from, .. } in &redirects {
            if sites.iter().any(|site| site.name == *from && site.path.is_empty()) {
                let why = format!("remove {from} from skep.https; it still gets a certificate");
                return Err(self.https_redirect.invalid(why));
            }
        }
        Ok(options)
    }
}

fn check_traefik_labels(spec: &ServiceSpec) -> Result<(), InvalidLabel> {
    let is_set = |label: &&'static str| labels::text(spec, label).is_some();
    let (label, starts) = match PROTECTIONS.into_iter().find(is_set) {
        Some(label) => (label, &TRAEFIK_ROUTES[..]),
        None => match OTHER_OPTIONS.into_iter().find(is_set) {
            Some(label) => (label, &TRAEFIK_ROUTES[..1]),
            None => return Ok(()),
        },
    };
    let mut keys = spec.annotations.iter().flat_map(|annotations| annotations.labels.keys());
    let is_route =
        |key: &&String| starts.iter().any(|start| key.to_ascii_lowercase().starts_with(start));
    keys.find(is_route).map_or(Ok(()), |key| {
        let key = bare(key);
        let why = format!("it does not apply to a route of Traefik's labels; remove it or {key}");
        Err(InvalidLabel::new(label, why))
    })
}

/// Other unknown labels get a warning. Here the mistake would open the site to everybody.
fn check_misplaced_protection(spec: &ServiceSpec) -> Result<(), InvalidLabel> {
    let container = spec.container().map(|container| &container.labels);
    for label in PROTECTIONS.into_iter().filter(|label| labels::text(spec, label).is_none()) {
        let is_similar = |key: &&String| {
            key.starts_with(label)
                || label.strip_prefix("skep.") == Some(key.as_str())
                || key.len().abs_diff(label.len()) <= TYPOS_MAX
                    && strsim::damerau_levenshtein(&key.to_lowercase(), label) <= TYPOS_MAX
        };
        if container.is_some_and(|all| all.keys().any(|key| is_similar(&key))) {
            let why = "set it on the service (deploy.labels), not on the container";
            return Err(InvalidLabel::new(label, why));
        }
        let is_misspelled = |key: &&String| is_similar(key) && settings::find(key).is_none();
        let mut keys = spec.annotations.iter().flat_map(|annotations| annotations.labels.keys());
        if let Some(key) = keys.find(is_misspelled) {
            let why = format!("it is misspelled as {}; correct or remove that", shown(key));
            return Err(InvalidLabel::new(label, why));
        }
    }
    Ok(())
}

/// Returns the routes that a service claims: the entries of `skep.https`, and the redirected names.
pub fn claims(spec: &ServiceSpec) -> Vec<Claim> {
    let redirected =
        redirects(spec).into_iter().map(|entry| Claim { name: entry.from, path: String::new() });
    https::sites(spec).into_iter().map(Claim::from).chain(redirected).collect()
}

/// Returns the entries of the redirect label, or none if it is invalid or `skep.https` is not set.
pub fn redirects(spec: &ServiceSpec) -> Vec<Redirect> {
    let text = labels::text(spec, labels::HTTPS).and(labels::text(spec, labels::HTTPS_REDIRECT));
    text.and_then(|text| parse_redirects(text).ok()).unwrap_or_default()
}

/// Whether a password or a list of addresses keeps visitors out.
pub fn is_protected(spec: &ServiceSpec) -> bool {
    PROTECTIONS.iter().any(|label| labels::text(spec, label).is_some())
}

/// Keeps the current password and allowed addresses in an earlier spec. A failed revision must not
/// open the site, or bring a revoked password back. Traefik's own routers keep their middlewares.
pub fn keep_protection(current: &ServiceSpec, restored: &mut ServiceSpec) {
    if !is_protected(current) || labels::text(restored, labels::HTTPS).is_none() {
        return;
    }
    let mut kept = restored.clone();
    for label in PROTECTIONS {
        if let Some(value) = labels::text(current, label) {
            let all = &mut kept.annotations.get_or_insert_default().labels;
            all.insert(label.to_owned(), value.to_owned());
        }
    }
    if check_traefik_labels(&kept).is_ok() {
        *restored = kept;
    }
}

/// Whether visitors that a proxy lets in under `old` may be kept out under `new`.
pub fn restricts_access(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    let is_changed = |label: &&str| {
        labels::text(new, label).is_some_and(|value| labels::text(old, label) != Some(value))
    };
    https::is_routed(old) && PROTECTIONS.iter().any(is_changed)
}

/// Returns a warning if the change from `old` to `new` removes a protection from a site.
pub fn removed_protection(old: &ServiceSpec, new: &ServiceSpec) -> Option<String> {
    let is_removed =
        |label: &&str| labels::text(old, label).is_some() && labels::text(new, label).is_none();
    let label = PROTECTIONS.into_iter().find(is_removed)?;
    let claim = Claim::from(https::sites(new).into_iter().next()?);
    let who = if is_protected(new) { "more visitors" } else { "everybody" };
    Some(format!("this removes the label {label}, so Skep opens {claim} to {who}"))
}

/// Returns the container ports of a protected service's sites that it also publishes. Visitors
/// would pass no check there.
pub fn open_ports(spec: &ServiceSpec) -> BTreeSet<u32> {
    let allowed = ServiceSettings::of(spec).https_allow.get().unwrap_or_default();
    let is_open_to_all = allowed.iter().any(|network| network.prefix_len() == 0);
    if !is_protected(spec) || is_open_to_all && password_secret(spec).is_none() {
        return BTreeSet::new();
    }
    let published = spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
    let published = published.filter(|port| port.protocol() == Protocol::Tcp);
    let local = local_ports::of(spec).into_iter().filter(is_reachable);
    let local = local.map(|port| u32::from(port.target));
    let targets = BTreeSet::from_iter(published.map(|port| port.target_port).chain(local));
    let of_sites = https::sites(spec).into_iter().map(|site| u32::from(site.port(spec)));
    of_sites.filter(|port| targets.contains(port)).collect()
}

/// Whether other machines can send requests to a port on one address.
fn is_reachable(port: &LocalPort) -> bool {
    !port.is_udp && !port.is_on_loopback()
}

/// Stops publishing those ports, and writes each site's port into `skep.https`. With `current`, a
/// port that is open already stays: closing it would restart the service in any update.
pub fn close_ports(current: Option<&ServiceSpec>, spec: &mut ServiceSpec) {
    let closed = &open_ports(spec) - &current.map(open_ports).unwrap_or_default();
    if closed.is_empty() {
        return;
    }

    let with_port = |site: https::Site| format!("{}:{}{}", site.name, site.port(spec), site.path);
    let label = Vec::from_iter(https::sites(spec).into_iter().map(with_port)).join(",");
    spec.annotations.get_or_insert_default().labels.insert(labels::HTTPS.to_owned(), label);
    if let Some(endpoint) = &mut spec.endpoint {
        let is_closed = |port: &PortConfig| {
            port.protocol() == Protocol::Tcp && closed.contains(&port.target_port)
        };
        endpoint.ports.retain(|port| !is_closed(port));
    }
    let mut local = local_ports::of(spec);
    local.retain(|port| !(is_reachable(port) && closed.contains(&port.target.into())));
    local_ports::set(spec, &local);
}

/// Returns the name of the secret that lists the users who may visit the service's sites.
pub fn password_secret(spec: &ServiceSpec) -> Option<&str> {
    labels::text(spec, labels::HTTPS_PASSWORD)
}

/// Replaces the name of that secret.
pub fn set_password_secret(spec: &mut ServiceSpec, name: &str) {
    let all = &mut spec.annotations.get_or_insert_default().labels;
    all.insert(labels::HTTPS_PASSWORD.to_owned(), name.to_owned());
}

/// Validates the name of a secret. The error does not repeat the text, which may be a password.
pub(crate) fn parse_secret_name(text: &str) -> Result<String, InvalidValue> {
    let is_name = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    if text.is_empty() || !is_name {
        return Err(InvalidValue::new("write the name of a secret with lines from 'htpasswd -nB'"));
    }
    Ok(text.to_owned())
}

pub(crate) fn parse_redirects(text: &str) -> Result<Vec<Redirect>, InvalidValue> {
    let form = || InvalidValue::new("write FROM=TO, such as www.example.org=example.org");
    let mut all: Vec<Redirect> = Vec::new();
    for word in words(text) {
        let (from, to) = word.split_once('=').ok_or_else(form)?;
        let redirect = Redirect { from: host_name(from)?, to: host_name(to)? };
        if all.iter().any(|other| other.from == redirect.from) {
            return Err(InvalidValue::new(format!("redirect {} only once", redirect.from)));
        }
        if all.len() == NAMES_MAX {
            return Err(InvalidValue::new(format!("write at most {NAMES_MAX} redirects")));
        }
        all.push(redirect);
    }
    if let Some(again) = all.iter().find(|first| all.iter().any(|next| next.from == first.to)) {
        let why = format!("{} is redirected too; write the final name", again.to);
        return Err(InvalidValue::new(why));
    }
    if all.is_empty() { Err(form()) } else { Ok(all) }
}

pub(crate) fn parse_allowed(text: &str) -> Result<Vec<IpNet>, InvalidValue> {
    const FORM: &str = "write addresses or networks, such as 192.0.2.7, 2001:db8::/32";
    let network = |word: &str| {
        let network = proxy::network(word).ok_or_else(|| {
            InvalidValue::new(format!("{} is not an address; {FORM}", shown(word)))
        })?;
        // A typo such as /2 for /32 would let a quarter of the internet in.
        match word.parse::<IpNet>() {
            Ok(written) if written != network => Err(InvalidValue::new(format!(
                "{written} is unclear; write {} for the address, or {network} for the network",
                written.addr()
            ))),
            _ => Ok(network),
        }
    };
    let all = words(text).map(network).collect::<Result<Vec<_>, InvalidValue>>()?;
    match all.len() {
        0 => Err(InvalidValue::new(FORM)),
        1..=ADDRESSES_MAX => Ok(all),
        _ => Err(InvalidValue::new(format!("write at most {ADDRESSES_MAX} entries"))),
    }
}

pub(crate) fn parse_backend(text: &str) -> Result<Backend, InvalidValue> {
    match text.to_ascii_lowercase().as_str() {
        "http" => Ok(Backend::Http),
        "h2c" => Ok(Backend::H2c),
        _ => Err(InvalidValue::new("write http, or h2c for HTTP/2 without TLS, as gRPC uses it")),
    }
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{Annotations, task_spec::Runtime};

    use super::*;

    /// Builds a spec from `KEY=VALUE` labels that are separated by `;`.
    fn spec(text: &str) -> ServiceSpec {
        let pairs = text.split(';').filter_map(|label| label.split_once('='));
        let labels = pairs.map(|(key, value)| (key.into(), value.into())).collect();
        let annotations = Some(Annotations { labels, ..Default::default() });
        ServiceSpec { annotations, ..Default::default() }
    }

    #[test]
    fn options_are_read_as_people_write_them() {
        let spec = spec(
            "skep.https=a.org/api;skep.https-strip=yes;skep.https-backend=H2C;\
             skep.https-allow=10.0.0.0/8, 2001:db8::1\r\n;skep.https-redirect=WWW.a.org.=a.org",
        );
        let options = ServiceSettings::of(&spec).route_options().unwrap();
        let allowed = Vec::from_iter(options.allowed.iter().map(IpNet::to_string));
        assert_eq!(allowed, ["10.0.0.0/8", "2001:db8::1/128"]);
        assert_eq!((options.strips_path, options.backend), (true, Backend::H2c));
        let claimed = Vec::from_iter(claims(&spec).iter().map(Claim::to_string));
        assert_eq!(claimed, ["a.org/api", "www.a.org"]);
    }

    #[test]
    fn a_wrong_option_is_refused() {
        for (labels, advice) in [
            ("skep.https-strip=true", "has no path"),
            ("skep.https-redirect=www.a.org", "FROM=TO"),
            ("skep.https-redirect=", "FROM=TO"),
            ("skep.https-redirect=b.org=https://a.org", "without https://"),
            ("skep.https-redirect=b.org=a.org${1}", "not a valid host name"),
            ("skep.https-redirect=b.org=b.org", "final name"),
            ("skep.https-redirect=b.org=c.org,c.org=b.org", "final name"),
            ("skep.https-redirect=b.org=a.org,b.org=c.org", "only once"),
            ("skep.https-redirect=a.org=b.org", "remove a.org from skep.https"),
            ("skep.https-password=", "name of a secret"),
            ("skep.https-password=ann:hunter2", "name of a secret"),
            ("skep.https-allow=", "write addresses"),
            ("skep.https-allow=10.0.0.0/33", "not an address"),
            ("skep.https-allow=office.example.org", "not an address"),
            ("skep.https-allow=192.0.2.7/2", "write 192.0.2.7 for the address"),
            ("skep.https-pasword=hunter2", "misspelled"),
            ("sekp.https_password=a", "misspelled"),
            ("skep.https-allowlist=::1", "misspelled"),
            ("https-password=a", "misspelled"),
            ("skep.https-backend=https", "h2c"),
            ("skep.https-sticky=true;traefik.http.routers.a.rule=x", "does not apply"),
            ("skep.https-password=a;Traefik.HTTP.routers.a.rule=x", "does not apply"),
            ("skep.https-allow=::1;traefik.http.services.a.loadbalancer=x", "does not apply"),
        ] {
            let spec = spec(&format!("skep.https=a.org;{labels}"));
            let text = ServiceSettings::of(&spec).validate().unwrap_err().to_string();
            assert!(text.contains(advice) && !text.contains("hunter2"), "{labels}: {text}");
        }
    }

    #[test]
    fn only_an_update_removes_a_protection_and_it_says_so() {
        use skep_proto::skep::SpecChange::{Revert, Rollback, Update};

        use crate::service::spec_change::stored_spec;

        let open = spec("skep.https=a.org");
        let closed = spec("skep.https=a.org;skep.https-password=new;skep.https-allow=::1");
        let with_router = spec("skep.https=a.org;traefik.http.routers.a.rule=x");
        for change in [Rollback, Revert] {
            assert_eq!(stored_spec(&closed, &open, change), closed);
            assert_eq!(stored_spec(&closed, &with_router, change), with_router);
            let earlier = spec("skep.https=a.org;skep.https-password=old");
            assert_eq!(password_secret(&stored_spec(&closed, &earlier, change)), Some("new"));
            assert_eq!(stored_spec(&open, &earlier, change), earlier);
        }
        assert_eq!(stored_spec(&closed, &open, Update), open);
        assert!(removed_protection(&closed, &open).unwrap().ends_with("a.org to everybody"));
        assert_eq!(removed_protection(&closed, &spec("")), None);
        assert!(restricts_access(&open, &closed) && !restricts_access(&closed, &closed));
        assert!(!restricts_access(&closed, &open) && !restricts_access(&spec(""), &closed));
    }

    #[test]
    fn a_claim_covers_only_its_name_and_whole_segments_of_its_path() {
        let claim = Claim { name: "b.org".into(), path: "/api".into() };
        for path in ["/api", "/api/a", "/api?a"] {
            assert!(claim.covers("b.org", path), "{path}");
        }
        for (name, path) in
            [("b.org", "/api2"), ("b.org", "/"), ("a.org", "/api"), ("c.org", "/api")]
        {
            assert!(!claim.covers(name, path), "{name}{path}");
        }
    }

    #[test]
    fn a_protection_on_the_container_is_refused() {
        use skep_proto::swarmkit::{ContainerSpec, TaskSpec};

        for (label, is_valid) in
            [("team", true), (labels::HTTPS_PASSWORD, false), (labels::HTTPS_ALLOW, false)]
        {
            let labels = [(label.into(), "a".into())].into();
            let runtime = Some(Runtime::Container(ContainerSpec { labels, ..Default::default() }));
            let task = Some(TaskSpec { runtime, ..Default::default() }.into());
            let spec = ServiceSpec { task, ..spec("skep.https=a.org") };
            assert_eq!(ServiceSettings::of(&spec).route_options().is_ok(), is_valid, "{label}");
        }
    }

    #[test]
    fn a_warning_names_the_protection_that_is_removed() {
        let with = |labels: &str| spec(&format!("skep.https=a.org;{labels}"));
        for (kept, who) in [("", "everybody"), ("skep.https-password=a", "more visitors")] {
            let warning =
                removed_protection(&with(&format!("skep.https-allow=::1;{kept}")), &with(kept))
                    .unwrap();
            assert!(warning.contains(labels::HTTPS_ALLOW) && warning.ends_with(who), "{warning}");
        }
    }
}
