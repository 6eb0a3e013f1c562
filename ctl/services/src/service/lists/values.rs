//! Parsers of list values.

use std::net::IpAddr;

use skep_input::InvalidValue;
use skep_proto::swarmkit::{
    DiscreteGenericResource, GenericResource, PlacementPreference, SpreadOver,
    container_spec::Ulimit, generic_resource::Resource, placement_preference::Preference,
};

/// A number of something that nodes have, such as `gpu=2`.
pub fn generic_resource(text: &str) -> Result<GenericResource, InvalidValue> {
    let (kind, value) = text
        .split_once('=')
        .ok_or_else(|| InvalidValue::new("write KIND=NUMBER, such as gpu=2"))?;
    let (kind, value) = (kind.trim(), value.trim());
    let value = value.parse().ok().filter(|number: &i64| *number >= 0);
    let value = value.ok_or_else(|| {
        InvalidValue::new("write KIND=NUMBER: named resources cannot be reserved")
    })?;
    if kind.is_empty() {
        return Err(InvalidValue::new("write KIND=NUMBER, such as gpu=2"));
    }
    let discrete = DiscreteGenericResource { kind: kind.into(), value };
    Ok(GenericResource { resource: Some(Resource::DiscreteResourceSpec(discrete)) })
}

/// Returns the kind of a generic resource, such as `gpu`.
pub fn generic_kind(resource: &GenericResource) -> String {
    match &resource.resource {
        Some(Resource::DiscreteResourceSpec(discrete)) => discrete.kind.clone(),
        Some(Resource::NamedResourceSpec(named)) => named.kind.clone(),
        None => String::new(),
    }
}

/// Parses a placement preference, such as `spread=node.labels.zone`.
pub fn placement_preference(text: &str) -> Result<PlacementPreference, InvalidValue> {
    let refused = "write spread=node.labels.KEY or spread=engine.labels.KEY";
    let preference = old_preference(text).map_err(|_| InvalidValue::new(refused))?;
    let over = text.split_once('=').map_or("", |(_, descriptor)| descriptor);
    let key = over.strip_prefix("node.labels.").or(over.strip_prefix("engine.labels."));
    match key {
        Some(key) if !key.is_empty() && !key.contains([',', '=', ' ']) => Ok(preference),
        _ => Err(InvalidValue::new(refused)),
    }
}

/// A placement preference to remove, which need not be valid for new services.
pub fn old_preference(text: &str) -> Result<PlacementPreference, InvalidValue> {
    match text.split_once('=') {
        Some((strategy, over)) if strategy.trim().eq_ignore_ascii_case("spread") => {
            let spread = SpreadOver { spread_descriptor: over.into() };
            Ok(PlacementPreference { preference: Some(Preference::Spread(spread)) })
        }
        _ => Err(InvalidValue::new("write spread=LABEL")),
    }
}

/// The engine replaces this name with the address of its host.
const HOST_GATEWAY: &str = "host-gateway";

/// A host name and its address, `NAME:ADDR` or `NAME=ADDR`, as a line of /etc/hosts.
pub fn host(text: &str) -> Result<String, InvalidValue> {
    let written = "write NAME:ADDRESS";
    let (name, address) = text.split_once([':', '=']).ok_or_else(|| InvalidValue::new(written))?;
    let address = address.trim();
    if name.is_empty() || name.contains(char::is_whitespace) {
        return Err(InvalidValue::new(written));
    }
    if address == HOST_GATEWAY {
        return Ok(format!("{HOST_GATEWAY} {name}"));
    }
    let bare = address.trim_start_matches('[').trim_end_matches(']');
    let address: IpAddr =
        bare.parse().map_err(|_| InvalidValue::new(format!("invalid IP address '{address}'")))?;
    Ok(format!("{address} {name}"))
}

/// A host name alone, or one of its addresses as [`host`] reads it.
pub fn host_to_remove(text: &str) -> Result<String, InvalidValue> {
    if text.contains([':', '=']) { host(text) } else { Ok(text.to_owned()) }
}

/// Returns whether `removed`, a result of [`host_to_remove`], selects this line of `/etc/hosts`: it
/// equals the whole line, or the line's host name.
pub fn names_host(removed: &str, line: &str) -> bool {
    removed == line || line.split_once(' ').is_some_and(|(_, name)| name == removed)
}

/// Parses the IP address of a DNS server.
pub fn dns(text: &str) -> Result<String, InvalidValue> {
    let address: Result<IpAddr, _> = text.trim().parse();
    address.map(|a| a.to_string()).map_err(|_| {
        InvalidValue::new(format!(
            "invalid IP address '{text}'; repeat the option for each DNS server"
        ))
    })
}

/// Parses a DNS search domain; `.` means none.
pub fn domain(text: &str) -> Result<String, InvalidValue> {
    let allowed = |c: char| c.is_alphanumeric() || matches!(c, '.' | '-' | '_');
    let domain = text.trim();
    if domain == "." {
        return Ok(domain.to_owned());
    }
    let domain = domain.strip_suffix('.').unwrap_or(domain);
    let is_one = domain.chars().all(allowed)
        && domain.split('.').all(|label| !label.is_empty() && !label.starts_with('-'));
    is_one.then(|| domain.to_owned()).ok_or_else(|| {
        InvalidValue::new(format!("invalid domain '{text}'; repeat the option for each domain"))
    })
}

/// Parses the key of an entry to remove. A `=VALUE` after the key is ignored.
pub fn key(text: &str) -> Result<String, InvalidValue> {
    given(text.split('=').next().unwrap_or_default())
}

/// Parses the target path of a mount to remove.
pub fn target(text: &str) -> Result<String, InvalidValue> {
    let path = text.trim_end_matches('/');
    Ok(if path.is_empty() { text } else { path }.to_owned())
}

/// Any text but none.
pub fn given(text: &str) -> Result<String, InvalidValue> {
    if text.trim().is_empty() { Err(InvalidValue::new("empty value")) } else { Ok(text.to_owned()) }
}

/// Parses a single word. Rejects empty text, and text with commas or spaces.
pub fn word(text: &str) -> Result<String, InvalidValue> {
    let word = text.trim();
    if word.is_empty() || word.contains([',', ' ']) {
        return Err(InvalidValue::new("repeat the option for each value"));
    }
    Ok(word.to_owned())
}

/// A setting of the kernel, `KEY=VALUE`, also with the white space that it has in sysctl.conf.
pub fn sysctl(text: &str) -> Result<String, InvalidValue> {
    match text.split_once('=').map(|(key, value)| (key.trim(), value.trim())) {
        Some((key, value)) if !key.is_empty() && !key.contains(char::is_whitespace) => {
            Ok(format!("{key}={value}"))
        }
        _ => Err(InvalidValue::new("write KEY=VALUE, such as net.core.somaxconn=1024")),
    }
}

/// The limits that kernels have.
const ULIMITS: [&str; 15] = [
    "core",
    "cpu",
    "data",
    "fsize",
    "locks",
    "memlock",
    "msgqueue",
    "nice",
    "nofile",
    "nproc",
    "rss",
    "rtprio",
    "rttime",
    "sigpending",
    "stack",
];

/// A limit of the kernel, `NAME=SOFT` or `NAME=SOFT:HARD`; -1 is no limit.
pub fn ulimit(text: &str) -> Result<Ulimit, InvalidValue> {
    let number = |text: &str| {
        let number: Option<i64> = text.trim().parse().ok().filter(|number| *number >= -1);
        number.ok_or_else(|| {
            InvalidValue::new(format!(
                "invalid number '{text}'; write NAME=SOFT:HARD, -1 for no limit"
            ))
        })
    };
    let (name, limits) = text
        .split_once('=')
        .ok_or_else(|| InvalidValue::new("write NAME=SOFT or NAME=SOFT:HARD"))?;
    let name = name.trim().to_ascii_lowercase();
    if !ULIMITS.contains(&name.as_str()) {
        return Err(InvalidValue::new(format!(
            "unknown ulimit '{name}': use {}",
            ULIMITS.join(", ")
        )));
    }
    let (soft, hard) = match limits.split_once(':') {
        Some((soft, hard)) => (number(soft)?, number(hard)?),
        None => (number(limits)?, number(limits)?),
    };
    if hard != -1 && (soft == -1 || soft > hard) {
        return Err(InvalidValue::new("the soft limit exceeds the hard limit"));
    }
    Ok(Ulimit { name, soft, hard })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_language_is_read() {
        assert_eq!(generic_resource("gpu=2").as_ref().map(generic_kind).as_deref(), Ok("gpu"));
        assert_eq!(host("db:10.0.0.1").as_deref(), Ok("10.0.0.1 db"));
        assert_eq!(host("db:[::1]").as_deref(), Ok("::1 db"));
        assert!(placement_preference("spread=node.labels.zone").is_ok());
        let limit = ulimit("nofile=10:20").unwrap();
        assert_eq!((limit.soft, limit.hard), (10, 20));
        assert_eq!(ulimit("core=-1").unwrap().hard, -1);
    }

    #[test]
    fn what_makes_no_sense_is_refused() {
        assert!(generic_resource("gpu").is_err() && generic_resource("gpu=x").is_err());
        assert!(
            placement_preference("pack=x").is_err() && placement_preference("spread=").is_err()
        );
        assert!(host("db").is_err() && host("db:elsewhere").is_err() && host(":1.1.1.1").is_err());
        for text in ["nofile", "nofile=x", "nofile=2:1", "=1", "nofile=-1:5"] {
            assert!(ulimit(text).is_err(), "{text}");
        }
    }
}
