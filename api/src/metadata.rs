//! The metadata of forwarded calls. Keys have underscores, like SwarmKit's.
//!
//! For a caller without a certificate, the values are blank but present. If they were missing, the
//! leader would attribute the call to the forwarding manager, and would for example renew that
//! manager's certificate instead of the caller's.

use http::{HeaderMap, HeaderName, HeaderValue, header};

use crate::caller::{Caller, CallerKind};

/// `true` if the call is forwarded for another caller.
pub const FORWARDED: HeaderName = HeaderName::from_static("forwarded_cert");
/// The caller's CN, or blank.
pub const FORWARDED_CN: HeaderName = HeaderName::from_static("forwarded_cert_cn");
/// The caller's first O, or blank.
pub const FORWARDED_ORG: HeaderName = HeaderName::from_static("forwarded_cert_org");
/// The caller's OUs, one value each.
pub const FORWARDED_OU: HeaderName = HeaderName::from_static("forwarded_cert_ou");
/// `ip:port` of the caller, as seen by the forwarding manager.
pub const REMOTE_ADDR: HeaderName = HeaderName::from_static("remote_addr");
/// Set by a forwarding manager, so that the call is forwarded only once.
pub const REDIRECT: HeaderName = HeaderName::from_static("redirect");

/// Returns whether a header belongs to the connection or its encoding, not to the call.
/// `grpc-encoding` and `grpc-accept-encoding` are kept, because they describe the forwarded frames.
fn is_reserved(name: &HeaderName) -> bool {
    const KEPT: [&str; 2] = ["grpc-encoding", "grpc-accept-encoding"];
    let hop = [
        header::CONNECTION,
        header::CONTENT_LENGTH,
        header::CONTENT_TYPE,
        header::HOST,
        header::TE,
        header::TRAILER,
        header::TRANSFER_ENCODING,
        header::UPGRADE,
        header::USER_AGENT,
    ];
    hop.contains(name)
        || (name.as_str().starts_with("grpc-") && !KEPT.contains(&name.as_str()))
        || name.as_str().starts_with(':')
}

fn is_forwarding_header(name: &HeaderName) -> bool {
    [FORWARDED, FORWARDED_CN, FORWARDED_ORG, FORWARDED_OU, REMOTE_ADDR].contains(name)
}

/// The forwarded caller, as claimed by the metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The caller's CN; blank without a certificate.
    pub node_id: String,
    /// The O of the caller's certificate; empty without one.
    pub cluster_id: String,
    /// The OUs of the caller's certificate; empty without one.
    pub units: Vec<String>,
    /// `ip:port` of the caller, as seen by the forwarding manager.
    pub remote_addr: String,
}

/// Reads the claim of a request. As in SwarmKit, there is one only if `forwarded_cert` has exactly
/// one value, which is `true`. [`authorize`](crate::gateway::authorize()) decides whether to trust
/// it.
pub fn claim(headers: &HeaderMap) -> Option<Claim> {
    let mut values = headers.get_all(FORWARDED).iter();
    if values.next()?.as_bytes() != b"true" || values.next().is_some() {
        return None;
    }
    let first = |name: HeaderName| {
        headers.get(name).and_then(|v| v.to_str().ok()).unwrap_or_default().to_owned()
    };
    Some(Claim {
        node_id: first(FORWARDED_CN),
        cluster_id: first(FORWARDED_ORG),
        units: headers
            .get_all(FORWARDED_OU)
            .iter()
            .filter_map(|v| v.to_str().ok().map(str::to_owned))
            .collect(),
        remote_addr: first(REMOTE_ADDR),
    })
}

/// Removes all forwarding metadata before the request reaches a service.
pub fn strip(headers: &mut HeaderMap) {
    for name in [FORWARDED, FORWARDED_CN, FORWARDED_ORG, FORWARDED_OU, REMOTE_ADDR] {
        headers.remove(name);
    }
}

/// Builds the metadata of a forwarded call from that of the incoming one.
///
/// For a call on the control socket no caller is named: it counts as this manager's own.
pub fn outgoing(incoming: &HeaderMap, caller: &Caller) -> HeaderMap {
    let mut headers = HeaderMap::with_capacity(incoming.len() + 8);
    for (name, value) in incoming {
        if !is_reserved(name) && !is_forwarding_header(name) {
            headers.append(name.clone(), value.clone());
        }
    }
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    headers.insert(header::TE, HeaderValue::from_static("trailers"));
    headers.append(REDIRECT, value(&caller.remote_addr));
    if caller.kind == CallerKind::Local {
        return headers;
    }
    headers.insert(FORWARDED, HeaderValue::from_static("true"));
    headers.insert(FORWARDED_CN, value(&caller.node_id));
    headers.insert(FORWARDED_ORG, value(&caller.cluster_id));
    for unit in caller.units.iter() {
        headers.append(FORWARDED_OU, value(unit));
    }
    headers.insert(REMOTE_ADDR, value(&caller.remote_addr));
    headers
}

/// Returns the values of `redirect`, formatted like SwarmKit's, if the call was forwarded before.
pub fn redirects(headers: &HeaderMap) -> Option<String> {
    let values: Vec<_> =
        headers.get_all(REDIRECT).iter().map(|v| String::from_utf8_lossy(v.as_bytes())).collect();
    (!values.is_empty()).then(|| format!("[{}]", values.join(" ")))
}

/// Converts a text to a header value, which is blank if the text is invalid. The leader then
/// rejects the call instead of trusting part of it.
fn value(text: &str) -> HeaderValue {
    HeaderValue::from_str(text).unwrap_or_else(|_| HeaderValue::from_static(""))
}

#[cfg(test)]
mod tests;
