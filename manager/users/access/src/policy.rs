//! The exceptions that administrators make for a stack: `KIND=VALUE`, or the name of a feature.

use std::{fmt, ops::RangeInclusive, path::Path, str::FromStr};

use skep_input::{
    InvalidValue,
    quantities::{cpus_text, memory_bytes, memory_text, nano_cpus},
};
use skep_objects::node::plugins;
use skep_proto::skep::StackPolicy;
use skep_records::ReadError;
use skep_store::{Kind, Tables};

/// The maximum length of an exception's text.
const EXCEPTION_BYTES_MAX: usize = 512;

/// The placeholder for a name in help texts and refusals.
pub(crate) const ANY_NAME: &str = "NAME";
/// The replicas of a service, unless the policy says otherwise.
const DEFAULT_REPLICAS_MAX: u64 = 100;

/// Something that is allowed as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// Constraints that choose nodes, and global modes.
    Placement,
    /// Sysctls, ulimits, a lower OOM score and the isolation.
    Sysctls,
    /// Generic resources, and NVIDIA's variables.
    Devices,
    /// All log drivers and their options.
    LogDrivers,
    /// Subnets and addresses of its own choice.
    Subnets,
    /// Names on a shared network that others have too.
    Aliases,
    /// All labels of reverse proxies.
    ProxyLabels,
    /// Prometheus queries of canaries.
    Queries,
    /// The discovery socket, which shows all stacks.
    Discovery,
    /// Devices, `privileged`, and the other fields that need a holder.
    HostAccess,
}

const FEATURES: [(Feature, &str); 10] = [
    (Feature::Placement, "placement"),
    (Feature::Sysctls, "sysctls"),
    (Feature::Devices, "devices"),
    (Feature::LogDrivers, "log-drivers"),
    (Feature::Subnets, "subnets"),
    (Feature::Aliases, "aliases"),
    (Feature::ProxyLabels, "proxy-labels"),
    (Feature::Queries, "queries"),
    (Feature::Discovery, "discovery"),
    (Feature::HostAccess, "host-access"),
];

/// One exception.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Exception {
    /// Exactly this path. Below a writable one, a container could put a link to anywhere.
    Bind {
        path: String,
        is_read_only: bool,
    },
    /// A network, secret, config or volume of others, by its name.
    Shared(Kind, String),
    /// Published ports; 0 for those that the managers choose.
    Ports(RangeInclusive<u32>),
    /// A host name in the rules of a proxy; `*.example.org` matches one label before the domain.
    Host(String),
    /// A capability, without `CAP_`.
    Capability(String),
    /// An image repository that others pull with credentials.
    Image(String),
    /// A registry on a loopback or link-local address, which managers then ask for deployers.
    Registry(String),
    /// A secret driver, without the default tag.
    SecretDriver(String),
    Feature(Feature),
    /// The most replicas of a service.
    Replicas(u64),
    /// Each task must have a CPU limit of at most this.
    Cpus(i64),
    /// Each task must have a memory limit of at most this.
    Memory(i64),
}

/// A capability as the kernel's headers name it, without the prefix.
pub(crate) fn capability(text: &str) -> String {
    text.trim().to_ascii_uppercase().trim_start_matches("CAP_").to_owned()
}

impl Exception {
    /// Returns whether this exception allows more than `other`, which it
    /// [replaces](Self::replaces).
    pub(crate) fn exceeds(&self, other: &Exception) -> bool {
        match (self, other) {
            (Exception::Bind { is_read_only, .. }, _) => !is_read_only,
            (Exception::Replicas(limit), Exception::Replicas(other)) => limit > other,
            (Exception::Cpus(limit), Exception::Cpus(other))
            | (Exception::Memory(limit), Exception::Memory(other)) => limit > other,
            _ => false,
        }
    }

    /// Returns whether a policy can have only one of the two exceptions: they are binds of the same
    /// path, limits of the same kind, or equal.
    pub fn replaces(&self, other: &Exception) -> bool {
        match (self, other) {
            (Exception::Bind { path, .. }, Exception::Bind { path: other, .. }) => {
                Path::new(path) == Path::new(other)
            }
            (Exception::Replicas(_), Exception::Replicas(_))
            | (Exception::Cpus(_), Exception::Cpus(_))
            | (Exception::Memory(_), Exception::Memory(_)) => true,
            _ => self == other,
        }
    }
}

impl FromStr for Exception {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Exception, InvalidValue> {
        if text.len() > EXCEPTION_BYTES_MAX || text.contains(char::is_control) {
            return Err(InvalidValue::new(format!(
                "write one line of at most {EXCEPTION_BYTES_MAX} bytes"
            )));
        }

        let (kind, value) = text.split_once('=').unwrap_or((text, ""));
        let (kind, value) = (kind.trim().to_ascii_lowercase(), value.trim());
        let shared = |kind| {
            if value == ANY_NAME || value.contains([',', ' ']) {
                Err(InvalidValue::new(format!("write the name of one {kind}, as in {kind}=proxy")))
            } else {
                Ok(Exception::Shared(kind, value.to_owned()))
            }
        };

        match kind.as_str() {
            _ if value.is_empty() => FEATURES
                .iter()
                .find(|(_, name)| *name == kind)
                .map(|(feature, _)| Exception::Feature(*feature))
                .ok_or_else(expected),
            "bind" => bind(value),
            "network" => shared(Kind::Network),
            "secret" => shared(Kind::Secret),
            "config" => shared(Kind::Config),
            "volume" => shared(Kind::Volume),
            "port" => {
                ports(value).ok_or_else(|| InvalidValue::new("write port=8080 or port=8000-8099"))
            }
            "host" if is_host_name(value.strip_prefix("*.").unwrap_or(value)) => {
                Ok(Exception::Host(value.to_ascii_lowercase()))
            }
            "host" => {
                Err(InvalidValue::new("write host=shop.example.org or host=*.shop.example.org"))
            }
            "capability" => Ok(Exception::Capability(capability(value))),
            "image" => crate::spec::repository(value)
                .map(Exception::Image)
                .ok_or_else(|| InvalidValue::new("write image=registry.example.org/team/app")),
            "registry" if !value.contains(['/', ',', ' ']) => {
                Ok(Exception::Registry(value.to_ascii_lowercase()))
            }
            "registry" => Err(InvalidValue::new("write registry=localhost:5000")),
            "secret-driver" => Ok(Exception::SecretDriver(plugins::short(value).to_owned())),
            "replicas" => value
                .parse()
                .map(Exception::Replicas)
                .map_err(|_| InvalidValue::new("write replicas=500")),
            "cpus" => nano_cpus(value).map(Exception::Cpus),
            "memory" => memory_bytes(value).map(Exception::Memory),
            _ => Err(expected()),
        }
    }
}

fn expected() -> InvalidValue {
    InvalidValue::new(format!(
        "write KIND=VALUE with bind, network, secret, config, volume, port, host, capability, image, registry, secret-driver, replicas, cpus or memory, or one of {}",
        FEATURES.map(|(_, name)| name).join(", ")
    ))
}

fn bind(value: &str) -> Result<Exception, InvalidValue> {
    let (path, is_read_only) =
        value.strip_suffix(":ro").map_or((value, false), |path| (path, true));
    if path.starts_with('/') && !path.contains([':', '{', '*']) {
        Ok(Exception::Bind { path: path.to_owned(), is_read_only })
    } else {
        Err(InvalidValue::new(
            "write one host path, as in bind=/srv/shop or bind=/etc/localtime:ro",
        ))
    }
}

fn ports(value: &str) -> Option<Exception> {
    let (first, last) = value.split_once('-').unwrap_or((value, value));
    let (first, last): (u16, u16) = (first.parse().ok()?, last.parse().ok()?);
    (first <= last).then(|| Exception::Ports(first.into()..=last.into()))
}

fn is_host_name(text: &str) -> bool {
    text.split('.').all(is_dns_label)
}

fn is_dns_label(text: &str) -> bool {
    !text.is_empty()
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

impl fmt::Display for Exception {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Exception::Bind { path, is_read_only } => {
                write!(f, "bind={path}{}", if *is_read_only { ":ro" } else { "" })
            }
            Exception::Shared(kind, name) => write!(f, "{kind}={name}"),
            Exception::Ports(ports) if ports.start() == ports.end() => {
                write!(f, "port={}", ports.start())
            }
            Exception::Ports(ports) => write!(f, "port={}-{}", ports.start(), ports.end()),
            Exception::Host(name) => write!(f, "host={name}"),
            Exception::Capability(name) => write!(f, "capability={name}"),
            Exception::Image(name) => write!(f, "image={name}"),
            Exception::Registry(name) => write!(f, "registry={name}"),
            Exception::SecretDriver(name) => write!(f, "secret-driver={name}"),
            Exception::Feature(feature) => f.write_str(
                FEATURES.iter().find(|(known, _)| known == feature).map_or("", |(_, name)| name),
            ),
            Exception::Replicas(count) => write!(f, "replicas={count}"),
            Exception::Cpus(nanos) => write!(f, "cpus={}", cpus_text(*nanos)),
            Exception::Memory(bytes) => {
                write!(f, "memory={}", memory_text(*bytes).replace(' ', ""))
            }
        }
    }
}

/// The exceptions of a stack. Those of a later version allow nothing.
#[derive(Default)]
pub(crate) struct Policy(Vec<Exception>);

impl Policy {
    pub fn of(tables: &Tables, stack: &str) -> Result<Policy, ReadError> {
        Ok(Policy::new(&skep_records::users::policy(tables, stack)?))
    }

    pub fn new(stored: &StackPolicy) -> Policy {
        Policy(stored.exceptions.iter().filter_map(|text| text.parse().ok()).collect())
    }

    pub fn registries(self) -> impl Iterator<Item = String> {
        self.0.into_iter().filter_map(|exception| {
            if let Exception::Registry(name) = exception { Some(name) } else { None }
        })
    }

    /// Returns whether one of the policy's exceptions grants at least what `needed` asks for.
    pub fn allows(&self, needed: &Exception) -> bool {
        self.0.iter().any(|granted| match (granted, needed) {
            (Exception::Bind { is_read_only: only, .. }, Exception::Bind { is_read_only, .. }) => {
                granted.replaces(needed) && (*is_read_only || !only)
            }
            (Exception::Ports(granted), Exception::Ports(needed)) => {
                granted.contains(needed.start()) && granted.contains(needed.end())
            }
            (Exception::Host(granted), Exception::Host(needed)) => {
                let below =
                    granted.strip_prefix('*').and_then(|domain| needed.strip_suffix(domain));
                granted == needed || below.is_some_and(is_dns_label)
            }
            _ => granted == needed,
        })
    }

    pub fn has_exactly(&self, needed: &Exception) -> bool {
        self.0.contains(needed)
    }

    pub fn shares(&self, kind: Kind, name: &str) -> bool {
        self.allows(&Exception::Shared(kind, name.to_owned()))
    }

    pub fn replicas_max(&self) -> u64 {
        self.0
            .iter()
            .find_map(
                |exception| {
                    if let Exception::Replicas(count) = exception { Some(*count) } else { None }
                },
            )
            .unwrap_or(DEFAULT_REPLICAS_MAX)
    }

    pub fn nano_cpus_max(&self) -> Option<i64> {
        self.0.iter().find_map(|exception| {
            if let Exception::Cpus(nanos) = exception { Some(*nanos) } else { None }
        })
    }

    pub fn memory_bytes_max(&self) -> Option<i64> {
        self.0.iter().find_map(|exception| {
            if let Exception::Memory(bytes) = exception { Some(*bytes) } else { None }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exceptions_read_back_as_they_are_written() {
        for text in [
            "bind=/srv/shop",
            "bind=/etc/localtime:ro",
            "Network = proxy",
            "volume=data",
            "port=80",
            "port=8000-8099",
            "host=*.Example.org",
            "capability=cap_net_admin",
            "image=registry.example.org/a/b:1",
            "image=nginx",
            "replicas=5",
            "cpus=0.5",
            "memory=1536m",
            "PLACEMENT",
        ] {
            let exception: Exception = text.parse().unwrap();
            assert_eq!(exception.to_string().parse(), Ok(exception), "{text}");
        }

        for text in [
            "",
            "bind",
            "bind=srv",
            "bind=/a:/b",
            "port=9-1",
            "port=70000",
            "host=*",
            "placement=yes",
            "root",
        ] {
            assert!(
                text.parse::<Exception>().unwrap_err().to_string().starts_with("write"),
                "{text}"
            );
        }
    }

    #[test]
    fn an_exception_allows_no_more_than_it_names() {
        let policy = Policy(
            ["bind=/srv/a", "bind=/etc/b:ro", "host=*.shop.org", "port=80-90"]
                .map(|text| text.parse().unwrap())
                .into(),
        );
        let allows = |text: &str| policy.allows(&text.parse().unwrap());
        for text in
            ["bind=/srv/a/", "bind=/srv/a:ro", "bind=/etc/b:ro", "host=www.shop.org", "port=90"]
        {
            assert!(allows(text), "{text}");
        }
        for text in [
            "bind=/srv/a/link",
            "bind=/srv/a/..",
            "bind=/srv/ab",
            "bind=/etc/b",
            "host=shop.org",
            "host=myshop.org",
            "host=a.b.shop.org",
            "port=91",
        ] {
            assert!(!allows(text), "{text}");
        }
    }
}
