//! The proxy that `skep proxy enable` deploys: its arguments, and what an older one lacks.

use std::{
    net::{IpAddr, Ipv4Addr},
    ops::RangeInclusive,
    time::Duration,
};

use ipnet::IpNet;
use skep_input::duration::{duration, duration_text};
use skep_proto::swarmkit::ServiceSpec;

use crate::{https::traefik_options::TraefikOptions, labels};

/// The name of the stack and of its network.
pub const STACK: &str = "skep-proxy";
/// The name of its service.
pub const SERVICE: &str = "skep-proxy_traefik";
/// The label of that service with the number of networks for projects that its spec names.
pub const PROJECTS_LABEL: &str = "org.skep.project-networks";
/// The most networks for projects. Each makes the start of a proxy a little slower.
pub const PROJECTS_MAX: u32 = 256;
/// With this label on a proxy's container, its daemon gives it a bridge for visitors over IPv6.
pub const BRIDGE_LABEL: &str = "skep.ipv6-bridge";
/// The middleware in the proxy's file that repeats a request on another task.
pub const RETRY_MIDDLEWARE: &str = "skep-retry";

const READ_TIMEOUT: &str = "entrypoints.websecure.transport.respondingtimeouts.readtimeout";
const DIAL_TIMEOUT: &str = "serverstransport.forwardingtimeouts.dialtimeout";
const MIDDLEWARES: &str = "entrypoints.websecure.http.middlewares";
const ACCESS_LOG: &str = "accesslog";
const TRUSTED: [&str; 2] = [
    "entrypoints.web.forwardedheaders.trustedips",
    "entrypoints.websecure.forwardedheaders.trustedips",
];
/// Traefik has one limit for a whole request, and none for a pause within it.
const DEFAULT_UPLOAD_TIMEOUT: Duration = Duration::from_secs(3600);
/// One for the first project, and two spare ones.
const DEFAULT_PROJECTS: u32 = 3;
/// By default, Docker's bridges have the gateways 172.17.0.1 to 172.31.0.1.
const DOCKER_BRIDGES: RangeInclusive<u8> = 17..=31;

/// The settings of the proxy that an administrator can change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProxySettings {
    /// The senders whose `X-Forwarded-For` is believed.
    pub trusted_proxies: Vec<IpNet>,
    /// Whether each request is logged.
    pub has_access_log: bool,
    /// The time in which a request over HTTPS must arrive, with its body.
    pub upload_timeout: Duration,
    /// The value of [`BRIDGE_LABEL`].
    pub has_ipv6_bridge: bool,
    /// The least number of networks for projects; see [`crate::https::project_networks`].
    pub projects: u32,
}

impl Default for ProxySettings {
    fn default() -> ProxySettings {
        ProxySettings {
            trusted_proxies: Vec::new(),
            has_access_log: false,
            upload_timeout: DEFAULT_UPLOAD_TIMEOUT,
            has_ipv6_bridge: true,
            projects: DEFAULT_PROJECTS,
        }
    }
}

impl ProxySettings {
    /// Reads the settings from the spec of a deployed proxy, with defaults for those that it lacks.
    pub fn of(spec: &ServiceSpec) -> ProxySettings {
        let Some(options) = TraefikOptions::of(spec) else { return ProxySettings::default() };
        // For Traefik, a number without a unit is in seconds.
        let seconds = |text: &str| text.parse().ok().map(Duration::from_secs);
        let timeout =
            options.get(READ_TIMEOUT).and_then(|text| duration(text).ok().or(seconds(text)));
        ProxySettings {
            trusted_proxies: options.get(TRUSTED[1]).map(networks).unwrap_or_default(),
            has_access_log: options.is_on(ACCESS_LOG),
            upload_timeout: timeout.unwrap_or(DEFAULT_UPLOAD_TIMEOUT),
            has_ipv6_bridge: bridge_label(spec).unwrap_or(true),
            projects: projects(spec).unwrap_or(DEFAULT_PROJECTS),
        }
    }

    /// Traefik's command line.
    pub fn arguments(&self) -> Vec<String> {
        let mut options = vec![
            "providers.file.directory=/etc/traefik/skep".to_owned(),
            "providers.providersthrottleduration=500ms".to_owned(),
            "providers.swarm.exposedbydefault=false".to_owned(),
            format!("providers.swarm.network={STACK}"),
            "providers.swarm.refreshseconds=3".to_owned(),
            "entrypoints.web.address=:80".to_owned(),
            "entrypoints.web.http.redirections.entrypoint.to=websecure".to_owned(),
            "entrypoints.web.http.redirections.entrypoint.priority=999999".to_owned(),
            "entrypoints.websecure.address=:443".to_owned(),
            "entrypoints.websecure.http.tls=true".to_owned(),
            format!("{MIDDLEWARES}={RETRY_MIDDLEWARE}@file"),
            format!("{READ_TIMEOUT}={}", duration_text(self.upload_timeout)),
            format!("{DIAL_TIMEOUT}=2s"),
            "global.checknewversion=false".to_owned(),
        ];
        if !self.trusted_proxies.is_empty() {
            let mut trusted = without_gateways(&self.trusted_proxies);
            // Sort the networks, so that the same ones in another order do not restart the proxy.
            trusted.sort_unstable();
            trusted.dedup();
            let list = Vec::from_iter(trusted.iter().map(IpNet::to_string)).join(",");
            options.extend(TRUSTED.map(|name| format!("{name}={list}")));
        }
        options.extend(self.has_access_log.then(|| format!("{ACCESS_LOG}=true")));
        options.into_iter().map(|option| format!("--{option}")).collect()
    }
}

/// Lists the shortcomings of a proxy that an earlier version has deployed, which the current
/// defaults would fix.
pub fn improvements(spec: &ServiceSpec) -> Vec<&'static str> {
    let Some(options) = TraefikOptions::of(spec).filter(TraefikOptions::are_known) else {
        return Vec::new();
    };
    let all = [
        (options.has(READ_TIMEOUT), "cuts uploads after 60 s"),
        (options.has(DIAL_TIMEOUT), "lets your own routers wait 30 s for a dead machine"),
        (options.has(MIDDLEWARES), "repeats no request of your own routers on another task"),
        (bridge_label(spec).is_some(), "gives all visitors over IPv6 one private address"),
        (projects(spec).is_some(), "lets the containers of all sites reach each other"),
    ];
    all.into_iter().filter(|(has_it, _)| !has_it).map(|(_, fault)| fault).collect()
}

/// Returns the number of networks for projects that a proxy was deployed with.
pub fn projects(spec: &ServiceSpec) -> Option<u32> {
    labels::text(spec, PROJECTS_LABEL)?.parse().ok()
}

/// Says how a proxy with `count` networks for projects gets a free one. The leader adds them by
/// itself, unless a node of the proxy or the leader has an earlier release.
pub fn advice_for_network(count: u32) -> String {
    let command = match count {
        0 => "'skep proxy enable'".to_owned(),
        PROJECTS_MAX.. => return format!("it serves {PROJECTS_MAX} projects at most; remove one"),
        _ => format!("'skep proxy enable --projects {}'", PROJECTS_MAX.min(2 * count)),
    };
    format!("an administrator runs {command}, which restarts it")
}

/// Whether a network with this name is the proxy's shared one, or one for a project.
pub fn is_network(name: &str) -> bool {
    name == STACK || crate::https::project_networks::is_name(name)
}

/// Returns the networks whose forwarded headers are trusted by any entry point of a Traefik.
pub fn trusted_proxies(options: &TraefikOptions) -> Vec<IpNet> {
    let names = options.names_below("entrypoints").into_iter();
    let lists = names
        .filter_map(|name| options.get(&format!("entrypoints.{name}.forwardedheaders.trustedips")));
    lists.flat_map(networks).collect()
}

/// Reads an address or a network.
pub fn network(text: &str) -> Option<IpNet> {
    let parsed = text.parse::<IpNet>().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
    parsed.ok().map(|network| network.trunc())
}

fn networks(list: &str) -> Vec<IpNet> {
    list.split(',').filter_map(|word| network(word.trim())).collect()
}

fn bridge_label(spec: &ServiceSpec) -> Option<bool> {
    let container = spec.container()?;
    labels::boolean(container.labels.get(BRIDGE_LABEL)?).ok()
}

/// Returns the networks without the gateways of Docker's bridges. Docker forwards some connections
/// from there, such as those over IPv6, so anybody may be behind that address. A gateway that is
/// named alone stays, and so does the network of all addresses.
pub fn without_gateways(networks: &[IpNet]) -> Vec<IpNet> {
    let mut kept = Vec::new();
    for &network in networks {
        if [0, network.max_prefix_len()].contains(&network.prefix_len()) {
            kept.push(network);
        } else {
            add_parts(network, &mut kept);
        }
    }
    kept
}

fn add_parts(network: IpNet, kept: &mut Vec<IpNet>) {
    let mut gateways = DOCKER_BRIDGES.map(|byte| IpAddr::from(Ipv4Addr::new(172, byte, 0, 1)));
    if !gateways.any(|gateway| network.contains(&gateway)) {
        kept.push(network);
    } else if let Ok(halves) = network.subnets(network.prefix_len() + 1) {
        halves.for_each(|half| add_parts(half, kept));
    }
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{ContainerSpec, TaskSpec, task_spec::Runtime};

    use super::*;

    fn spec(args: Vec<String>, bridge: Option<bool>) -> ServiceSpec {
        let labels = bridge.map(|is_on| (BRIDGE_LABEL.into(), is_on.to_string())).into_iter();
        let container = ContainerSpec { args, labels: labels.collect(), ..Default::default() };
        let task = TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() };
        ServiceSpec { task: Some(task.into()), ..Default::default() }
    }

    #[test]
    fn the_settings_of_a_proxy_give_its_arguments_again() {
        let changed = ProxySettings {
            trusted_proxies: networks("172.16.0.0/12, 2001:db8::1"),
            has_access_log: true,
            upload_timeout: Duration::ZERO,
            has_ipv6_bridge: false,
            projects: DEFAULT_PROJECTS,
        };
        for settings in [ProxySettings::default(), changed] {
            let deployed = spec(settings.arguments(), Some(settings.has_ipv6_bridge));
            let read = ProxySettings::of(&deployed);
            assert_eq!(read.arguments(), settings.arguments());
            assert_eq!(read.has_ipv6_bridge, settings.has_ipv6_bridge);
            assert_eq!(
                improvements(&deployed),
                ["lets the containers of all sites reach each other"]
            );
        }
    }

    #[test]
    fn an_older_proxy_gets_the_defaults() {
        let old = spec(vec!["--entrypoints.websecure.address=:443".into()], None);
        assert_eq!(ProxySettings::of(&old), ProxySettings::default());
        assert_eq!(improvements(&old).len(), 5);
    }

    #[test]
    fn a_list_of_networks_does_not_include_the_gateway_of_a_bridge() {
        for (list, addr, is_included) in [
            ("172.16.0.0/12", "172.18.0.1", false),
            ("172.16.0.0/12", "172.31.0.1", false),
            ("172.16.0.0/12", "172.16.0.1", true),
            ("172.16.0.0/12", "172.18.0.2", true),
            ("172.16.0.0/12", "172.31.255.255", true),
            ("172.16.0.0/12", "172.32.0.2", false),
            ("172.18.0.1", "172.18.0.1", true),
            ("0.0.0.0/0", "172.18.0.1", true),
            ("10.0.0.0/8,fc00::/7", "fd00::1", true),
        ] {
            let addr: IpAddr = addr.parse().unwrap();
            let found = without_gateways(&networks(list)).iter().any(|net| net.contains(&addr));
            assert_eq!(found, is_included, "{list} {addr}");
        }
    }
}
