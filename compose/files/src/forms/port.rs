//! Published ports: `8080:80/tcp`, `127.0.0.1:8080-8082:80-82`, or a mapping.

use std::{net::IpAddr, ops::RangeInclusive};

use skep_input::InvalidValue;
use skep_proto::swarmkit::{
    PortConfig,
    port_config::{Protocol, PublishMode},
};

use super::Entry;
use crate::{error::Error, tree::Node};

/// The ports of a short-syntax entry; several if it has a range.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Published {
    pub ports: Vec<PortConfig>,
    /// The requested host address. A swarm ignores it and listens on all addresses.
    pub address: Option<IpAddr>,
}

/// Ports from their short form, `[ADDRESS:][PUBLISHED:]TARGET[/PROTOCOL]`. A published port of 0 is
/// chosen by the swarm.
pub fn short(text: &str) -> Result<Published, InvalidValue> {
    let (ports, of) = text.split_once('/').unwrap_or((text, "tcp"));
    let of = if of.is_empty() { Protocol::Tcp } else { protocol(of)? };
    let (outside, target) = ports.rsplit_once(':').unwrap_or(("", ports));
    let (address, published) = outside.rsplit_once(':').unwrap_or(("", outside));
    let address = (!address.is_empty()).then(|| parse_address(address)).transpose()?;
    let targets = range(target)?;
    let port = |published_port, target_port| PortConfig {
        protocol: of.into(),
        target_port,
        published_port,
        ..PortConfig::default()
    };
    let ports = match published {
        "" | "0" => targets.map(|target| port(0, target)).collect(),
        published => pair(range(published)?, targets)
            .ok_or_else(|| InvalidValue::new(format!("'{ports}': the ranges differ in length")))?
            .map(|(published, target)| port(published, target))
            .collect(),
    };
    Ok(Published { ports, address })
}

/// Pairs published ports with target ports. A single target may have several published ports.
fn pair(
    published: RangeInclusive<u32>,
    targets: RangeInclusive<u32>,
) -> Option<impl Iterator<Item = (u32, u32)>> {
    let count = |range: &RangeInclusive<u32>| range.end() - range.start();
    let is_single = count(&targets) == 0;
    let first = (*published.start(), *targets.start());
    (is_single || count(&published) == count(&targets)).then(|| {
        published
            .map(move |port| (port, if is_single { first.1 } else { first.1 + port - first.0 }))
    })
}

/// `80` or `80-82`.
fn range(text: &str) -> Result<RangeInclusive<u32>, InvalidValue> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let (first, last) = (number(first)?, number(last)?);
    if first > last {
        return Err(InvalidValue::new(format!(
            "invalid range '{text}': the end is before the start"
        )));
    }
    Ok(first..=last)
}

/// Parses a port number.
pub fn number(text: &str) -> Result<u32, InvalidValue> {
    let port: Result<u16, _> = text.trim().parse();
    port.ok()
        .filter(|p| *p > 0)
        .map(u32::from)
        .ok_or_else(|| InvalidValue::new(format!("invalid port '{text}'")))
}

/// Parses a protocol name.
pub fn protocol(text: &str) -> Result<Protocol, InvalidValue> {
    match text.to_ascii_lowercase().as_str() {
        "tcp" => Ok(Protocol::Tcp),
        "udp" => Ok(Protocol::Udp),
        "sctp" => Ok(Protocol::Sctp),
        _ => Err(InvalidValue::new(format!("unknown protocol '{text}': use tcp, udp or sctp"))),
    }
}

pub(crate) fn parse_address(text: &str) -> Result<IpAddr, InvalidValue> {
    let inner = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
    inner.parse().map_err(|_| InvalidValue::new(format!("invalid address '{text}'")))
}

/// Parses the ports of an entry in the short or the long syntax.
pub(crate) fn published(entry: &Entry) -> Result<Vec<PortConfig>, Error> {
    if entry.node.as_map().is_none() {
        let published = short(&entry.scalar()?).map_err(|cause| entry.refuse(cause))?;
        return Ok(published.ports);
    }

    let target = entry.get("target").ok_or_else(|| entry.refuse("missing 'target: PORT'"))?;
    let read_range = |field: &Entry| range(&field.scalar()?).map_err(|cause| field.refuse(cause));
    let read_protocol =
        |field: &Entry| protocol(field.text()?).map_err(|cause| field.refuse(cause));
    let mode = entry.read("mode", |mode| mode.word(&["ingress", "host"]))?;

    let targets = read_range(&target)?;
    let outside =
        entry.get("published").filter(|outside| !matches!(outside.node.as_text(), Some("" | "0")));
    let pairs: Vec<(u32, u32)> = match outside {
        None => targets.map(|target| (0, target)).collect(),
        Some(outside) => pair(read_range(&outside)?, targets)
            .ok_or_else(|| outside.refuse("the range differs in length from 'target'"))?
            .collect(),
    };

    let name = entry.read_or_default("name", Entry::owned)?;
    let protocol = entry.read_or_default("protocol", read_protocol)?;
    let publish_mode = match mode {
        Some("host") => PublishMode::Host,
        _ => PublishMode::Ingress,
    };
    let port = |(published_port, target_port)| PortConfig {
        name: name.clone(),
        protocol: protocol.into(),
        target_port,
        published_port,
        publish_mode: publish_mode.into(),
    };
    Ok(pairs.into_iter().map(port).collect())
}

/// Builds the key that identifies a port when files are merged.
pub(crate) fn identity(node: &Node) -> String {
    let field = |key: &str| node.get(key).and_then(Node::as_text).unwrap_or_default();
    let (address, published, target, protocol) = match node.as_text() {
        None => (field("host_ip"), field("published"), field("target"), field("protocol")),
        Some(text) => {
            let (ports, protocol) = text.split_once('/').unwrap_or((text, ""));
            let (outside, target) = ports.rsplit_once(':').unwrap_or(("", ports));
            let (address, published) = outside.rsplit_once(':').unwrap_or(("", outside));
            (address, published, target, protocol)
        }
    };
    let protocol = if protocol.is_empty() { "tcp" } else { protocol };
    format!("{address}:{published}:{target}/{protocol}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_forms() {
        for (text, expected) in [
            ("80", "0>80"),
            ("8080:80", "8080>80"),
            ("22:22", "22>22"),
            ("0:80", "0>80"),
            ("8080-8081:80-81/udp", "8080>80 8081>81"),
            ("8080-8082:80", "8080>80 8081>80 8082>80"),
            ("3000-3001", "0>3000 0>3001"),
            ("127.0.0.1:8080:80", "8080>80 on 127.0.0.1"),
            ("[::1]:8080:80", "8080>80 on ::1"),
            ("0.0.0.0:8080:80", "8080>80 on 0.0.0.0"),
            ("127.0.0.1::80", "0>80 on 127.0.0.1"),
        ] {
            let Published { ports, address } = short(text).unwrap();
            let ports =
                ports.iter().map(|port| format!("{}>{}", port.published_port, port.target_port));
            let ports = ports.collect::<Vec<_>>().join(" ");
            let address = address.map(|address| format!(" on {address}")).unwrap_or_default();
            assert_eq!(format!("{ports}{address}"), expected, "{text}");
        }
    }

    #[test]
    fn invalid_ports_are_rejected() {
        for (text, cause) in [
            ("", "invalid port ''"),
            ("web", "invalid port 'web'"),
            ("81-80", "invalid range '81-80': the end is before the start"),
            ("8080-8082:80-81", "'8080-8082:80-81': the ranges differ in length"),
            ("80/icmp", "unknown protocol 'icmp': use tcp, udp or sctp"),
            ("here:8080:80", "invalid address 'here'"),
        ] {
            assert_eq!(short(text), Err(InvalidValue::new(cause)));
        }
    }
}
