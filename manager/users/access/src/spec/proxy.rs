//! The labels of reverse proxies. Traefik's HTTP routers may have the host names of the policy; the
//! rest needs `proxy-labels`.

use skep_objects::{https::traefik_rule::hosts, quote::bare};

use super::{Checked, Checker, Forbidden};
use crate::policy::{Exception, Feature};

const ROUTER_OPTIONS: [&str; 5] =
    ["entrypoints", "middlewares", "tls", "tls.certresolver", "tls.options"];

/// Beginnings of the options of a service. Others can name any URL, or the service of another
/// stack.
const SERVICE_OPTIONS: [&str; 6] = [
    "loadbalancer.server.port",
    "loadbalancer.server.scheme",
    "loadbalancer.passhostheader",
    "loadbalancer.sticky",
    "loadbalancer.healthcheck.",
    "loadbalancer.responseforwarding.",
];

/// Middlewares that open no connection and read no file, except by the options that are refused
/// below.
const MIDDLEWARES: [&str; 16] = [
    "addprefix",
    "basicauth",
    "buffering",
    "chain",
    "circuitbreaker",
    "compress",
    "headers",
    "inflightreq",
    "ipallowlist",
    "ratelimit",
    "redirectregex",
    "redirectscheme",
    "replacepath",
    "replacepathregex",
    "retry",
    "stripprefix",
];

impl Checker<'_> {
    pub(super) fn proxy_label(&self, label: &str, value: &str) -> Checked {
        // Traefik reads labels without case.
        let key = label.to_ascii_lowercase();
        let is_allowed = match key.splitn(5, '.').collect::<Vec<_>>()[..] {
            ["traefik", "enable" | "constraint-label"]
            | ["traefik", "docker" | "swarm", "network" | "lbswarm"] => true,
            ["traefik", "http", kind, name, option] => {
                self.proxy_name(name)?;
                match (kind, option) {
                    ("routers", "rule") => return self.rule(label, value),
                    ("routers", "service") => {
                        return self.proxy_name(&value.trim().to_ascii_lowercase());
                    }
                    ("routers", _) => ROUTER_OPTIONS.contains(&option),
                    ("services", _) => {
                        SERVICE_OPTIONS.iter().any(|start| option.starts_with(start))
                    }
                    ("middlewares", _) => {
                        let kind = option.split('.').next().unwrap_or_default();
                        MIDDLEWARES.contains(&kind)
                            && !option.contains("usersfile")
                            && !option.contains("redis")
                    }
                    _ => false,
                }
            }
            _ => !key.starts_with("traefik") && !key.starts_with("caddy"),
        };
        self.needs_feature(!is_allowed, Feature::ProxyLabels, &format!("the label {}", bare(label)))
    }

    /// Traefik merges the services of one name, whoever defines them.
    fn proxy_name(&self, name: &str) -> Checked {
        if self.owns_proxy_name(name)
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
        {
            Ok(())
        } else {
            Err(Forbidden(
                self.foreign_name(&format!("in labels of Traefik, the name {}", bare(name))),
            ))
        }
    }

    fn rule(&self, label: &str, rule: &str) -> Checked {
        let Some(hosts) = hosts(rule) else {
            return Err(Forbidden(format!(
                "the label {} must limit each of its alternatives by Host(`NAME`)",
                bare(label)
            )));
        };
        hosts.into_iter().try_for_each(|host| self.host(host))
    }

    pub(super) fn host(&self, host: &str) -> Checked {
        self.needs(
            Exception::Host(host.to_ascii_lowercase()),
            &format!("the host name {}", bare(host)),
        )
    }
}
