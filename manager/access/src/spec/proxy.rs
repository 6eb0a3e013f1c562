//! The labels of reverse proxies. Traefik's HTTP routers may have the host names of the policy; the
//! rest needs `proxy-labels`.

use skep_objects::quote::bare;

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

/// Brackets within brackets in a rule.
const DEPTH_MAX: usize = 8;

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
        let Some(hosts) = hosts(rule, DEPTH_MAX) else {
            return Err(Forbidden(format!(
                "the label {} must limit each of its alternatives by Host(`NAME`)",
                bare(label)
            )));
        };
        hosts.into_iter().try_for_each(|host| {
            self.needs(
                Exception::Host(host.to_ascii_lowercase()),
                &format!("the host name {}", bare(host)),
            )
        })
    }
}

/// The host names of which a request must have one to match the rule; `None` if the rule does not
/// ensure that.
fn hosts(rule: &str, depth: usize) -> Option<Vec<&str>> {
    let depth = depth.checked_sub(1)?;
    let mut all = Vec::new();
    for alternative in split(rule, "||")? {
        all.extend(split(alternative, "&&")?.into_iter().find_map(|term| {
            let (name, arguments) = term.trim().strip_suffix(')')?.split_once('(')?;
            match name.trim() {
                "" => hosts(arguments, depth),
                "Host" => split(arguments, ",")?.into_iter().map(unquoted).collect(),
                _ => None,
            }
        })?);
    }
    Some(all)
}

fn unquoted(argument: &str) -> Option<&str> {
    let inner = |quote| argument.trim().strip_prefix(quote)?.strip_suffix(quote);
    inner('`').or_else(|| inner('"')).filter(|host| !host.contains(['`', '"', '*']))
}

/// Splits outside of brackets and quotes. A rule is an expression of Go: `None` for its comments,
/// runes and escapes, which could hide a quote.
fn split<'r>(rule: &'r str, separator: &str) -> Option<Vec<&'r str>> {
    let (mut parts, mut start, mut depth, mut quote) = (Vec::new(), 0, 0_usize, None);
    for (at, c) in rule.char_indices() {
        match (quote, c) {
            (Some('"'), '\\') | (None, '/' | '\'') => return None,
            (Some(open), _) => quote = Some(open).filter(|open| *open != c),
            (None, '`' | '"') => quote = Some(c),
            (None, '(') => depth += 1,
            (None, ')') => depth = depth.checked_sub(1)?,
            (None, _) if depth == 0 && at >= start && rule[at..].starts_with(separator) => {
                parts.push(&rule[start..at]);
                start = at + separator.len();
            }
            (None, _) => {}
        }
    }
    parts.push(&rule[start..]);
    (depth == 0 && quote.is_none()).then_some(parts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_alternative_of_a_rule_needs_a_host() {
        let hosts = |rule| hosts(rule, DEPTH_MAX);
        assert_eq!(hosts("Host(`a`)"), Some(vec!["a"]));
        assert_eq!(
            hosts("PathPrefix(`/x||y`) && (Host(`a`, \"b\") || Host(`c`))"),
            Some(vec!["a", "b", "c"])
        );
        assert_eq!(hosts("Host(`a`) && (Path(`/x`) || Path(`/y`))"), Some(vec!["a"]));
        for rule in [
            "",
            "PathPrefix(`/`)",
            "Host(`a`) || Path(`/`)",
            "!Host(`a`)",
            "!(Host(`a`))",
            "HostRegexp(`.*`)",
            "Host(`a`) && Path(`/x`) || Path(`/y`)",
            "(Host(`a`)) || (Path(`/`))",
            "Path(`/`) /* && Host(`a`) && */",
            "Path(\"\\\" && Host(`a`) && Path(\\\"\")",
            "Host(`a`",
            "Host(`*`)",
            "(((((((((Host(`a`))))))))))",
        ] {
            assert_eq!(hosts(rule), None, "{rule}");
        }
    }
}
