//! Refuses cross-site requests, and sets the security headers of pages.
//!
//! A browser sends the session's cookie only with requests of our own pages. The rules here do not
//! rely on that: the `Host` must be ours, which prevents DNS rebinding, and so must the `Origin`.

use std::{net::IpAddr, str::FromStr};

use http::{HeaderMap, HeaderValue, Method, StatusCode, header, uri::Authority};
use rustls::{
    client::verify_server_name,
    pki_types::{CertificateDer, ServerName},
    server::ParsedCertificate,
};
use skep_input::InvalidValue;
use skep_listener::Peer;

use crate::reply::Refusal;

/// The host names that the dashboard accepts.
#[derive(Clone, Debug)]
pub enum Hosts {
    /// `localhost` and loopback addresses; the port does not matter, since it may be forwarded.
    Loopback,
    /// The hosts that the certificate is valid for, and loopback hosts.
    Certificate(CertificateDer<'static>),
    /// The public host of a reverse proxy. A proxy may also send the address that it connects to.
    Proxy(PublicUrl),
}

/// The scheme, host and port by which browsers reach a reverse proxy.
#[derive(Clone, Debug)]
pub struct PublicUrl {
    is_https: bool,
    authority: Authority,
}

impl PublicUrl {
    /// Returns whether the URL's scheme is `https`, which means that the reverse proxy has TLS.
    pub fn is_https(&self) -> bool {
        self.is_https
    }
}

impl FromStr for PublicUrl {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<PublicUrl, InvalidValue> {
        let text = text.trim().trim_end_matches('/').to_ascii_lowercase();
        let parts = text
            .split_once("://")
            .filter(|(scheme, rest)| ["http", "https"].contains(scheme) && !rest.contains('@'));
        let parsed = parts.and_then(|(scheme, rest)| {
            let is_https = scheme == "https";
            // Browsers leave the default port out of an origin.
            Some(PublicUrl {
                is_https,
                authority: rest
                    .strip_suffix(if is_https { ":443" } else { ":80" })
                    .unwrap_or(rest)
                    .parse()
                    .ok()?,
            })
        });
        parsed.ok_or_else(|| {
            InvalidValue::new("write a URL without a path, such as https://swarm.example.org")
        })
    }
}

impl Hosts {
    /// Returns the scheme of the dashboard's URLs.
    pub fn scheme(&self) -> &'static str {
        match self {
            Hosts::Loopback => "http",
            Hosts::Certificate(_) => "https",
            Hosts::Proxy(url) => {
                if url.is_https {
                    "https"
                } else {
                    "http"
                }
            }
        }
    }

    /// Returns the dashboard's own origin for a request to this host and port.
    pub fn origin(&self, host: &str) -> String {
        let host = if let Hosts::Proxy(url) = self { url.authority.as_str() } else { host };
        format!("{}://{host}", self.scheme())
    }

    /// Returns the browser's IP address. Behind a proxy on this machine or in a private network,
    /// that is the last address in `X-Forwarded-For`.
    pub(crate) fn browser(&self, request: &http::request::Parts) -> Option<IpAddr> {
        let peer = request.extensions.get::<Peer>().and_then(|peer| peer.0);
        let is_near = peer.is_some_and(|addr| match addr {
            IpAddr::V4(addr) => addr.is_loopback() || addr.is_private(),
            IpAddr::V6(addr) => addr.is_loopback() || addr.is_unique_local(),
        });
        let forwarded = || {
            request
                .headers
                .get_all("x-forwarded-for")
                .iter()
                .next_back()?
                .to_str()
                .ok()?
                .rsplit(',')
                .next()?
                .trim()
                .parse()
                .ok()
        };
        (matches!(self, Hosts::Proxy(_)) && is_near).then(forwarded).flatten().or(peer)
    }

    fn has(&self, host: &str) -> bool {
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let is_loopback = host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
        if is_loopback || host.eq_ignore_ascii_case("localhost") {
            return true;
        }
        let certificate = match self {
            Hosts::Loopback => return false,
            Hosts::Proxy(url) => {
                return host.eq_ignore_ascii_case(url.authority.host())
                    || host.parse::<IpAddr>().is_ok();
            }
            Hosts::Certificate(certificate) => certificate,
        };
        let name = ServerName::try_from(host);
        let certificate = ParsedCertificate::try_from(certificate);
        matches!((name, certificate), (Ok(name), Ok(certificate)) if verify_server_name(&certificate, &name).is_ok())
    }
}

/// Checks that a request is addressed to the dashboard and is not cross-site. Returns its host and
/// port.
pub fn check(hosts: &Hosts, method: &Method, headers: &HeaderMap) -> Result<Authority, Refusal> {
    let text = |name| headers.get(name).map(|value: &HeaderValue| value.to_str().unwrap_or("?"));
    let host = text(header::HOST).and_then(|host| host.parse::<Authority>().ok());
    let host = host.filter(|host| hosts.has(host.host())).ok_or(Refusal(
        StatusCode::MISDIRECTED_REQUEST,
        match hosts {
            Hosts::Loopback => {
                "invalid host name; use localhost or 127.0.0.1, or start the dashboard with --url"
            }
            Hosts::Proxy(_) => "invalid host name; use the one in the dashboard's --url",
            Hosts::Certificate(_) => {
                "this name is not in the dashboard's certificate; use one that is"
            }
        },
    ))?;
    let own = hosts.origin(host.as_str());
    let is_own = match text(header::ORIGIN) {
        Some(origin) => origin.eq_ignore_ascii_case(&own),
        // Browsers leave it out where nothing changes.
        None => method == Method::GET || method == Method::HEAD,
    };
    // From the address bar, or from one of our pages.
    let site = text(header::HeaderName::from_static("sec-fetch-site")).unwrap_or("none");
    if !is_own || !matches!(site, "none" | "same-origin") {
        return Err(Refusal(
            StatusCode::FORBIDDEN,
            "cross-site request refused; open the dashboard directly",
        ));
    }
    Ok(host)
}

/// Whether a person has followed a link to a page, from wherever. A page is the same file for
/// everybody, and changes nothing.
pub fn is_link_to_page(method: &Method, path: &str, headers: &HeaderMap) -> bool {
    method == Method::GET
        && !path.starts_with("/api/")
        && headers.get("sec-fetch-dest").is_some_and(|dest| dest == "document")
}

/// The security headers of every response.
pub const HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
         manifest-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
         require-trusted-types-for 'script'; trusted-types 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "no-referrer"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("permissions-policy", "camera=(), microphone=(), geolocation=()"),
];

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(hosts: &Hosts, method: Method, pairs: &[(&'static str, &str)]) -> u16 {
        let pairs = pairs.iter().map(|(name, value)| {
            (header::HeaderName::from_static(name), HeaderValue::from_str(value).unwrap())
        });
        match check(hosts, &method, &pairs.collect()) {
            Ok(_) => 200,
            Err(Refusal(status, _)) => status.as_u16(),
        }
    }

    #[test]
    fn only_our_own_pages_may_ask() {
        let own = ("origin", "http://127.0.0.1:8377");
        let host = ("host", "127.0.0.1:8377");
        for (method, pairs, expected) in [
            (Method::GET, &[host][..], 200),
            (Method::GET, &[("host", "localhost:9000")], 200),
            (Method::GET, &[("host", "[::1]:8377")], 200),
            (Method::POST, &[host, own], 200),
            (Method::POST, &[host, own, ("sec-fetch-site", "same-origin")], 200),
            (Method::GET, &[], 421),
            (Method::GET, &[("host", "evil.example:8377")], 421),
            (Method::GET, &[("host", "127.0.0.1.evil.example")], 421),
            (Method::GET, &[("host", "192.0.2.1:8377")], 421),
            (Method::POST, &[host], 403),
            (Method::POST, &[host, ("origin", "null")], 403),
            (Method::POST, &[host, ("origin", "http://evil.example")], 403),
            (Method::POST, &[host, ("origin", "http://127.0.0.1:8378")], 403),
            (Method::POST, &[host, ("origin", "https://127.0.0.1:8377")], 403),
            (Method::GET, &[host, ("origin", "http://evil.example")], 403),
            (Method::GET, &[host, ("sec-fetch-site", "cross-site")], 403),
            (Method::GET, &[host, ("sec-fetch-site", "same-site")], 403),
        ] {
            assert_eq!(
                checked(&Hosts::Loopback, method.clone(), pairs),
                expected,
                "{method} {pairs:?}"
            );
        }
    }

    #[test]
    fn a_host_of_the_certificate_is_ours() {
        let made = rcgen::generate_simple_self_signed(vec!["swarm.example".to_owned()]).unwrap();
        let hosts = Hosts::Certificate(made.cert.der().clone());
        for (host, expected) in
            [("swarm.example:8377", 200), ("evil.example:8377", 421), ("localhost:1", 200)]
        {
            assert_eq!(checked(&hosts, Method::GET, &[("host", host)]), expected, "{host}");
        }
    }
}
