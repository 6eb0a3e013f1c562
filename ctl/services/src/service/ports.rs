//! Published ports: `8080:80/tcp`, `8080-8082:80-82` and
//! `published=8080,target=80,protocol=tcp,mode=host`.

use skep_compose::port::{self, number, protocol};
use skep_input::InvalidValue;
use skep_proto::swarmkit::{
    PortConfig,
    port_config::{Protocol, PublishMode},
};

use super::parse::key_values;

/// The ports that one text publishes: several where it names a range.
#[derive(Clone, Debug, PartialEq)]
pub struct Published(pub Vec<PortConfig>);

/// Published ports from their short or long text.
pub fn parse(text: &str) -> Result<Published, InvalidValue> {
    if text.contains('=') { long(text).map(|port| Published(vec![port])) } else { short(text) }
}

/// Selects published ports by their target ports in the container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortKey {
    ports: Vec<(u32, Protocol)>,
    /// `None` matches both modes.
    mode: Option<PublishMode>,
}

impl PortKey {
    /// Returns whether this key selects `port`: the target port and the protocol match, and so does
    /// the publish mode if the key has one. The published port is ignored.
    pub fn names(&self, port: &PortConfig) -> bool {
        self.ports.contains(&(port.target_port, port.protocol()))
            && self.mode.is_none_or(|mode| mode == port.publish_mode())
    }
}

/// Parses a port selector, such as `80`, `53/udp`, or any text that publishes ports. If the text
/// gives a `mode`, it selects only ports published in that mode.
pub fn key(text: &str) -> Result<PortKey, InvalidValue> {
    let Published(ports) = parse(text)?;
    let mode = ports
        .first()
        .filter(|_| text.to_ascii_lowercase().contains("mode="))
        .map(PortConfig::publish_mode);
    Ok(PortKey { ports: ports.iter().map(|p| (p.target_port, p.protocol())).collect(), mode })
}

fn short(text: &str) -> Result<Published, InvalidValue> {
    // Compose files may omit the protocol after the slash; on the command line it is a typo.
    if text.ends_with('/') {
        protocol("")?;
    }
    let published = port::short(text)?;
    if published.address.is_some_and(|address| !address.is_unspecified()) {
        return Err(InvalidValue::new(
            "publishing on a single address is not supported; remove the address",
        ));
    }
    Ok(Published(published.ports))
}

fn long(text: &str) -> Result<PortConfig, InvalidValue> {
    let mut port = PortConfig::default();
    for field in key_values(text)? {
        match field.key.as_str() {
            "name" => port.name = field.value()?.into(),
            "target" => port.target_port = number(field.value()?)?,
            "published" if field.value()? == "0" => port.published_port = 0,
            "published" => port.published_port = number(field.value()?)?,
            "protocol" => port.set_protocol(protocol(field.value()?)?),
            "mode" => port.set_publish_mode(match field.value()?.to_ascii_lowercase().as_str() {
                "host" => PublishMode::Host,
                "ingress" => PublishMode::Ingress,
                _ => {
                    return Err(InvalidValue::new(format!(
                        "'{}': the mode must be ingress or host",
                        field.text()
                    )));
                }
            }),
            _ => {
                return Err(InvalidValue::new(format!(
                    "unknown field '{}': use target, published, protocol, mode or name",
                    field.text()
                )));
            }
        }
    }

    if port.target_port == 0 {
        return Err(InvalidValue::new("missing target=PORT"));
    }
    Ok(port)
}

#[cfg(test)]
mod tests {
    use skep_ctl_base::ports::shown;

    use super::*;

    fn all_shown(text: &str) -> Result<String, InvalidValue> {
        let Published(ports) = parse(text)?;
        Ok(shown(&ports))
    }

    #[test]
    fn a_port_that_is_reported_twice_is_shown_once() {
        let Published(ports) = parse("8080-8081:80-81").unwrap();
        assert_eq!(shown(ports.iter().chain(&ports)), "*:8080-8081->80-81/tcp");
    }

    #[test]
    fn both_forms_say_the_same() {
        for (text, expected) in [
            ("8080:80", "*:8080->80/tcp"),
            ("53:53/udp", "*:53->53/udp"),
            ("80", "*:0->80/tcp"),
            ("published=8080,target=80,protocol=sctp,mode=host", "*:8080->80/sctp"),
            ("target=80", "*:0->80/tcp"),
            ("80-81/udp", "*:0->80/udp, *:0->81/udp"),
            ("8080-8081:80-81", "*:8080-8081->80-81/tcp"),
            ("8080-8082:80", "*:8080->80/tcp, *:8081->80/tcp, *:8082->80/tcp"),
        ] {
            assert_eq!(all_shown(text).as_deref(), Ok(expected), "{text}");
        }
        let mode = |text: &str| parse(text).unwrap().0[0].publish_mode();
        assert_eq!(mode("mode=host,target=1"), PublishMode::Host);
        assert_eq!(mode("mode=ingress,target=1"), PublishMode::Ingress);
        assert_eq!(mode("1"), PublishMode::Ingress);
    }

    #[test]
    fn a_port_is_removed_by_the_containers_number() {
        let Published(ports) = parse("published=5353,target=53,protocol=udp,mode=host").unwrap();
        for (text, expected) in [
            ("53/udp", true),
            ("50-60/udp", true),
            ("5353:53/udp", true),
            ("target=53,protocol=udp,mode=host", true),
            ("target=53,protocol=udp", true),
            ("target=53,protocol=udp,mode=ingress", false),
            ("53", false),
            ("5353/udp", false),
        ] {
            assert_eq!(key(text).unwrap().names(&ports[0]), expected, "{text}");
        }
    }

    #[test]
    fn what_is_no_port_is_refused() {
        for text in [
            "",
            "http",
            "0",
            "70000:80",
            "80/icmp",
            "published=80",
            "target=80,mode=x",
            "81-80",
            "8080-8082:80-81",
            "127.0.0.1:8080:80",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
