//! The addresses that reach this machine itself, or a cloud's metadata service.

use std::net::{IpAddr, Ipv6Addr};

use reqwest::Url;

/// The metadata service of EC2, which is not link-local.
const EC2_METADATA: Ipv6Addr = Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254);

/// Formats the reason why a user may not look up a registry at a local address.
pub fn refusal(registry: &str) -> String {
    format!(
        "a manager asks loopback and link-local addresses only for administrators, who can run \
         'skep stack allow STACK registry={registry}'"
    )
}

pub fn is_local_address(ip: IpAddr) -> bool {
    match ip.to_canonical() {
        IpAddr::V4(ip) => ip.is_loopback() || ip.is_link_local() || ip.is_unspecified(),
        IpAddr::V6(ip) => {
            ip.is_loopback()
                || ip.is_unicast_link_local()
                || ip.is_unspecified()
                || ip == EC2_METADATA
        }
    }
}

/// Other names are checked when they are resolved.
pub fn is_local_url(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    host.trim_end_matches('.').rsplit('.').next() == Some("localhost")
        || host.parse().is_ok_and(is_local_address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_of_a_local_address_counts() {
        let is_local = |host: &str| is_local_url(&format!("https://{host}").parse().unwrap());
        let local = "LOCALHOST:1 a.localhost. 127.1 0x7f.1 2130706433 0:80 [::] [::ffff:7f00:1] \
                     169.254.1.1 [fe80::1]";
        local.split(' ').for_each(|host| assert!(is_local(host), "{host}"));
        assert!(!["10.0.0.1", "localhost.example.org"].into_iter().any(is_local));
    }
}
